package faults

import (
	"math/rand/v2"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// After a partial outage, one choice deletes the commits of the wait, and the other one keeps the
// partial transactions. This file adds the events that make the first look cheaper or dearer than
// it is, and compares the recommended choice with the true cost of both.

const (
	costlierChoice findingKind = "check recommends the costlier choice"
	falseFigure    findingKind = "a figure of the recommendation is false"
)

var (
	noProof = newExcuse("tear-without-proof",
		"partial transactions stay, because no raft log names their missing keys")
	fewProofs = newExcuse("tears-above-cap",
		"partial transactions stay, because a shrunken cap lets the stores report only a few")
	sharedTable = newExcuse("heartbeat-not-alone",
		"a heartbeat counts, because unproven tears or the fixture have other rows in its table")
)

// aftermath varies a partialOutage. The zero value changes nothing.
type aftermath struct {
	missed int // replaces partialOutage.missed
	// onlyHeartbeat: all commits of the wait update one row.
	onlyHeartbeat bool
	// sellsStock: the wait has many commits, which update a few rows of one table.
	sellsStock bool
	// loneWrites counts the commits of one row that the lagging replica misses first. They are
	// lost with either choice.
	loneWrites int
	// hasShortLog: the log with the proof keeps only the last missed transactions, which are slow.
	hasShortLog bool
	// At the end of the wait, a third store dies, or a raft log gets a bad bit.
	losesStore, damagesLog bool
}

func drawAftermath(r *rand.Rand) aftermath {
	a := aftermath{onlyHeartbeat: oneIn(r, 3)}
	if a.onlyHeartbeat || oneIn(r, 5) {
		a.missed = choose(r, []int{15, 40})
	}
	if !a.onlyHeartbeat || oneIn(r, 2) {
		a.losesStore = oneIn(r, 2)
		a.damagesLog = !a.losesStore
	}
	if !a.onlyHeartbeat {
		a.sellsStock = oneIn(r, 3)
		if oneIn(r, 3) {
			a.loneWrites = 100
		}
	}
	return a
}

// addLateFault adds the fault of an aftermath. It spares the store with the lagging replica.
func (o *outage) addLateFault(r *rand.Rand, lagging int, lost []int) {
	after := o.life.partial.after
	if !after.losesStore && !after.damagesLog {
		return
	}
	store := lagging
	for store == lagging || slices.Contains(lost, store) {
		store = r.IntN(len(o.life.dirs))
	}
	if after.losesStore {
		o.loseStore(store)
		return
	}
	faults := fileFaults()
	i := slices.IndexFunc(faults,
		func(f fault) bool { return f.name == "newest-raftlog/bit-flipped" })
	o.blows = append(o.blows, blow{number: len(o.blows) + 1, fault: faults[i], stage: file,
		store: store, copyTo: -1, seed: r.Uint64()})
}

// judgeChoice compares the recommended repair, and its two figures, with the true history:
//   - A rewind must cure a partial transaction, and delete at most ten commits for each.
//   - Partial transactions must not stay if a rewind to well before the lag is as cheap.
func (v *verdict) judgeChoice() {
	const lostStores, mostPerCure = 2, 10
	p := v.life.partial
	if p == nil || !v.pastes || len(v.repairs) == 0 {
		return
	}
	if len(v.landed) > lostStores && p.after == (aftermath{}) {
		return // any other fault can be the reason for the choice
	}
	held := map[mvcc.TS]bool{}
	for _, h := range v.holdings() {
		for _, commit := range h.has {
			held[commit] = true
		}
	}
	chosen := v.costOfRewind(v.at, held)
	if v.at != mvcc.MaxTS && (chosen.cured == 0 || chosen.least > mostPerCure*chosen.cured) {
		v.find(costlierChoice, "it deletes %d commits, and cures %d transactions", chosen.least,
			chosen.cured)
	}
	c := v.readStatements()[0].Plan.Consistency
	if o := c.Outage; o != nil && o.Consistent.Cures > 0 && !o.Uncounted {
		said, truth := o.Consistent, v.costOfRewind(o.ConsistentTS, held)
		deleted := int(said.Cures + said.Others)
		curesMore := int(said.Cures) > truth.cured+truth.mayCure &&
			!v.excuses(recentGC, v.isUnknownGarbage(v.life.safePoint-1))
		curesFewer := p.after.hasShortLog && 2*int(said.Cures) < truth.cured
		if curesMore || curesFewer || deleted < truth.least ||
			deleted > truth.most && !v.excuses(sharedTable, p.after.onlyHeartbeat &&
				deleted <= truth.most+len(p.served) &&
				(int(said.Cures) < truth.cured || o.ConsistentTS < v.life.end)) {
			v.find(falseFigure, "%+v, and in truth %+v", said, truth)
		}
	}
	lag, _ := v.firstLag()
	full := v.costOfRewind(before(lag, mostWithoutLag), held)
	if full.cured > chosen.cured && full.most <= mostPerCure*full.cured &&
		!v.excuses(noProof, c.PartialCount == 0 && p.hidesProof()) &&
		!v.excuses(fewProofs, v.life.age.caps != 0 && full.most > mostPerCure*c.PartialCount) {
		v.find(costlierChoice, "it keeps %d partial transactions, for at most %d commits",
			full.cured-chosen.cured, full.most)
	}
}

// hidesProof tells whether the raft logs can be without the keys of the missed transactions.
func (p *partialOutage) hidesProof() bool {
	return !p.isProven || p.quiet.compactsLogs || p.after.damagesLog
}

// cost is the effect of a rewind. It deletes between least and most commits of applications: the
// program may take one row of any load for a heartbeat, and must do so if it is the only one.
type cost struct {
	cured, least, most int
	// mayCure counts the fixture's own commits of which no survivor has committed some key.
	mayCure int
}

// costOfRewind returns the true cost of a rewind to t. held has the commits of which a survivor has
// a key. Any other commit is gone with either choice.
func (v *verdict) costOfRewind(t mvcc.TS, held map[mvcc.TS]bool) (c cost) {
	p, deleted := v.life.partial, map[mvcc.TS]bool{}
	// The fixture ends with log entries that are not known to be committed, and held lacks them.
	maybeLogged, incomplete := map[mvcc.TS]bool{}, map[mvcc.TS]bool{} // by start_ts
	for row, versions := range v.life.history {
		for _, x := range versions {
			switch {
			case x.commit <= t, v.life.hasSchema && row[0] == 'm':
			case held[x.commit]:
				deleted[x.commit] = true
				hasIt := func(d *disk) bool { return slices.Contains(d.rows[row], x) }
				if x.commit <= v.life.end && !slices.ContainsFunc(v.readDisks(), hasIt) {
					incomplete[x.start] = true
				}
			// A record that GC has deleted stays in the files until a compaction.
			case x.commit <= v.life.end, x.commit <= v.life.safePoint &&
				(x.deleted || x != v.life.history.at(row, v.life.safePoint)):
				maybeLogged[x.start] = true
			}
		}
	}
	for w := range v.life.undecided {
		if t < v.life.end {
			maybeLogged[w.start] = true
		}
	}
	for _, commit := range p.partial {
		if deleted[commit] {
			c.cured++
		}
	}
	ofRow, beats := map[string]int{}, 0
	for _, x := range p.served {
		if deleted[x.commit] && !p.after.sellsStock {
			ofRow[x.row]++
			beats = max(beats, ofRow[x.row])
		}
	}
	c.mayCure = len(incomplete)
	c.least, c.most = len(deleted)-beats, len(deleted)+len(maybeLogged)
	if p.after.onlyHeartbeat {
		c.most -= beats
	}
	return c
}
