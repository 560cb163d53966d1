package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file tells what has happened to each table in a period: its DDL, and the sum of its writes.

// DDL is a change of the schema.
type DDL struct {
	Commit mvcc.TS `json:"commit_ts"`
	Action string  `json:"action"` // such as TRUNCATE TABLE
	Table  string  `json:"table"`  // its name before the change, or a database
	Detail string  `json:"detail,omitempty"`
	// Dump exports the rows that the change has removed or converted; nil: there are none. The
	// caller adds the directories, and sets Command to its text.
	Dump    hint.Message `json:"-"`
	Command string       `json:"dump,omitempty"`
}

// DDL returns the changes of some tables in (since, c.T], the oldest first.
func (c *Cluster) DDL(ctx context.Context, since mvcc.TS, tables []*Table) ([]DDL, error) {
	steps, skipped, err := c.readRedefinitions(ctx, since)
	endsDatabase := map[mvcc.TS]bool{}
	versionsErr := c.Versions(ctx, []cluster.Span{c.span(tidb.DatabaseRange())},
		cluster.Window{After: since, Until: c.T, NoValues: true},
		func(r *cluster.Row) error { endsDatabase[r.CommitTS] = r.Deleted; return nil })
	err = cmp.Or(err, versionsErr)
	if c.schemaGiven || tables == nil { // the output does not depend on the stores' schema
		skipped, err = nil, errs.IgnoreUnreadable(err)
	}
	out, selected, isListed := []DDL{}, map[int64]bool{}, map[int64]bool{}
	for _, t := range tables {
		selected[t.Info.ID] = true
	}
	for _, d := range skipped {
		if selected[d.id] {
			c.noteSkipped(d, isListed)
		}
	}
	for _, s := range steps {
		old, now := cmp.Or(s.old, s.now), cmp.Or(s.now, s.old)
		if err != nil || !old.Info.HasRows() || !selected[old.Info.ID] && !selected[now.Info.ID] {
			continue
		}
		a := s.describe()
		// A job takes several steps. If none of them has a name, its last one stands for it.
		isNamed, wasListed := a.Action != tidb.AlterTable || a.Detail != "", isListed[now.Info.ID]
		isListed[now.Info.ID] = now.Info.Changing() && (isNamed || wasListed)
		if !isNamed && (wasListed || now.Info.Changing()) {
			continue
		}
		d, selection := DDL{Commit: s.at, Action: a.Action, Table: old.Name(), Detail: a.Detail},
			fmt.Sprint(old.Info.ID)
		if endsDatabase[s.at] {
			d.Action, d.Table = "DROP DATABASE", old.DB.Name
			selection = tidb.Quote(old.DB.Name) + ".*"
		}
		var isEmpty bool
		if a.ChangesValues || endsDatabase[s.at] {
			d.Dump = hint.Say("`dump --at %s --table %s --format sql -o before-%s DIR…`",
				s.at-1, selection, s.at)
		} else if isEmpty, err = c.areEmpty(ctx, a.DroppedIDs); !isEmpty {
			// Open transactions can still write to a dropped table, so s.at-1 is too early.
			d.Dump = hint.Say("`dump --at %s --include-dropped --table %d --format sql "+
				"-o dropped-%d DIR…`", c.T, a.DroppedIDs[0], a.DroppedIDs[0])
		}
		out = append(out, d)
	}
	return slices.CompactFunc(out, func(a, b DDL) bool { // the tables of a dropped database
		return a.Commit == b.Commit && a.Table == b.Table
	}), err
}

func (s redefinition) describe() tidb.Alteration {
	switch {
	case s.old == nil:
		return tidb.Alteration{Action: "CREATE TABLE"}
	case s.now == nil:
		return tidb.Alteration{Action: "DROP TABLE", DroppedIDs: s.old.Info.RowIDs()}
	case s.old.Name() != s.now.Name():
		return tidb.Alteration{Action: "RENAME TABLE", Detail: "to " + s.now.Name()}
	}
	return s.now.Info.Alteration(s.old.Info, s.liveIDs)
}

// Total counts the writes to all tables of one name.
type Total struct {
	Table string `json:"table"` // "": the keys outside of all tables
	cluster.Writes
}

// Totals returns the tables that have writes in a history, those with most rows first.
func Totals(h *cluster.History, tables []*Table) []Total {
	out, byName := []Total{}, map[string]cluster.Writes{"": h.ByTable[0]}
	for _, t := range tables {
		for _, id := range t.Info.RowIDs() {
			byName[t.Name()] = byName[t.Name()].Plus(h.ByTable[id])
		}
	}
	for name, w := range byName {
		if w.Rows() > 0 {
			out = append(out, Total{name, w})
		}
	}
	slices.SortFunc(out, func(a, b Total) int {
		return cmp.Or(cmp.Compare(b.Rows(), a.Rows()), strings.Compare(a.Table, b.Table))
	})
	return out
}
