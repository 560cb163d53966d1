package readcmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

type rawScanFlags struct {
	describe.RawScanOptions
	JSON     bool
	from, to string
}

func (a *App) scanCmd() *cobra.Command {
	var o rawScanFlags
	cmd := term.Command("scan", func(cmd *cobra.Command, args []string) error {
		return a.scan(cmd, args[0], &o)
	})
	f := cmd.Flags()
	f.StringVar(&o.CF, "cf", "", "column `family`: default, lock, write or raft")
	f.StringVar(&o.from, "from", "", "first database `key`, in hex or escaped")
	f.StringVar(&o.to, "to", "", "database `key` to stop before")
	f.Uint64Var(&o.Region, "region", 0, "`id` of the only region to print")
	f.Int64Var(&o.Limit, "limit", 0, "stop after this `number` of records")
	f.BoolVar(&o.Physical, "physical", false, "also print deleted and overwritten records")
	a.addReadFlags(f)
	return cmd
}

func (a *App) scan(cmd *cobra.Command, dir string, o *rawScanFlags) error {
	switch o.CF {
	case scan.CFDefault, scan.CFLock, scan.CFWrite, scan.CFRaft:
	case "":
		return term.Usagef("missing flag: --cf default, lock, write or raft")
	default:
		return term.Usagef("--cf is default, lock, write or raft, not %q", o.CF)
	}
	if o.Limit < 0 {
		return term.Usagef("--limit %d: the limit must not be negative", o.Limit)
	}
	var err error
	if o.Lower, o.Upper, err = parseBounds(a.parseDBBound, "from", o.from, "to", o.to); err != nil {
		return err
	}
	o.JSON = a.JSON
	return printFrom(cmd.Context(), a, dir, forRecords, askScan, o)
}

var askScan = rpc.NewStream("scan", rpc.Writes(openedStore.printRecords))

func (a openedStore) printRecords(ctx context.Context, o *rawScanFlags, w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	emit := func(r *describe.RawRecord) error {
		_, err := fmt.Fprintln(out, recordText(r))
		return err
	}
	if o.JSON {
		emit = term.JSONEach[describe.RawRecord](out, "[\n")
	}
	n, bad := 0, 0
	scanErr := describe.RawScan(ctx, a.s, o.RawScanOptions, func(r *describe.RawRecord) error {
		n++
		a.names.Name(ctx, r.KeyDecoded)
		if r.Unreadable() {
			bad++
		}
		return emit(r)
	})
	var closingErr error
	if o.JSON {
		// Close the document even after an error: programs can use the records before it.
		closing := "]\n"
		if n == 0 {
			closing = "[]\n"
		}
		_, closingErr = out.WriteString(closing)
	}
	flushErr := out.Flush()
	if err := cmp.Or(scanErr, closingErr, flushErr); err != nil {
		return err
	}
	rpc.Say(ctx, "%s", humanize.Plural(n, "record", "records"))
	if bad > 0 {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "scan", Path: a.Dir, CF: o.CF,
			Reason: fmt.Sprintf("%d of %d records cannot be read", bad, n)}
	}
	return nil
}

// recordText prints a record in one line: key, decoded key, file, value.
func recordText(r *describe.RawRecord) string {
	var parts words
	parts.add("%s", r.DBKey)
	parts.addIf(r.EndKey != "", "..%s", r.EndKey)
	parts.addKey(r.KeyDecoded)
	parts.addIf(r.Local != "", "(%s)", strings.TrimSpace(r.Local+regionSuffix(r.Region)))
	if p := r.Physical; p != nil {
		where := "log"
		if p.Level != nil {
			where = fmt.Sprintf("%06d.sst L%d", p.File, *p.Level)
		}
		parts.add("[%s seq %d, %s]", p.Kind, p.Seq, where)
		parts.addIf(p.Hidden, "hidden")
	}
	if w := r.Write; w != nil {
		parts.add("commit_ts %s %s", w.CommitTS, w.CommitTime)
		parts.addIf(w.Type != "", "%s start_ts %s", w.Type, w.StartTS)
		parts.addIf(valueOfWrite(*w) != "", "value %s", valueOfWrite(*w))
		parts.addIf(detailsOfWrite(*w) != "", "%s", detailsOfWrite(*w))
	}
	for _, l := range r.Locks {
		parts.add("%s start_ts %s primary %s", l.Type, l.StartTS, l.Primary)
		parts.addIf(detailsOfLock(l) != "", "%s", detailsOfLock(l))
	}
	if v := r.Value; v != nil {
		if v.StartTS != nil {
			parts.add("ts %s %s", *v.StartTS, v.StartTime)
		}
		parts.add("%d bytes %s", v.Bytes, shortenHex(v.Value))
		parts.addIf(detailsOfValue(*v) != "", "%s", detailsOfValue(*v))
	}
	if r.State != nil {
		b, err := json.Marshal(r.State)
		parts.addIf(err == nil, "%s", b)
	}
	parts.addIf(r.Error != "", "DOES NOT DECODE: %s", r.Error)
	return strings.Join(parts, "  ")
}

func regionSuffix(id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf(" of region %d", id)
}
