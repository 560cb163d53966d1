package readcmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/inspect/recordtext"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the command tables, which counts the rows of each table.

func (a *App) tablesCmd() *cobra.Command {
	var at string
	var patterns []string
	var dropped bool
	cmd := term.Command("tables", func(cmd *cobra.Command, args []string) error {
		request := rowRequest{at: mvcc.MaxTS}
		if at != "" {
			var err error
			if request, err = a.readT(cmd.Context(), at, args); err != nil {
				return err
			}
		}
		query := tableQuery{readTS: request.at, patterns: patterns, withDropped: dropped,
			withNameless: true}
		request.findSpans = a.spanFinderOf(cmd, query)
		return a.withRows(cmd.Context(), args, request, func(stores export.Stores) error {
			return a.listTables(cmd, stores, query)
		})
	})
	cmd.Flags().StringVar(&at, "at", "", "time `T` to read at; without it, the newest rows")
	addTableFlags(cmd, &patterns)
	cmd.Flags().BoolVar(&dropped, "include-dropped", false,
		"also dropped tables whose rows are still there")
	addSchemaFlags(cmd)
	a.addReadFlags(cmd.Flags())
	return cmd
}

// listTables prints the selected tables, and then the verdict on their counts.
func (a *App) listTables(cmd *cobra.Command, stores export.Stores, query tableQuery) error {
	c, tables, err := a.openTables(cmd, stores, query)
	if err != nil {
		return err
	}
	stopProgress := progress.Watch(a.FS, cmd.Name(), new(scan.Meter)).End
	counts, err := c.Count(cmd.Context(), tables)
	stopProgress()
	if err != nil {
		return err
	}
	verdict, err := c.Judge(cmd.Context(), tables)
	if err != nil {
		return err
	}
	lines := tableLines(counts, verdict)
	return errors.Join(a.OutputDoc(lines, tablesDoc(lines)), a.reportVerdict(verdict))
}

// tableLine is the JSON form of a table.
type tableLine struct {
	Database     string  `json:"database"`
	Table        string  `json:"table"`
	ID           int64   `json:"table_id"`
	PartitionIDs []int64 `json:"partition_ids,omitempty"`
	Rows         int64   `json:"rows"`
	Bytes        int64   `json:"bytes"`
	NewestTS     mvcc.TS `json:"newest_commit_ts,omitempty"`
	Newest       string  `json:"newest_commit_time,omitempty"`
	Unfit        int64   `json:"unreadable_rows,omitempty"`
	Gaps         int     `json:"missing_ranges,omitempty"`
	Missing      int64   `json:"missing_rows_estimate,omitempty"`
	// Incomplete has the doubts about this table, and those about all tables.
	Incomplete []export.Doubt `json:"incomplete,omitempty"`
}

func tableLines(done []*export.Done, verdict export.Completeness) []tableLine {
	out := []tableLine{}
	for _, d := range done {
		if !d.Table.Info.HasRows() {
			continue
		}
		l := tableLine{Database: d.Table.DB.Name, Table: string(d.Table.Info.Name), Rows: d.Rows,
			Bytes: d.Bytes, NewestTS: d.Newest, Unfit: d.Unfit, Gaps: len(d.Gaps),
			Missing: d.Missing.Rows, ID: d.Table.Info.ID, Incomplete: verdict.Of(d.Table).Doubts}
		if d.Table.Info.Partition != nil {
			l.PartitionIDs = d.Table.Info.RowIDs()
		}
		if d.Newest > 0 {
			l.Newest = d.Newest.RFC3339()
		}
		out = append(out, l)
	}
	return out
}

func tablesDoc(lines []tableLine) *term.Doc {
	d := &term.Doc{Data: true}
	t := d.Table("table", "rows", "size", "newest change", "id", "").Right(1, 2)
	for _, l := range lines {
		missing := ""
		switch {
		case l.Missing > 0:
			missing = "about " + humanize.Plural(l.Missing, "row is missing", "rows are missing")
		case l.Gaps > 0:
			missing = "rows are missing, nobody knows how many"
		}
		ids := fmt.Sprint(l.ID)
		if l.PartitionIDs != nil {
			ids += " (partitions " + recordtext.Ranges(findRuns(l.PartitionIDs)) + ")"
		}
		t.Add(l.Database+"."+l.Table, l.Rows, humanize.Bytes(uint64(l.Bytes)), l.Newest, ids,
			missing)
	}
	return d
}

// findRuns returns the first and the last of each run of consecutive ids.
func findRuns(ids []int64) (runs [][2]uint64) {
	for _, id := range ids {
		if n := len(runs) - 1; n >= 0 && runs[n][1]+1 == uint64(id) {
			runs[n][1]++
		} else {
			runs = append(runs, [2]uint64{uint64(id), uint64(id)})
		}
	}
	return runs
}
