package faults

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// After a partial outage, one choice deletes the commits of the wait, and the other one keeps the
// partial transactions. This file adds the events that make the first look cheaper or dearer than
// it is, and compares the recommended choice with the true cost of both.

const costlierChoice findingKind = "check recommends the costlier choice"

// aftermath varies a partialOutage. The zero value changes nothing.
type aftermath struct {
	missed int // replaces partialOutage.missed
	// onlyHeartbeat: all commits of the wait update one row.
	onlyHeartbeat bool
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

// judgeChoice finds a recommendation that is clearly the costlier one. Between these two bounds,
// either choice is right:
//   - A rewind must not delete the commits of more than ten rows for each transaction that it
//     cures. If it cures more than ten, it may delete that many rows for each.
//   - Proven partial transactions must not stay if they outnumber these rows.
func (v *verdict) judgeChoice() {
	const lostStores, few = 2, 10
	p := v.life.partial
	if p == nil || !v.pastes || len(v.repairs) == 0 {
		return
	}
	hasLateFault := len(v.landed) > lostStores
	if hasLateFault && p.after == (aftermath{}) {
		return // any other fault can be the reason for the choice
	}
	rows, cured := v.costOfRewind(v.at)
	// After a late fault, no file shows that the commits of the last minute are consistent.
	last := p.served[len(p.served)-1].commit
	isInDoubt := hasLateFault && v.at >= before(last, time.Minute)
	if rows > cured*max(cured, few) && !isInDoubt {
		v.find(costlierChoice, "it deletes the commits of %d rows, and cures %d transactions", rows,
			cured)
	}
	rows, all := v.costOfRewind(0)
	if caps := v.life.age.caps; caps != 0 {
		all = min(all, caps) // the stores report no more proofs
	}
	if left := all - cured; left > rows && v.readStatements()[0].Plan.Consistency.Torn > 1 {
		v.find(costlierChoice, "it keeps %d partial transactions, for the commits of %d rows", left,
			rows)
	}
}

// costOfRewind counts the rows of the wait whose commits a rewind deletes, and the partial
// transactions that it cures. A commit of which no survivor has a key is gone with either choice.
func (v *verdict) costOfRewind(t mvcc.TS) (rows, cured int) {
	holdings := v.holdings()
	isDeleted := func(commit mvcc.TS) bool {
		return commit > t && slices.ContainsFunc(holdings,
			func(h holding) bool { return slices.Contains(h.has, commit) })
	}
	deleted := map[string]bool{}
	for _, c := range v.life.partial.served {
		if isDeleted(c.commit) {
			deleted[c.row] = true
		}
	}
	for _, commit := range v.life.partial.partial {
		if isDeleted(commit) {
			cured++
		}
	}
	return len(deleted), cured
}
