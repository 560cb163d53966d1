package export

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file decides whether the output of dump, diff, history or tables is complete. The exit
// status, the warnings, the JSON and the comments in SQL all come from one Completeness.

// Completeness has all reasons why an output may be incomplete. Without any, it is complete.
type Completeness struct {
	Doubts []Doubt `json:"incomplete"`

	t mvcc.TS // of the read
}

// Judge returns the verdict on the rows of some tables, or on the plain keys if tables is nil. Some
// doubts show only while rows are read, so the final verdict is the one after the last read.
func (c *Cluster) Judge(ctx context.Context, tables []*Table) (Completeness, error) {
	in, err := c.selectWrites(tables)
	if err != nil {
		return Completeness{}, err
	}
	v, spans := Completeness{Doubts: []Doubt{}, t: c.T}, in.spans
	const isOutside = true
	v.add(c.Incomplete(tables).asDoubts(!isOutside)...)
	if tables != nil {
		v.add(c.IncompleteKeys(c.otherKeys...).asDoubts(isOutside)...)
		spans = append(c.schemaSpans(), spans...)
	}
	if locks := c.Undecided(spans); locks != nil {
		v.add(Doubt{Reason: unresolvedLocks, What: locks.Name() + ": " + problem.What(locks),
			Rows: int64(locks.Keys), Next: problem.Advice(locks)})
	}
	// The search for the safe point reads rows, and can meet damage. So the faults come after it.
	ofGC, err := c.doubtsOfGC(ctx, spans)
	if err != nil {
		return Completeness{}, err
	}
	faults, err := c.Faults(ctx, spans...)
	if err != nil {
		return Completeness{}, err
	}
	v.add(ofGC...)
	shared := c.consulted
	if tables != nil {
		shared = slices.Concat(shared, c.schemaSpans())
	}
	for _, f := range faults {
		for _, d := range append(doubtsOfDamage(f, in, shared), c.doubtsOfReading(f)...) {
			d.StoreID, d.What = f.On.StoreID, f.On.Dir()+": "+d.What
			v.add(d)
		}
	}
	v.add(c.doubtsOfRawKeys(in.spans)...)
	if isKeyRange := tables == nil && (c.Lower != nil || c.Upper != nil); !isKeyRange {
		for _, part := range c.unread {
			v.add(Doubt{Reason: unreadableSchema, What: "the schema does not decode: " + part,
				Next: afterUnreadableSchema})
		}
	}
	v.add(slices.Concat(c.known.Doubts, c.noted)...)
	return v, nil
}

func (v *Completeness) add(doubts ...Doubt) {
	for _, d := range doubts {
		if d.TS != 0 {
			d.Time = d.TS.RFC3339()
		}
		v.Doubts = append(v.Doubts, d)
	}
}

// doubtsOfDamage covers the damaged files of a store, if the output depends on them. in has the
// rows of the output, and shared the keys on which all of it depends.
func doubtsOfDamage(f cluster.Faults, in selection, shared []cluster.Span) (all []Doubt) {
	isInDoubt := func(s cluster.Span) bool { return cluster.Overlap(f.InDoubt, s) }
	isAffected := slices.ContainsFunc(shared, isInDoubt)
	var only map[*Table]bool
	if !isAffected {
		only = map[*Table]bool{}
		for i, s := range in.spans {
			if isInDoubt(s) {
				only[in.tables[i]], isAffected = true, true
			}
		}
	}
	check := hint.Say("`check %D`", f.On.Dir())
	for _, file := range f.Files {
		d := Doubt{Reason: damagedStore, Problem: file.Problem, Next: check,
			What: "rows may be missing or old, because of " + file.Problem + " in " + file.Where}
		if file.InRows {
			all = append(all, d)
		} else if isAffected {
			d.only = only
			all = append(all, d)
		}
	}
	if f.NoRaftLog && isAffected {
		all = append(all, Doubt{Reason: noRaftLog, only: only,
			What: "the raft log cannot be read: the newest writes may be missing",
			Next: hint.Say("if the raft directory is not mounted, mount it, or specify it with "+
				"`--raft-dir`; otherwise: %s", check)})
	}
	return all
}

// doubtsOfReading covers the values that a store could not read, and the time of a running one.
func (c *Cluster) doubtsOfReading(f cluster.Faults) (all []Doubt) {
	m := f.On
	if n := f.UnreadValues; n > 0 {
		all = append(all, Doubt{Reason: unreadableRows, Rows: n, Next: afterUnreadableRows,
			What: humanize.Plural(n, "value", "values") +
				" could not be read, and counted as empty"})
	}
	// AsOf is zero for a stopped store. MaxTS asks for the rows as the stores have them now.
	if !m.AsOf.IsZero() && c.T != mvcc.MaxTS && m.AsOf.Sub(c.T.Time()) < cluster.SettleTime {
		all = append(all, Doubt{Reason: tooRecent,
			What: "rows may be missing: not all replicas had reached " + c.T.RFC3339(),
			Next: hint.Say("run the command again after %s, or choose an earlier time",
				c.T.Time().Add(cluster.SettleTime).Format(time.RFC3339))})
	}
	return all
}

// doubtsOfRawKeys covers the raw data of API V1 beside transactional data. No reader prints them,
// and they can have any key outside of TiDB's.
func (c *Cluster) doubtsOfRawKeys(spans []cluster.Span) []Doubt {
	var most uint64
	for _, m := range c.Members {
		most = max(most, m.BareKeys)
	}
	if most == 0 || !slices.ContainsFunc(spans, c.hasOtherKeys) {
		return nil
	}
	return []Doubt{{Reason: rawKeys, What: fmt.Sprintf("the default column family also holds "+
		"keys that are not transactional (%d seen in the logs and at table borders): raw data of "+
		"API V1 beside transactional data is not printed", most),
		Next: hint.Say("`scan --cf default DIR` shows the raw data")}}
}

// Of returns the part of a verdict that concerns one table.
func (v Completeness) Of(t *Table) Completeness {
	own := Completeness{t: v.t}
	for _, d := range v.Doubts {
		if d.table == t || d.table == nil && (d.only == nil || d.only[t]) {
			own.Doubts = append(own.Doubts, d)
		}
	}
	return own
}

// Lines describes the doubts for people. Flaws with one cause share a line.
func (v Completeness) Lines() []string {
	inside, outside := Incomplete{T: v.t}, Incomplete{T: v.t}
	var others []string
	for _, d := range v.Doubts {
		switch {
		case d.flaw == nil:
			others = append(others, d.What)
		case d.isOutside:
			outside.Flaws = append(outside.Flaws, *d.flaw)
		default:
			inside.Flaws = append(inside.Flaws, *d.flaw)
		}
	}
	lines := inside.Lines()
	for _, line := range outside.Lines() {
		lines = append(lines, "outside of TiDB's tables, "+line)
	}
	return append(lines, others...)
}

// comments returns the Lines as comments of SQL. After the loss of a majority, each idle table is
// unproven. Those get a mark of their own, so that a search finds the tables with a sign of a loss.
func (v Completeness) comments() (all []string) {
	marked := map[string][]Doubt{}
	for _, d := range v.Doubts {
		mark := "INCOMPLETE: "
		if d.Reason == unprovenRange {
			mark = "UNPROVEN: "
		}
		marked[mark] = append(marked[mark], d)
	}
	for _, mark := range []string{"INCOMPLETE: ", "UNPROVEN: "} {
		for _, line := range (Completeness{marked[mark], v.t}).Lines() {
			all = append(all, tidb.Comment(mark+line))
		}
	}
	return all
}

// Err returns nil for a complete output, and otherwise the error with which the command ends.
func (v Completeness) Err() error {
	if len(v.Doubts) == 0 {
		return nil
	}
	var reasons []string
	for _, d := range v.Doubts {
		if !slices.Contains(reasons, string(d.Reason)) {
			reasons = append(reasons, string(d.Reason))
		}
	}
	// The first doubt with a step of its own often causes the others, as damage does. But the way
	// to a script matters more than the tables that it has left out.
	var next hint.Message
	for _, d := range v.Doubts {
		if next == nil || d.Reason == splitTransactions {
			next = d.Next
		}
	}
	if next == nil {
		next = hint.Words(moreStores)
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read the rows", Advice: next,
		Reason: "the output may be incomplete (" + strings.Join(reasons, ", ") +
			"): see the warnings"}
}
