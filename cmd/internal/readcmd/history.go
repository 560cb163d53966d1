package readcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
)

// historyCmd returns the command history. It shows the writes between --since and --until as a
// histogram over time, and lists the DDL and the largest transactions. With --verbose, it also
// lists all transactions by time.
func (a *App) historyCmd() *cobra.Command {
	var since, until string
	var patterns []string
	var keys *keyRange
	cmd := term.Command("history", func(cmd *cobra.Command, args []string) error {
		t1, t2, timeErr := parseTimeRange("since", since, "until", until)
		keysErr := keys.parse(a)
		if err := errors.Join(timeErr, keysErr); err != nil {
			return err
		}
		query := tableQuery{readTS: t2, since: t1, patterns: patterns, withNameless: true}
		request := rowRequest{since: t1, at: t2, findSpans: a.spanFinderOfWrites(cmd, query, keys),
			followsTransactions: a.Verbose}
		return a.withRows(cmd.Context(), args, request, func(stores export.Stores) error {
			if err := refuseIfUnversioned("count the writes", stores, args); err != nil {
				return err
			}
			scope, err := a.selectWrites(cmd, stores, query, keys)
			if err != nil {
				return err
			}
			c, tables := scope.Cluster, scope.tables
			if err := checkAllPatternsMatch(tables, patterns); err != nil {
				return err
			}
			h, err := c.History(cmd.Context(), t1, t2, tables, buckets, largestTxns)
			if err != nil {
				return err
			}
			out := render.HistoryOutput{History: h, Totals: export.Totals(h, tables),
				DiffFlags: a.TypedFor("diff", "table")}
			if out.DDL, err = c.DDL(cmd.Context(), t1, tables); err != nil {
				return err
			}
			out.CompleteDumps(a.Spell, a.TypedFor("dump", "table", "schema", "table-id"), args)
			if a.Verbose {
				p, err := explain.ListPeriod(cmd.Context(), c, t1, t2, tables)
				if err != nil {
					return err
				}
				out.Transactions, out.UnlistedRows = p.Transactions, p.UnlistedRows
				out.Related, tables = p.Related, append(tables, p.Related...)
			}
			if out.Completeness, err = c.Judge(cmd.Context(), tables); err != nil {
				return err
			}
			printErr := a.OutputDoc(out, render.HistoryDoc(out, tables, cmd.Flags(), args))
			a.sayUncounted(scope, len(h.Largest)+len(out.DDL) == 0)
			return errors.Join(printErr, a.reportVerdict(out.Completeness))
		})
	})
	f := cmd.Flags()
	f.StringVar(&since, "since", "", "start of the period, `T1`")
	f.StringVar(&until, "until", "", "end of the period, `T2`")
	addTableFlags(cmd, &patterns)
	addSchemaFlags(cmd)
	keys = addKeyRangeFlags(cmd)
	a.addReadFlags(f)
	return cmd
}

const (
	buckets     = 20 // rows of the histogram
	largestTxns = 20 // how many of the largest transactions are listed
)
