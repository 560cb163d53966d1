package decide

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
)

// nameDoubts fills the fields of c that say why transactions are not proven to be whole. They sort
// the doubts of the loss statement: a table is idle here only if it is idle there.
func (rv *review) nameDoubts(c *plan.Consistency, t *consistent.Time, doubts []doubt) {
	// Each doubt goes into the field of c with the same name. behind: its replica shows a lag.
	// silent: its writes end without such a sign. idle: its table was not being written. safe is
	// the newest time that no doubt about written keys concerns.
	var written, behind, silent, unproven, idle, idleBehind []doubt
	at, safe := min(rv.lastTS(), c.Newest), mvcc.MaxTS
	for _, d := range doubts {
		if d.written {
			written = append(written, d)
		}
		if d.Since >= at && !d.importing { // no commit that is left can lack a key here
			continue
		}
		// Believed is the time up to which the replica has all commits, if it does not lag unseen.
		// late means that it ends before the result, and an earlier consistent time c.TS exists.
		end := cmp.Or(t.At(d.x.start), &consistent.End{Believed: mvcc.MaxTS})
		late := c.TS != 0 && at > c.TS && end.Believed < at
		switch {
		case d.Fate == plan.FateIdle && late:
			idleBehind = append(idleBehind, d)
		case d.Fate == plan.FateIdle:
			idle = append(idle, d)
		case late:
			behind = append(behind, d)
		case end.Silent && d.written && end.Proven < at:
			silent, c.SilentSince = append(silent, d), min(cmp.Or(c.SilentSince, at), end.Proven)
		default:
			unproven = append(unproven, d)
		}
		if d.importing {
			// Imported rows can have timestamps of any age, so no time is safe.
			safe = 0
		} else if d.written {
			safe = min(safe, d.Since)
		}
	}
	// Idle tables are named as behind only if no other table shows the lag.
	if len(behind) == 0 {
		behind, idleBehind = idleBehind, nil
	}
	// Without new doubts, keep those that inheritDoubts has taken from an earlier repair.
	if c.Behind.Regions == 0 || len(behind) > 0 {
		c.Behind = rv.tablesOf(behind)
	}
	if len(unproven) > 0 {
		c.Unproven = rv.tablesOf(unproven)
	}
	c.Written, c.Silent, c.Idle = rv.tablesOf(written), rv.tablesOf(silent),
		rv.tablesOf(append(idle, idleBehind...))
	c.SilentSinceTime = c.SilentSince.RFC3339()
	c.CheckSQL = rv.CheckTables(slices.Concat(c.TornIn.IDs, c.Behind.IDs, c.Silent.IDs,
		c.Unproven.IDs))
	rv.nameSafeTime(c, safe)
}

// nameSafeTime sets the time that the last writes of the replicas prove, if it is a choice, and
// counts the commits after it. It asks together with the question about c.TS, so that it costs no
// round.
func (rv *review) nameSafeTime(c *plan.Consistency, safe mvcc.TS) {
	if sp, _, _ := rv.SafePoint(); safe <= sp || safe >= min(c.At(), rv.lastTS()) ||
		!rv.HasActivity() {
		return
	}
	if f := rv.opt.Found; f != nil && f.SafePrice != nil && f.SafeTS <= safe {
		c.SafeTS, c.SafePrice = f.SafeTS, f.SafePrice
	} else if q := rv.newerQuestion(safe); rv.isAnswered(q) {
		c.SafeTS, c.SafePrice = safe, rv.commitsAfter(safe)
	} else {
		c.SafeTS = safe
		rv.notes.pose(q, false)
	}
	c.SafeTime = c.SafeTS.RFC3339()
}

// tablesOf names what a person can check: the tables of some doubts, or else their keys.
func (rv *review) tablesOf(doubts []doubt) plan.Tables {
	var tables, others []plan.Span
	regions := map[*piece]bool{}
	for _, d := range doubts {
		regions[d.x] = true
		if d.table != 0 || d.entire {
			tables = append(tables, d.Span)
		} else {
			others = append(others, d.Span)
		}
	}
	if len(tables) == 0 {
		tables = others
	}
	t := rv.Tables(plan.Union(tables))
	t.Regions = len(regions)
	return t
}
