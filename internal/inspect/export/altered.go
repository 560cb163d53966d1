package export

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Comparable returns the tables whose rows can be compared with those of from, an earlier view of
// the cluster. altered has a line for each table whose schema has changed since. If changed rows
// are left out, that is a doubt for Judge.
//
// needSameSchema demands that a table has the same schema at both times, as an Undo needs it. All
// altered tables are then left out, and it is an error if that leaves no table.
//
// Otherwise, an altered table stays in the result if it still exists. Only tables and partitions
// with a new id are left out, as after TRUNCATE: all their rows would look new.
func (c *Cluster) Comparable(ctx context.Context, from *Cluster, tables []*Table,
	needSameSchema bool) (out []*Table, altered []string, err error) {
	out = []*Table{} // nil would mean all keys
	seen, oldIDs := map[int64]bool{}, rowIDs(maps.Values(from.tables))
	readSteps := sync.OnceValues(func() ([]redefinition, error) {
		steps, _, err := c.readRedefinitions(ctx, from.T)
		return steps, err
	})
	for _, t := range tables {
		if seen[t.Info.ID] || !t.Info.HasRows() {
			continue
		}
		seen[t.Info.ID] = true
		how, err := c.schemaChanges(from, t.Info.ID, readSteps)
		if err != nil {
			return nil, nil, err
		}
		keep := c.tables[t.Info.ID] != nil
		if len(how) > 0 {
			line := t.Name() + ": the schema has changed: " + strings.Join(how, "; ")
			all := c.rowIDsAtBothTimes(from, t.Info.ID)
			if needSameSchema {
				keep = false
			} else if keep {
				// Info.Only removes the partitions with new ids, and tells whether any id is left.
				keep = t.Info.Only(func(id int64) bool { return oldIDs[id] })
			}
			if !keep {
				line += ". Its rows are left out"
			}
			altered = append(altered, line)
			if keep {
				all.shared = nil
			}
			if err := c.noteOmitted(ctx, from, t, all); err != nil {
				return nil, nil, err
			}
		}
		if keep {
			out = append(out, t)
		}
	}
	if len(altered) > 0 && needSameSchema && len(out) == 0 {
		return nil, nil, &errs.Error{Class: errs.ErrUsage, Op: "make the statements",
			Reason: strings.Join(altered, "\n"),
			Advice: hint.Say("choose two times between which the schema is the same; the old rows: "+
				"`dump --format sql --at %s --table DB.TABLE DIR…`", from.T)}
	}
	return out, altered, nil
}

// rowIDSets are the ids under which a table has its rows: only at the earlier or the later time, or
// at both.
type rowIDSets struct {
	only   [2][]int64
	shared []int64
}

func (c *Cluster) rowIDsAtBothTimes(from *Cluster, id int64) (sets rowIDSets) {
	var ids [2][]int64
	for side, view := range [...]*Cluster{earlier: from, later: c} {
		if t := view.tables[id]; t != nil {
			ids[side] = t.Info.RowIDs()
		}
	}
	for side := range ids {
		for _, id := range ids[side] {
			if !slices.Contains(ids[1-side], id) {
				sets.only[side] = append(sets.only[side], id)
			} else if side == later {
				sets.shared = append(sets.shared, id)
			}
		}
	}
	return sets
}

// noteOmitted notes a doubt, unless the omitted ids of a table are known to have no changed row. If
// the table has an id at only one time, each row under that id is added or deleted.
func (c *Cluster) noteOmitted(ctx context.Context, from *Cluster, t *Table, ids rowIDSets) error {
	spansOf := func(ids []int64) (spans []cluster.Span) {
		for _, id := range ids {
			spans = append(spans, c.span(tidb.RowRange(id)))
		}
		c.omitted = append(c.omitted, spans...)
		return spans
	}
	shared := spansOf(ids.shared)
	mayDiffer := len(c.Flaws(shared...)) > 0
	err := c.Snapshot.Changes(ctx, from.Snapshot, shared, tolerateDamage,
		func(_, _ *cluster.Row) error { mayDiffer = true; return nil })
	if err != nil {
		return err
	}
	for side, view := range [...]*Cluster{earlier: from, later: c} {
		for _, span := range spansOf(ids.only[side]) {
			hasRows, err := view.findAnyRow(ctx, span)
			if err != nil {
				return err
			}
			mayDiffer = mayDiffer || hasRows || len(view.Flaws(span)) > 0
		}
	}
	if mayDiffer {
		d := doubtOf(t, omittedTable, "changed rows are left out, because the schema has changed")
		d.Next = hint.Say("the old rows: `dump --format sql --at %s --table DB.TABLE DIR…`",
			from.T)
		c.note(d)
	}
	return nil
}

// schemaChanges says how the schema of a table has changed since an earlier view of the cluster,
// and when. It returns nil if neither the table's name nor the form of its rows has changed.
func (c *Cluster) schemaChanges(from *Cluster, id int64,
	readSteps func() ([]redefinition, error)) (out []string, _ error) {
	was, now := from.tables[id], c.tables[id]
	sameName := was != nil && now != nil && was.Name() == now.Name()
	if sameName && len(now.Info.Changes(was.Info)) == 0 {
		return nil, nil
	}
	steps, err := readSteps()
	has := func(t *Table) bool { return t != nil && t.Info.ID == id }
	for _, s := range steps {
		var how []string
		switch {
		case has(s.old) && has(s.now) && s.old.DB.ID == s.now.DB.ID:
			how = s.now.Info.Changes(s.old.Info)
		case has(s.old):
			how = []string{"it was dropped, truncated or moved"}
		case has(s.now):
			how = []string{"it was created, truncated or moved"}
		}
		for _, what := range how {
			out = append(out, what+" at "+s.at.RFC3339())
		}
	}
	if len(out) == 0 { // DROP DATABASE, or a version that garbage collection has deleted
		out = []string{"its schema is another one"}
	}
	return out, err
}

// redefinition is the change of one table in one commit. old or now is nil if the commit has
// created or dropped the table. Their ids differ if it has replaced the table, as TRUNCATE does.
type redefinition struct {
	at       mvcc.TS
	old, now *Table
	liveIDs  map[int64]bool // the row ids of all definitions that the commit has written
}

// readRedefinitions returns the changes of all tables in (since, c.T], the oldest first.
func (c *Cluster) readRedefinitions(ctx context.Context,
	since mvcc.TS) (steps []redefinition, _ []skippedDefinition, _ error) {
	begun, ended := map[mvcc.TS][]*Table{}, map[mvcc.TS][]*Table{}
	skipped, err := c.eachDefinition(ctx, since, c.T, func(t *Table, from, until mvcc.TS) error {
		begun[from], ended[until] = append(begun[from], t), append(ended[until], t)
		return nil
	})
	for at := range ended { // so that begun has all commits
		begun[at] = slices.Clip(begun[at])
	}
	for _, at := range slices.Sorted(maps.Keys(begun)) {
		if at <= since || at == mvcc.MaxTS {
			continue
		}
		next, live := begun[at], rowIDs(slices.Values(begun[at]))
		for _, old := range ended[at] {
			s := redefinition{at, old, nil, live}
			i := slices.IndexFunc(next, func(t *Table) bool { return t.Info.ID == old.Info.ID })
			if i < 0 {
				i = slices.IndexFunc(next, func(t *Table) bool { return t.Name() == old.Name() })
			}
			if i >= 0 {
				s.now = next[i]
				next = slices.Delete(next, i, i+1)
			}
			steps = append(steps, s)
		}
		for _, created := range next {
			steps = append(steps, redefinition{at, nil, created, live})
		}
	}
	return steps, skipped, err
}
