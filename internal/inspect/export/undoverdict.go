package export

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// This file keeps an Undo from reverting a part of a transaction.

// judge returns the verdict on the script. writers has the transactions that it reverts.
func (u *Undo) judge(ctx context.Context, writers map[mvcc.TS]bool) (Completeness, error) {
	if err := u.noteOtherKeys(ctx); err != nil {
		return Completeness{}, err
	}
	if err := u.noteSplit(ctx, writers); err != nil {
		return Completeness{}, err
	}
	return u.To.Judge(ctx, u.Tables)
}

// forbidsScript is true unless the script restores the values as well as any SQL can.
func (d Doubt) forbidsScript() bool { return d.Reason != inexactValues }

// noteOtherKeys notes a doubt if keys of other applications have changed, which no SQL can revert.
// TiDB's transactions have no such keys, so the verdict then ignores their ranges.
func (u *Undo) noteOtherKeys(ctx context.Context) error {
	if u.To.otherKeys == nil {
		return nil
	}
	c, err := PrintKeys(ctx, u.From, u.To, io.Discard)
	if n := c.Added + c.Changed + c.Deleted; n > 0 {
		u.To.note(Doubt{Reason: omittedKeys, Rows: n,
			What: humanize.Plural(n, "key has", "keys have") +
				" changed outside of TiDB's tables, and no statement can revert that",
			Next: hint.Words("to revert only tables, name them with --table; to see the keys, " +
				"omit --format sql")})
	}
	u.To.otherKeys = nil
	return err
}

// noteSplit notes a doubt for each table that the script leaves out, although the writers have
// written its rows. That is allowed only for tables that the operator has not selected.
func (u *Undo) noteSplit(ctx context.Context, writers map[mvcc.TS]bool) error {
	c, reverted := u.To, rowIDs(slices.Values(u.Tables))
	spans := []cluster.Span{c.tableKeys()}
	if u.Selected {
		spans = keyrange.NonEmptyUnion(c.omitted)
	}
	// DDL keeps its jobs in TiDB's own tables, and changes them together with the schema.
	if !u.Selected && slices.ContainsFunc(u.Tables, (*Table).isOfSystem) {
		spans = append(c.schemaSpans(), spans...)
	}
	c.consulted = append(c.consulted, spans...)
	names := map[int64]string{0: "the schema"}
	for _, t := range slices.Concat(u.From.All(), c.All()) {
		for _, id := range t.Info.RowIDs() {
			names[id] = t.Name()
		}
	}
	var split []Doubt
	places := map[string]int{} // in split
	err := c.eachWrite(ctx, u.From.T, spans, func(r *cluster.Row) {
		id, _ := tidb.SplitRow(r.Key)
		isIndex := id == 0 && c.tableKeys().Has(c.Key(r.Key))
		if isIndex || reverted[id] || !writers[r.StartTS] {
			return
		}
		if names[id] == "" {
			names[id] = fmt.Sprint("table ", id)
		}
		if _, ok := places[names[id]]; !ok {
			places[names[id]], split = len(split), append(split, Doubt{Table: names[id]})
		}
		split[places[names[id]]].Rows++
	})
	for _, d := range split {
		d.Reason = splitTransactions
		d.What = fmt.Sprintf("%s: the same transactions have made %s to this table, which no "+
			"statement can revert", d.Table, humanize.Plural(d.Rows, "change", "changes"))
		d.Next = hint.Say("revert single transactions with `--transaction T`; or, to revert " +
			"only the other tables, name them with `--table`")
		c.note(d)
	}
	return err
}

// writeRefusal writes a script that changes nothing, and fails.
func (u *Undo) writeRefusal(reason Reason) {
	why := cmp.Or(map[Reason]string{laterSchema: "the schema has changed since",
		laterWrites:  "it would lose the writes of other transactions",
		omittedTable: "it would omit a table. To revert the others, name them with --table",
		omittedKeys:  "it would omit other keys"}[reason],
		"it could revert only a part of a transaction")
	u.Warn("the script has no statements, because " + why)
	for _, line := range u.About {
		u.out.WriteString(tidb.Comment(line))
	}
	fmt.Fprintf(u.out, "PREPARE tikv_repair FROM %s;\n",
		rowsql.QuoteText("nothing was changed: this script is empty, because "+why))
}
