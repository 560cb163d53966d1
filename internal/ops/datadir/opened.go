package datadir

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/inspect/recordtext"
	"github.com/tikv-repair/tikv-repair/internal/inspect/tsbounds"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The commands scan, raft-log and inspect --limits read a store, perhaps on another host, in two
// steps. The question AskOpenFor opens the store beside the data, and leaves it open. Later
// questions then read it.

// Purpose selects the options with which AskOpenFor opens a store. With each of them, readers
// continue after damage, and TiKV may be running.
type Purpose int

const (
	ForRaftLog Purpose = iota // with its raft logs
	ForRecords                // without them
)

// openedStore is the state that AskOpenFor leaves for the later questions.
type openedStore struct {
	job
	s     *scan.Store
	names *explain.Store
}

// Opened describes a store that AskOpenFor has opened.
type Opened struct {
	ClusterID uint64
	// AsOf is when a running store was read; zero for a stopped store.
	AsOf time.Time
}

// AskOpenFor opens a store. It is a question of its own, so that its warnings come before the
// output of the next question.
var AskOpenFor = rpc.New("open", func(j job, _ context.Context, p Purpose) (Opened, error) {
	o := j.tolerantOptions()
	if p == ForRecords {
		o = j.optionsWithoutRaft()
	}
	s, err := j.openStore(j.Dir, o)
	if err != nil {
		return Opened{}, err
	}
	// j.local holds the state of this directory between questions. Attach the store for the
	// questions of this package and of tsbounds, and close it together with j.local.
	j.local.Defer(func() error { j.closeStore(s); return nil })
	j.local.Attach(openedStore{j, s, explain.Attach(j.local, s)})
	tsbounds.Attach(j.local, s)
	return Opened{s.Ident.ClusterID, s.AsOf}, nil
})

// AskOpenReport streams the report of a store that is already open.
var AskOpenReport = rpc.NewOutput("limits/report",
	rpc.Writes(func(o openedStore, ctx context.Context, r collect.Options, w io.Writer) error {
		return collect.Collect(ctx, o.s, w, r)
	}))

// AskHasTiDB tells whether a store has the schema of a table.
var AskHasTiDB = rpc.New("limits/has-tidb",
	func(o openedStore, ctx context.Context, _ rpc.Empty) (bool, error) {
		found := errors.New("found") // stops ReadSchema at the first table
		_, _, err := collect.ReadSchema(ctx, o.s, o.s.RegionFinder(),
			func(report.TableName) error { return found })
		if errors.Is(err, found) {
			return true, nil
		}
		return false, err
	})

type ScanArgs struct {
	describe.RawScanOptions
	JSON bool
}

var AskScan = rpc.NewStream("scan", rpc.Writes(openedStore.printRecords))

func (a openedStore) printRecords(ctx context.Context, o *ScanArgs, w io.Writer) error {
	out := bufio.NewWriterSize(w, 64<<10)
	emit := func(r *describe.RawRecord) error {
		_, err := out.Write(recordtext.AppendRecord(out.AvailableBuffer(), r))
		return err
	}
	if o.JSON {
		emit = jsonEach[describe.RawRecord](out, "[\n")
	} else {
		o.Brief = recordtext.ValueShown/2 + 1 // the last byte shows that the value continues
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
	if o.JSON {
		// Close the document even after an error: programs can use the records before it.
		closing := "]\n"
		if n == 0 {
			closing = "[]\n"
		}
		fmt.Fprint(out, closing)
	}
	if err := cmp.Or(scanErr, out.Flush()); err != nil { // Flush has the error of any write
		return err
	}
	rpc.Say(ctx, "%s", humanize.Plural(n, "record", "records"))
	if bad > 0 {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "scan", Path: a.Dir, CF: o.CF,
			Reason: fmt.Sprintf("%d of %d records cannot be read", bad, n)}
	}
	return nil
}

type RaftLogArgs struct {
	describe.RaftLogOptions
	Format string // text, jsonl, or json for --json
}

var AskRaftLog = rpc.NewStream("raft-log", rpc.Writes(openedStore.printRaftLog))

func (a openedStore) printRaftLog(ctx context.Context, o *RaftLogArgs, w io.Writer) error {
	res, err := describe.RaftLogOf(a.s, o.Region)
	if err != nil {
		return err
	}
	if !res.Known {
		a.Warn("the key-value database has no record of region %d: the applied index is not known",
			o.Region)
	}
	out := bufio.NewWriterSize(w, 64<<10)
	emit := func(e *describe.LogEntry) error { return recordtext.WriteEntry(out, e) }
	switch o.Format {
	case "json":
		emit = jsonEach[describe.LogEntry](out, "{\"entries\":[\n")
	case "jsonl":
		lines := json.NewEncoder(out)
		emit = func(e *describe.LogEntry) error { return lines.Encode(e) }
	}
	readErr := describe.RaftLog(ctx, a.s, res, o.RaftLogOptions, func(e *describe.LogEntry) error {
		for _, r := range e.Requests {
			a.names.Name(ctx, r.KeyDecoded)
		}
		return emit(e)
	})
	finishErr := finishRaftLog(ctx, out, res, o.Format, readErr)
	if err := cmp.Or(readErr, finishErr); err != nil {
		return err
	}
	if res.Bad > 0 || len(res.Missing) > 0 {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "raft-log", Path: a.Dir, Region: o.Region,
			Reason: fmt.Sprintf("%d entries do not decode; missing: %s", res.Bad,
				recordtext.Ranges(res.Missing)), Advice: hint.Say("`check %D`", a.Dir)}
	}
	return nil
}

// finishRaftLog closes the output and adds the summary.
func finishRaftLog(ctx context.Context, out *bufio.Writer, res *describe.RaftLogResult,
	format string, failed error) error {
	switch {
	case format == "json":
		b, err := json.Marshal(res)
		if err != nil {
			return err
		}
		opening := "{\"entries\":["
		if res.Shown > 0 {
			opening = ""
		}
		fmt.Fprintf(out, "%s],\n\"log\":%s}\n", opening, b)
	case failed != nil: // no summary after an error
	case format == "jsonl":
		rpc.Say(ctx, "%s", strings.TrimSuffix(recordtext.LogSummary(res), "\n"))
	default:
		if res.Shown > 0 {
			fmt.Fprintln(out)
		}
		fmt.Fprint(out, recordtext.LogSummary(res))
	}
	return out.Flush() // it returns the error of any write
}

// jsonEach prints the elements of a JSON array one at a time, because all of them may not fit in
// memory. open is written before the first element: the bracket, and what encloses the array.
func jsonEach[T any](out *bufio.Writer, open string) func(*T) error {
	sep := open
	return func(e *T) error {
		b, err := json.Marshal(e)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(out, "%s%s", sep, b)
		sep = ",\n"
		return err
	}
}
