package faults

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// If two of five stores die, only some regions lose their quorum. The others accept commits until
// an operator arrives. This file adds that wait to a life. weighing.go judges the repair.

// partialOutage is the end of a life in which two stores die, and the others keep serving.
type partialOutage struct {
	wait time.Duration
	// missed counts the transactions that the last replica of one region has not received.
	missed int
	// isProven: that region has their primary keys, so the raft logs of the others name them.
	isProven bool
	quiet    quietEnd
	after    aftermath
	// partial are the commits of the missed transactions, and served those of the wait.
	partial []mvcc.TS
	served  []rowCommit
}

type rowCommit struct {
	row    string
	commit mvcc.TS
}

// quietEnd is the time after the applications have stopped, in which only TiDB itself commits.
type quietEnd struct {
	length       time.Duration // 0: the applications run until the end
	compactsLogs bool          // of the regions with a quorum
}

// drawQuietEnd lets the applications stop early in three of four outages.
func drawQuietEnd(r *rand.Rand) quietEnd {
	if oneIn(r, 4) {
		return quietEnd{}
	}
	return quietEnd{compactsLogs: !oneIn(r, 3), length: choose(r,
		[]time.Duration{9 * time.Minute, 11 * time.Minute, time.Hour, 24 * time.Hour})}
}

// addPartialOutage ends a life with a partialOutage. One in four keeps its other faults.
func (o *outage) addPartialOutage(r *rand.Rand, quiet quietEnd, after aftermath) {
	l := o.life
	rows := l.writableRows()
	var cut string
	var survivor int
	var lost []int
	drawLoss := func() {
		cut = choose(r, rows)
		members := l.membersOf(l.logOf(cut), r)
		survivor, lost = members[0], members[1:]
	}
	survives := func(p raftstate.Peer) bool {
		return !slices.Contains(lost, slices.Index(l.ids, p.StoreID))
	}
	hasQuorum := func(log *regionLog) bool { return replicastate.Quorum(&log.Region, survives) }
	drawLoss()
	// Most losses would stop TiDB, too, and then no file shows that time has passed.
	if quiet.length != 0 && l.startTiDB() {
		for tries := 0; tries < 10 && !hasQuorum(l.logOf(lastIDWrite().row)); tries++ {
			drawLoss()
		}
	}
	var healthy, stalled []string // stalled has the other rows without a quorum
	for _, row := range rows {
		if hasQuorum(l.logOf(row)) {
			healthy = append(healthy, row)
		} else if row != cut {
			stalled = append(stalled, row)
		}
	}
	if len(healthy) == 0 {
		return
	}
	for i := range l.stores { // a quorum needs all survivors
		l.stores[i].downAt, l.stores[i].unapplied = mvcc.MaxTS, 0
	}
	l.partial = &partialOutage{missed: choose(r, []int{0, 1, 1, 15}), isProven: oneIn(r, 2),
		wait: choose(r, []time.Duration{20 * time.Second, 90 * time.Second, 8 * time.Minute,
			12 * time.Minute, time.Hour}), quiet: quiet, after: after}
	l.partial.missed = cmp.Or(after.missed, l.partial.missed)
	writeBoth := func(times int) {
		for i := range times {
			value := fmt.Sprint("value ", i, " of ", times)
			writes := []rowWrite{{choose(r, healthy), value}, {cut, value}}
			if quiet.compactsLogs && len(stalled) > 0 {
				writes[0].row = stalled[0] // nobody compacts this log, so it keeps the proof
			} else if after.hasShortLog {
				writes[0].row = healthy[0]
			}
			if l.partial.isProven {
				slices.Reverse(writes)
			}
			l.transact(writes)
		}
	}
	l.pace = 100 * time.Millisecond
	received := choose(r, []int{3, 20}) // only 20 make the region busy
	if after.hasShortLog {
		received, l.partial.isProven = 20, true
	}
	writeBoth(received)
	l.stores[survivor].cutOff = map[uint64]mvcc.TS{l.logOf(cut).ID: l.now}
	for i := range after.loneWrites {
		l.transact([]rowWrite{{cut, fmt.Sprint("lone ", i)}})
	}
	if after.hasShortLog {
		const inLog = 3
		writeBoth(l.partial.missed - inLog)
		l.logOf(healthy[0]).compact(l.tick())
		l.pace = time.Second
		writeBoth(inLog)
	} else {
		writeBoth(l.partial.missed)
	}
	l.partial.partial = slices.Clone(l.commits[len(l.commits)-l.partial.missed:])

	commits := 20
	if after.onlyHeartbeat {
		healthy = healthy[:1]
	} else if after.sellsStock {
		articles := l.logOf(choose(r, healthy)).rows
		commits, healthy = 200, articles[:min(len(articles), 3)]
	}
	l.pace = l.partial.wait / time.Duration(2*commits) // each takes two timestamps
	for i := range commits {
		row := choose(r, healthy)
		l.transact([]rowWrite{{row, fmt.Sprint("healthy ", i)}})
		l.partial.served = append(l.partial.served, rowCommit{row, l.now})
	}
	if quiet.length != 0 {
		l.fallQuiet(quiet, hasQuorum)
	}
	if !oneIn(r, 4) || after != (aftermath{}) {
		o.blows = nil
	}
	for _, store := range lost {
		o.loseStore(store)
	}
	o.addLateFault(r, survivor, lost)
}

// startTiDB gives a life a schema if it has none, and tells whether TiDB can write its counter of
// ids.
func (l *life) startTiDB() bool {
	if log := l.logOf(lastIDWrite().row); log == nil || log.hasSplit {
		return false
	}
	if !l.hasSchema {
		l.hasSchema = l.createSchema()
		l.raiseCounters()
	}
	return l.hasSchema
}

// fallQuiet logs a quietEnd. If the cluster has a TiDB whose counter of ids has a quorum, writes of
// that counter stand for the renewals of TiDB's leases.
func (l *life) fallQuiet(quiet quietEnd, hasQuorum func(*regionLog) bool) {
	takesEntries := func(log *regionLog) bool {
		return log != nil && !log.hasSplit && hasQuorum(log)
	}
	l.pace = time.Second
	for _, log := range l.logs {
		if quiet.compactsLogs && takesEntries(log) {
			log.compact(l.tick())
		}
	}
	const renewals = 10
	l.pace = quiet.length / (2 * renewals)
	lease := lastIDWrite()
	if l.hasSchema && takesEntries(l.logOf(lease.row)) {
		for range renewals {
			l.transact([]rowWrite{lease})
		}
	} else {
		l.now = mvcc.FromTime(l.now.Time().Add(quiet.length), false)
	}
}

func (p *partialOutage) String() string {
	s := fmt.Sprintf("%s of service after the outage (%d missed transactions; proven: %t)",
		p.wait, p.missed, p.isProven)
	if p.after.onlyHeartbeat {
		s += ", only of a heartbeat row"
	}
	if p.after.sellsStock {
		s += ", only of the stock of a few articles"
	}
	if n := p.after.loneWrites; n > 0 {
		s += fmt.Sprintf(", after %d missed commits of one row", n)
	}
	if p.after.hasShortLog {
		s += ", with only the last missed transactions in a log"
	}
	if p.quiet.length != 0 {
		s += fmt.Sprintf(", then quiet for %s (logs are compacted: %t)", p.quiet.length,
			p.quiet.compactsLogs)
	}
	return s
}

// endsWithLull tells whether a life has an end that Seeds.NoLull leaves out.
func (l *life) endsWithLull() bool {
	return l.lull != nil || l.partial != nil && l.partial.quiet.length != 0
}
