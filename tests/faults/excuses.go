package faults

import (
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A flag or a warning can excuse a wrong row, or a refusal. This file limits each such excuse to
// the keys and the time that the program has named, and that the true history bears out.

// detailsOf returns the details of all problems of one name that the repairs have stated.
func detailsOf[T any](v *verdict, name string) []T {
	return detailsIn[T](v.t, v.readStatements(), name)
}

func detailsIn[T any](t testing.TB, statements []statement, name string) (out []T) {
	for _, s := range statements {
		problems := slices.Clone(s.Plan.Problems)
		for _, store := range s.Stores {
			problems = append(problems, store.Problems...)
		}
		for _, p := range problems {
			if p.Name == name {
				var details T
				must(t, json.Unmarshal(p.Details, &details))
				out = append(out, details)
			}
		}
	}
	return out
}

// isBetween tells whether a row is in a key range. An empty end is the end of all keys.
func isBetween(row string, start, end []byte) bool {
	return string(start) <= row && keyrange.StartBeforeEnd([]byte(row), end)
}

// isGivenUp tells whether the operator has given up the commits of a row: with --winner for its
// region, or with --force for a problem that names its region or its keys.
func (v *verdict) isGivenUp(row string) bool {
	type ofRegion struct {
		ID uint64 `json:"region_id"`
	}
	regions := slices.Clone(v.chosenRegions)
	for _, name := range v.forced {
		switch name {
		case "no-majority", "certain-loss":
			for _, region := range detailsOf[ofRegion](v, name) {
				regions = append(regions, region.ID)
			}
		case "rows-deleted":
			for _, deleted := range detailsOf[problem.RowsDeleted](v, name) {
				if slices.ContainsFunc(deleted.Ranges,
					func(r problem.KeyRows) bool { return isBetween(row, r.Start, r.End) }) {
					return true
				}
			}
		}
	}
	return slices.ContainsFunc(regions, func(id uint64) bool { return v.isInRegion(row, id) })
}

// isInRegion tells whether a replica of a region has the keys of a row. If the judge can read no
// replica, the range in the fixture counts.
func (v *verdict) isInRegion(row string, id uint64) bool {
	hasReplica := false
	for _, d := range v.readDisks() {
		for _, r := range d.replicas {
			if r.ID == id && (slot{key: row}).in(r.Region) {
				return true
			}
			hasReplica = hasReplica || r.ID == id
		}
	}
	return !hasReplica && slices.ContainsFunc(v.life.open,
		func(r *openRegion) bool { return r.ID == id && slot{key: row}.in(r.Region) })
}

// isUnreachable tells whether a row is in a dropped table that nobody can bring back. FLASHBACK
// TABLE can do that until the safe point passes the drop.
func (v *verdict) isUnreachable(row string) bool {
	return v.life.isDropped(row, min(v.at, v.life.safePoint))
}

// looksDestroyed tells whether a row of a dropped table has vanished from intact files, and the
// program knows no current safe point. It takes that for the work of GC, even if the safe point is
// before the drop. docs/limits.md names that limit. A real TiDB has a safe point in mysql.tidb.
func (v *verdict) looksDestroyed(row string) bool {
	leavesNoSign := func(b blow) bool {
		return b.changesRow() && strings.HasSuffix(b.name, "/missing")
	}
	return v.life.isDropped(row, v.at) && v.furthestGC() == mvcc.MaxTS && v.falsified[row] &&
		slices.ContainsFunc(v.landed, leavesNoSign)
}

// isGarbage tells whether GC may delete a version: no reader from the safe point on gets it.
func (l *life) isGarbage(row string, x version) bool {
	visible := l.history.at(row, l.safePoint)
	return l.isDropped(row, l.safePoint) || x.commit < visible.commit || x == visible && x.deleted
}

// believedSafePoint returns the time up to which GC may have gone, for all that the program was
// told.
func (v *verdict) believedSafePoint() mvcc.TS {
	if v.knowsSafePoint() {
		return v.life.safePoint
	}
	return mvcc.MaxTS
}

// knowsSafePoint tells whether the operator or a current PD has told the program the safe point.
func (p *person) knowsSafePoint() bool { return p.statesSafePoint || p.withPD && !p.life.oldPD }

// furthestGC is believedSafePoint for a comparison of replicas. With lost stores, PD may have lost
// its majority, and with it the last safe point.
func (v *verdict) furthestGC() mvcc.TS {
	if len(v.failed) > 0 {
		return mvcc.MaxTS
	}
	return v.believedSafePoint()
}

// warnsOfPartialTxn tells whether the verdict of a repair on transactions names the table of a row.
// A possible loss alone does not tell the operator that the rest of a transaction has stayed.
func (v *verdict) warnsOfPartialTxn(row string) bool {
	table := keyrange.TableOf([]byte(row))
	namesRow := func(t report.Tables) bool {
		return t.Regions > 0 && (table == 0 || slices.Contains(t.IDs, table))
	}
	return slices.ContainsFunc(v.readStatements(), func(s statement) bool {
		c := s.Plan.Consistency
		return slices.ContainsFunc([]report.Tables{c.PartialIn, c.Behind, c.Unproven, c.Silent,
			c.Sampled, c.Incomplete, c.GivenUp}, namesRow)
	})
}

// hasReturned tells whether the cluster serves a deleted row that only outdated replicas had.
func (v *verdict) hasReturned(row string, want, got version) bool {
	holders := v.holders(row, got)
	return got.exists() && !want.exists() && len(holders) > 0 &&
		!slices.ContainsFunc(holders, func(d *disk) bool { return !v.isBehind(d, row) })
}

// explainsReturn tells whether a range of a loss statement accounts for a deleted row that is back.
// It does if it names the time of lost writes, because the deletion is one of them. A gap in a
// replica does not suffice: for that, see namesReturn.
func explainsReturn(r *plan.LossRange) bool {
	return r.Since != 0 && r.Cause != replicastate.LossGaps
}

// namesReturn tells whether a repair has said that deleted rows of a table may come back.
func (v *verdict) namesReturn(row string) bool {
	table := keyrange.TableOf([]byte(row))
	type named struct {
		TableIDs []int64 `json:"table_ids"`
	}
	return slices.ContainsFunc(detailsOf[named](v, "outdated-rows"),
		func(p named) bool { return table == 0 || slices.Contains(p.TableIDs, table) })
}

// isAboutT tells whether a problem is true, and is due only to the choice of T or the age of PD.
// Such a problem is no alarm about the stores.
func (p *person) isAboutT(name string) bool {
	l := p.life
	switch name {
	case "pd-behind-store":
		return l.oldPD
	case "safe-point-above-t":
		return p.rewoundTo() < l.safePoint
	case "most-rows-lost":
		return 2*l.countRows(p.rewoundTo()) < l.countRows(mvcc.MaxTS)
	case "nothing-left":
		return l.countRows(p.rewoundTo()) == 0
	case "torn-transactions":
		v := &verdict{person: p}
		return len(p.landed) > 0 || allPass(detailsOf[problem.PartialTransactions](v, name),
			func(partial problem.PartialTransactions) bool {
				return v.mayLookPartial(partial.Since - 1)
			})
	case "ingested-after-t":
		imports := detailsOf[problem.IngestedAfterT](&verdict{person: p}, name)
		if len(imports) == 0 && p.repair.toTS != p.toTS { // the flag is left from the first T
			imports = detailsIn[problem.IngestedAfterT](p.t, p.stateFirstRewind(), name)
		}
		return allPass(imports, l.hasImport)
	}
	return false
}

// stateFirstRewind returns the statement of a rewind to the T that the operator has typed first, on
// the disks of that time. It leaves no trace in the outage.
func (p *person) stateFirstRewind() []statement {
	first := *p
	first.toTS = p.repair.toTS
	out := first.runOn(clone(p.t, p.struck), 0, slices.Concat([]string{"recover"},
		first.planFlags(), p.moreArgs, p.dirs(), []string{"--dry-run", "--json"}))
	var s statement
	if json.Unmarshal([]byte(out.stdout), &s) != nil {
		return nil
	}
	return []statement{s}
}

// allPass tells whether a list has elements, and each of them passes a test.
func allPass[T any](list []T, passes func(T) bool) bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(x T) bool { return !passes(x) })
}

// rewoundTo returns the T that the operator has typed, or else the earliest one that a repair has
// chosen; the end of time if there is none.
func (p *person) rewoundTo() mvcc.TS {
	if p.repair.toTS != 0 {
		return p.repair.toTS
	}
	t := mvcc.MaxTS
	for _, s := range (&verdict{person: p}).readStatements() {
		if s.Plan.ToTS != 0 {
			t = min(t, s.Plan.ToTS)
		}
	}
	return t
}

// countRows counts the rows that exist at a time.
func (l *life) countRows(t mvcc.TS) (n int) {
	for row := range l.history {
		if l.history.at(row, t).exists() {
			n++
		}
	}
	return n
}

// hasImport tells whether an import has written rows at the time that a problem names.
func (l *life) hasImport(p problem.IngestedAfterT) bool {
	for row := range l.history {
		if x := l.history.at(row, p.Oldest); x.commit == p.Oldest && x.start == x.commit {
			return true
		}
	}
	return false
}

// isDueToGC tells whether a refusal is true of healthy stores, because it names only rows whose
// version at T is garbage. GC may have taken their values. And if only a store that was long down
// still has such rows, a shrunk cap can forbid to bring them over.
func (p *person) isDueToGC(name string) bool {
	l, v := p.life, &verdict{person: p}
	if p.toTS == 0 || p.toTS >= l.safePoint {
		return false
	}
	countGarbage := func(start, end []byte) (n int64) {
		for row := range l.history {
			x := l.history.at(row, p.toTS)
			if x.commit != 0 && isBetween(row, start, end) && l.isGarbage(row, x) {
				n++
			}
		}
		return n
	}
	isGarbageValue := func(text string) bool {
		key, err := hex.DecodeString(text)
		must(p.t, err)
		row, _, _ := mvcc.SplitLogKey(key[1:])
		return l.isGarbage(string(row), l.history.at(string(row), p.toTS))
	}
	switch {
	case name == "unreadable-rows" && l.age.valuesFirst:
		stated := detailsOf[problem.UnreadableRows](v, name)
		return allPass(stated, func(u problem.UnreadableRows) bool {
			return u.Rows <= countGarbage(nil, nil) && allPass(u.Keys, isGarbageValue)
		})
	case name == "rows-deleted" && l.age.longDown && l.age.caps != 0:
		return allPass(detailsOf[problem.RowsDeleted](v, name), func(d problem.RowsDeleted) bool {
			return allPass(d.Ranges,
				func(r problem.KeyRows) bool { return r.Rows <= countGarbage(r.Start, r.End) })
		})
	}
	return false
}

// hasEmptiedSplit tells whether a store has rows from before a split, and the new region has none
// of their versions. That region looks like one that tikv-ctl has recreated after a loss, and the
// old rows like the last copy.
func (p *person) hasEmptiedSplit() bool {
	disks := (&verdict{person: p}).readDisks()
	for _, old := range disks {
		for _, newer := range disks {
			for _, r := range newer.replicas {
				if old.hasOnlyOtherVersions(r.Region, newer.rows) {
					return true
				}
			}
		}
	}
	return false
}

// hasOnlyOtherVersions tells whether a disk has rows of a region from before its split, and none of
// their versions is among some rows.
func (d *disk) hasOnlyOtherVersions(r raftstate.Region, theirs rows) (found bool) {
	if slices.ContainsFunc(d.replicas, func(own replica) bool { return own.ID == r.ID }) {
		return false
	}
	for row, versions := range d.rows {
		if !(slot{key: row}).in(r) {
			continue
		}
		isShared := func(x version) bool { return slices.Contains(theirs[row], x) }
		if slices.ContainsFunc(versions, isShared) {
			return false
		}
		found = true
	}
	return found
}
