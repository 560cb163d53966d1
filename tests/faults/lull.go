package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// In a healthy cluster, batches end, and killed clients leave locks. Both look like a lag. This
// file adds them to a life, and rewinds.go demands that they cost only seconds.

// lull is the end of a life. Some regions get no more writes, and one goes on.
type lull struct {
	steady *regionLog
	length time.Duration
	// forgotten is the lock that a client has left after its commit; zero: none.
	forgotten  prewrite
	fallsQuiet bool // a batch has ended
}

// addLull lets one of three lives end with a lull. Half of these then only lose a site.
func (o *outage) addLull(r *rand.Rand) {
	l := o.life
	rows := l.writableRows()
	if !oneIn(r, 3) || len(rows) < 2 {
		return
	}
	if !l.age.old { // an old cluster has its counters
		if l.hasSchema && l.logOf(tableKey(l.dropped)).hasSplit {
			return
		}
		l.raiseCounters()
	}
	r.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	steady, quiet, locked := rows[0], rows[1], rows[len(rows)-1]
	l.lull = &lull{steady: l.logOf(steady), fallsQuiet: !oneIn(r, 3), length: choose(r,
		[]time.Duration{20 * time.Second, 9 * time.Minute, 12 * time.Minute, 6 * time.Hour})}
	writeOften := func(row string) {
		for i := range 20 {
			l.transact([]rowWrite{{row, fmt.Sprint("value ", i)}})
		}
	}
	l.pace = 100 * time.Millisecond
	if l.lull.fallsQuiet {
		writeOften(quiet)
	}
	if !l.lull.fallsQuiet || oneIn(r, 2) {
		l.forgetLock(steady, locked)
	}
	l.now = mvcc.FromTime(l.now.Time().Add(l.lull.length), false)
	writeOften(steady)
	// A replica whose entries still wait after the lull would be cut off from its leader.
	for i := range l.stores {
		l.stores[i].unapplied = 0
	}
	if oneIn(r, 2) {
		o.loseSite(choose(r, l.lull.steady.Peers).StoreID)
	}
}

// writableRows returns one row of each region whose log can go on.
func (l *life) writableRows() (rows []string) {
	for _, r := range l.open {
		hasSplit := func(log *regionLog) bool { return log.ID == r.ID && log.hasSplit }
		if len(r.rows) > 0 && !slices.ContainsFunc(l.logs, hasSplit) &&
			!l.isDropped(r.rows[0], l.now) && !strings.HasPrefix(r.rows[0], "m") {
			rows = append(rows, r.rows[0])
		}
	}
	return rows
}

// forgetLock logs a transaction whose client dies after the commit of its primary. The leader of
// the other row then compacts its log, unless that is too short.
func (l *life) forgetLock(primary, secondary string) {
	l.transact([]rowWrite{{primary, "committed"}, {secondary, "locked"}})
	log := l.logOf(secondary)
	commit := len(log.added) - 1
	log.added, log.times = log.added[:commit], log.times[:commit]
	log.compact(l.tick())
	l.lull.forgotten = prewrite{secondary, l.history[secondary][0].start}
}

// loseSite replaces all faults by the loss of all stores but one, and lets the program choose T.
func (o *outage) loseSite(survivor uint64) {
	o.blows = nil
	for i, id := range o.life.ids {
		if id != survivor {
			o.loseStore(i)
		}
	}
	o.repair.way, o.repair.toTS, o.repair.consistent = byRecover, 0, true
}

// loseStore adds the loss of a store to the faults.
func (o *outage) loseStore(store int) {
	o.blows = append(o.blows, blow{number: len(o.blows) + 1, stage: volume, store: store,
		fault: fault{name: lostStore, do: removeAll("")}, copyTo: -1})
}

func (l *lull) String() string {
	return fmt.Sprintf("a lull of %s (a batch has ended: %t; a lock is left: %t)", l.length,
		l.fallsQuiet, l.forgotten.start != 0)
}
