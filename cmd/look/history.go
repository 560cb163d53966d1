package look

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

func (a *App) historyCmd() *cobra.Command {
	var since, until string
	var patterns []string
	var keys *keyRange
	cmd := console.Command("history", func(cmd *cobra.Command, args []string) error {
		t1, t2, err := twoTimes("since", since, "until", until)
		if err = errors.Join(err, keys.parse()); err != nil {
			return err
		}
		return a.stores(args, a.openRows, func(stores []*scan.Store) error {
			c, tables, unread, err := a.schemaOrKeys(cmd, stores, t2, patterns,
				nameless(cmd, patterns), keys)
			if err != nil {
				return err
			}
			m := new(scan.Meter)
			stop := a.Watch("history", m)
			h, err := c.History(cmd.Context(), t1, t2, tables, buckets, largest, m)
			stop()
			if err != nil {
				return err
			}
			err = a.Output(h, historyText(h, tables)+nextDiff(h, tables != nil, cmd.Flags(), args))
			return errors.Join(err, a.missing(c, nil, unread))
		})
	})
	f := cmd.Flags()
	f.StringVar(&since, "since", "", "begin of the time, `T1`")
	f.StringVar(&until, "until", "", "end of the time, `T2`")
	tableFlag(cmd, &patterns)
	keys = keyFlags(cmd)
	a.readFlags(f)
	return cmd
}

const (
	buckets = 20 // lines of the histogram
	largest = 20 // transactions that are listed
	barSize = 40
)

func historyText(h *export.History, tables []*export.Table) string {
	var b strings.Builder
	top := int64(1)
	for _, x := range h.Buckets {
		top = max(top, x.Puts+x.Deletes)
	}
	fmt.Fprintf(&b, "%-24s %10s %10s %10s\n", "time", "written", "deleted", "size")
	for _, x := range h.Buckets {
		bar := strings.Repeat("#", int((x.Puts+x.Deletes)*barSize/top))
		b.WriteString(strings.TrimRight(fmt.Sprintf("%-24s %10d %10d %10s  %s", x.From.RFC3339(),
			x.Puts, x.Deletes, console.Bytes(uint64(x.Bytes)), bar), " ") + "\n")
	}
	names := map[int64]string{}
	for _, t := range tables {
		for _, id := range t.Info.RowIDs() {
			names[id] = t.Name()
		}
	}
	of := "tables"
	if tables == nil {
		of = "keys"
	}
	fmt.Fprintf(&b, "\nlargest transactions\n%-24s %-18s %-18s %10s %10s %10s  %s\n",
		"time", "start", "commit", "written", "deleted", "size", of)
	for _, t := range h.Largest {
		var in []string
		for _, id := range t.Tables {
			if n := len(in); n == 0 || in[n-1] != names[id] {
				in = append(in, names[id])
			}
		}
		if tables == nil {
			in = []string{describe(t.FirstKey) + " to " + describe(t.LastKey)}
		}
		fmt.Fprintf(&b, "%-24s %-18d %-18d %10d %10d %10s  %s\n", t.Commit.RFC3339(), t.Start,
			t.Commit, t.Puts, t.Deletes, console.Bytes(uint64(t.Bytes)), strings.Join(in, ", "))
	}
	return b.String()
}

// notForDiff are the flags that the next command does not need.
var notForDiff = []string{"since", "until", "table", "quiet", "json", "progress", "log-file"}

// nextDiff names the first wrong delete, and prints the command that shows the largest transaction.
func nextDiff(h *export.History, tables bool, flags *pflag.FlagSet, dirs []string) string {
	if len(h.Largest) == 0 {
		return ""
	}
	s := "\n"
	if d := h.Wave(); d != nil {
		s += fmt.Sprintf("first delete when most was deleted: %s = %s, %s\n"+
			"the moment before it:               %s\n\n", d.Commit, d.Commit.RFC3339(),
			describe(d.Key), d.Commit-1)
	}
	most := h.Largest[0]
	for _, t := range h.Largest {
		if t.Puts+t.Deletes > most.Puts+most.Deletes {
			most = t
		}
	}
	command := []string{"tikv-repair", "diff", "--transaction", most.Commit.String()}
	flags.Visit(func(f *pflag.Flag) {
		if !slices.Contains(notForDiff, f.Name) {
			command = append(command, console.Quoted("--"+f.Name+"="+f.Value.String()))
		}
	})
	for _, dir := range dirs {
		command = append(command, console.Quoted(dir))
	}
	back := " (to take it back, add --format sql)"
	if !tables {
		back = ""
	}
	return s + "to see what the largest transaction changed" + back + ":\n  " +
		strings.Join(command, " ") + "\n"
}

// describe says in words what a key in hex is.
func describe(key string) string {
	b, _ := hex.DecodeString(key)
	return mvcc.DescribeUserKey(b).String()
}
