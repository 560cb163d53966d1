package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// If two of five stores die, only some regions lose their quorum. The others accept commits until
// an operator arrives. This file adds that wait to a life, and demands that its commits stay.

const healthyCommitLost findingKind = "the recommended repair deletes healthy commits"

// partialOutage is the end of a life in which two stores die, and the others keep serving.
type partialOutage struct {
	wait time.Duration
	// missed counts the transactions that the last replica of one region has not received.
	missed int
	// isProven: that region has their primary keys, so the raft logs of the others name them.
	isProven bool
}

// addPartialOutage ends a life with a partialOutage. One in four keeps its other faults.
func (o *outage) addPartialOutage(r *rand.Rand) {
	l := o.life
	rows := l.writableRows()
	cut := choose(r, rows)
	members := l.membersOf(l.logOf(cut), r)
	survivor, lost := members[0], members[1:]
	survives := func(p raftstate.Peer) bool {
		return !slices.Contains(lost, slices.Index(l.ids, p.StoreID))
	}
	healthy := slices.DeleteFunc(rows,
		func(row string) bool { return !plan.Quorum(&l.logOf(row).Region, survives) })
	if len(healthy) == 0 {
		return
	}
	for i := range l.stores { // a quorum needs all survivors
		l.stores[i].downAt, l.stores[i].unapplied = mvcc.MaxTS, 0
	}
	l.partial = &partialOutage{missed: choose(r, []int{0, 1, 1, 15}), isProven: oneIn(r, 2),
		wait: choose(r, []time.Duration{20 * time.Second, 90 * time.Second, 8 * time.Minute,
			12 * time.Minute, time.Hour})}
	writeBoth := func(times int) {
		for i := range times {
			value := fmt.Sprint("value ", i, " of ", times)
			writes := []rowWrite{{choose(r, healthy), value}, {cut, value}}
			if l.partial.isProven {
				slices.Reverse(writes)
			}
			l.transact(writes)
		}
	}
	l.pace = 100 * time.Millisecond
	writeBoth(choose(r, []int{3, 20})) // only 20 make the region busy
	l.stores[survivor].cutOff = map[uint64]mvcc.TS{l.logOf(cut).ID: l.now}
	writeBoth(l.partial.missed)

	const commits = 20
	l.pace = l.partial.wait / (2 * commits) // each takes two timestamps
	for i := range commits {
		l.transact([]rowWrite{{choose(r, healthy), fmt.Sprint("healthy ", i)}})
	}
	if !oneIn(r, 4) {
		o.blows = nil
	}
	for _, store := range lost {
		o.loseStore(store)
	}
}

// judgeHealthyCommits demands that the recommended repair rewinds nothing after a wait of over a
// minute. Further faults can take the quorum of the regions that have served.
func (v *verdict) judgeHealthyCommits() {
	const lostStores = 2
	p := v.life.partial
	if p != nil && p.wait > time.Minute && len(v.landed) == lostStores && v.pastes &&
		v.at != mvcc.MaxTS {
		v.find(healthyCommitLost, "it rewinds %s", v.life.now.Time().Sub(v.at.Time()))
	}
}

func (p *partialOutage) String() string {
	return fmt.Sprintf("%s of service after the outage (%d missed transactions; proven: %t)",
		p.wait, p.missed, p.isProven)
}
