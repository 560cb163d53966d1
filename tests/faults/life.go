package faults

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// life is what happens to an origin before the outage. Nothing in it is a fault: TiKV starts on all
// stores afterwards, and serves the same rows from each leader.
type life struct {
	*origin
	t testing.TB
	*rand.Rand
	age age

	logs    []*regionLog // of the regions that get new entries
	hot     []string     // the rows that the transactions write
	ledger  []int64      // the tables of ledger.go
	history rows         // all commits, also those that GC has deleted
	commits []mvcc.TS    // of the new transactions, ascending
	now     mvcc.TS      // the last timestamp
	pace    time.Duration

	// safePoint is that of GC; 0: GC never ran. At midlife, each store collects and flushes.
	safePoint, midlife mvcc.TS
	hasSchema          bool
	// dropped is a table that is dropped at droppedAt; 0: none.
	dropped   int64
	droppedAt mvcc.TS
	// oldPD: the directory of PD is that of the fixture, which knows nothing of this life.
	oldPD  bool
	stores []storeLife // in the order of origin.dirs
	// logsProve is a write that no survivor has, and that their raft logs prove; zero: none.
	logsProve prewrite
	lull      *lull          // nil: the life ends without one
	partial   *partialOutage // nil: all stores stop together
	allocator *allocator     // nil: no ids are given out
}

// storeLife is all in which the lives of the stores differ.
type storeLife struct {
	downAt    mvcc.TS // it has got no later log entry
	unapplied uint64  // entries at the end of each log
	// cutOff has the regions of which it has got no entry since an earlier time.
	cutOff map[uint64]mvcc.TS
	// collectsUpTo is the safe point of its last GC. With partly, its compactions have reached only
	// some of the garbage.
	collectsUpTo mvcc.TS
	partly       bool
	valuesFirst  bool // of a version with a long value, GC has deleted only that value
	// destroys: it has deleted the dropped table, or has stopped before the write records.
	destroys, destroysOnlyValues bool
	layout                       layout
	seed                         uint64 // of its choice of garbage
}

// layout is where a store has its records at midlife.
type layout int

const (
	unflushed layout = iota
	flushed
	compacted
)

func (l layout) String() string { return []string{"unflushed", "flushed", "compacted"}[l] }

// oneIn returns true in one of n cases.
func oneIn(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }

func choose[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

// drawLife decides a life. It writes nothing.
func drawLife(t testing.TB, o *origin, a age, r *rand.Rand) *life {
	l := &life{origin: o, t: t, Rand: r, age: a, history: maps.Clone(o.rows), now: o.end,
		safePoint: o.safePoint, oldPD: o.hasPD && oneIn(r, 5),
		pace: choose(r, []time.Duration{20 * time.Millisecond, 20 * time.Second})}
	if a.hasFences {
		l.now = mvcc.FromTime(l.now.Time().Add(daysSinceFixture), false)
	}
	if !a.hasLedger || !l.chooseLedger() {
		l.chooseRows()
	}
	drops := (oneIn(r, 3) || a.halfDestroyed) && a.ddl == noDDL
	l.hasSchema = (drops || a.old || a.hasLedger) && l.createSchema()
	l.createCounters()
	if a.old {
		l.raiseCounters()
		l.writeLongValues()
	}
	infancy := l.now
	compactsLogs := oneIn(r, 2)
	steps := 8 + r.IntN(16)
	for step := range steps {
		l.transact(l.withOldRow(l.drawWrites()))
		l.allocate()
		if drops && l.hasSchema && step == steps/4 {
			l.dropTable()
		}
		if l.hasSchema && len(l.ledger) > 0 && step == steps/2 && oneIn(r, 3) {
			l.renameColumn()
		}
		if a.old && step == steps/3 {
			// GC needs its time, and a TiDB always writes something.
			l.now = mvcc.FromTime(l.now.Time().Add(time.Hour), false)
			l.raiseCounters()
		}
		if a.counterSeed != 0 && step == 2*steps/3 {
			l.count(stream(a.counterSeed, ofCounter))
		}
		if compactsLogs && oneIn(r, 4) {
			choose(r, l.logs).compact(l.tick())
		}
	}
	if a.longDown {
		for _, log := range l.logs {
			log.compact(l.tick())
		}
	}
	l.midlife = l.commits[len(l.commits)/2+r.IntN(len(l.commits)/2)]
	if a.old { // GC has passed the drop
		l.midlife = max(l.midlife, l.droppedAt) + 1
		l.safePoint = l.midlife
	} else if !oneIn(r, 4) {
		l.safePoint = choose(r, l.commits[:slices.Index(l.commits, l.midlife)+1]) + 1
		l.midlife = max(l.midlife, l.safePoint)
	}
	if a.ddl == dropsLate && l.hasSchema {
		l.dropLongAgo()
	}
	if oneIn(r, 4) {
		choose(r, l.logs).split(l.tick(), l.maxID+1)
	}
	l.drawStores()
	if a.old {
		l.ageStores(infancy)
	}
	return l
}

// chooseRows chooses a few rows in up to three regions. Some exist, and some are new.
func (l *life) chooseRows() {
	regions := slices.DeleteFunc(slices.Clone(l.open),
		func(r *openRegion) bool { return len(r.rows) == 0 })
	ofTables := slices.DeleteFunc(slices.Clone(regions),
		func(r *openRegion) bool { return describeRow(r.rows[0]).TableID == 0 })
	if len(ofTables) > 0 {
		regions = ofTables
	}
	for range 1 + l.IntN(3) {
		r := choose(l.Rand, regions)
		l.logOf(r.rows[0])
		for range 3 {
			row := choose(l.Rand, r.rows)
			user, _, err := mvcc.DecodeBytes([]byte(row))
			must(l.t, err)
			next := string(mvcc.EncodeBytes(nil, append(user, 1)))
			if oneIn(l.Rand, 3) && (slot{key: next}).in(r.Region) {
				row = next
			}
			l.hot = append(l.hot, row)
		}
	}
	slices.Sort(l.hot)
	l.hot = slices.Compact(l.hot)
}

// logOf returns the log of the region that has a row; nil if that log cannot go on.
func (l *life) logOf(row string) *regionLog {
	for _, log := range l.logs {
		if (slot{key: row}).in(log.Region) {
			return log
		}
	}
	for _, r := range l.open {
		if (slot{key: row}).in(r.Region) {
			l.logs = append(l.logs, &regionLog{openRegion: r, t: l.t})
			return l.logs[len(l.logs)-1]
		}
	}
	return nil
}

// tick returns the next timestamp.
func (l *life) tick() mvcc.TS {
	const logicalBits = 18
	l.now += mvcc.TS(l.pace.Milliseconds()) << logicalBits
	return l.now
}

// rowWrite is the new value of a row; "" deletes the row.
type rowWrite struct{ row, value string }

// drawWrites returns the writes of one transaction. A life has few rows, so that each gets several
// versions, but some are written only early.
func (l *life) drawWrites() (writes []rowWrite) {
	for i, row := range l.hot {
		idle := i%2 == 1 && len(l.commits) > 4
		if idle || !oneIn(l.Rand, 3) || l.isDropped(row, l.now) {
			continue
		}
		value := fmt.Sprint("value ", l.Uint32())
		switch l.IntN(5) {
		case 0:
			value = ""
		case 1: // too long for a write record
			value = strings.Repeat(value, 40)
		}
		writes = append(writes, rowWrite{row, value})
	}
	return writes
}

// longestShortValue is the size up to which a value is in its lock and its write record.
const longestShortValue = 255

// transact logs the prewrites of a transaction, and then its commits. The first row is its primary.
func (l *life) transact(writes []rowWrite) {
	start, commit := l.tick(), l.tick()
	l.commits = append(l.commits, commit)
	if len(writes) == 0 {
		return
	}
	primary, _, err := mvcc.DecodeBytes([]byte(writes[0].row))
	must(l.t, err)
	versions := make([]mvcc.Write, len(writes))
	writes = l.encodeLedgerRows(l.enlarge(writes))
	for i, w := range writes {
		lock := mvcc.Lock{Type: mvcc.LockPut, Primary: primary, StartTS: start, TTL: 3000}
		record := mvcc.Write{Type: mvcc.WritePut, StartTS: start}
		var prewrite []change
		switch {
		case w.value == "":
			lock.Type, record.Type = mvcc.LockDelete, mvcc.WriteDelete
		case len(w.value) > longestShortValue:
			key := []byte(valueSlot(w.row, start).key)
			prewrite = append(prewrite, change{scan.CFDefault, key, []byte(w.value)})
		default:
			lock.HasShortValue, lock.ShortValue = true, []byte(w.value)
			record.HasShortValue, record.ShortValue = true, []byte(w.value)
		}
		prewrite = append(prewrite, change{scan.CFLock, []byte(w.row), records.Lock(lock)})
		l.logOf(w.row).write(start, prewrite...)
		versions[i] = record
	}
	for i, w := range writes {
		l.logOf(w.row).write(commit,
			change{scan.CFWrite, []byte(writeSlot(w.row, commit).key), versions[i].Append(nil)},
			change{scan.CFLock, []byte(w.row), nil})
		l.rollBackLate(w.row, commit)
		l.history.add(w.row, version{commit: commit, start: start, deleted: w.value == "",
			value: w.value})
	}
}

// drawStores lets the stores differ. At most one is down, so that each entry has a majority.
func (l *life) drawStores() {
	down := -1
	if oneIn(l.Rand, 2) {
		down = l.IntN(len(l.dirs))
	}
	for i := range l.dirs {
		s := storeLife{downAt: mvcc.MaxTS, layout: layout(l.IntN(3)), seed: l.Uint64()}
		if l.age.hasFences && s.layout == flushed {
			s.layout = compacted
		}
		if i == down {
			s.downAt = choose(l.Rand, l.commits) - mvcc.TS(l.IntN(2))
		}
		if oneIn(l.Rand, 3) {
			s.unapplied = 1 + l.Uint64N(4)
		}
		if !oneIn(l.Rand, 3) && l.safePoint > l.origin.end && s.downAt >= l.midlife {
			s.collectsUpTo, s.partly = l.safePoint, oneIn(l.Rand, 3)
			s.destroys = l.dropped != 0 && l.droppedAt <= l.safePoint && !oneIn(l.Rand, 3)
		}
		l.stores = append(l.stores, s)
	}
}

func (l *life) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d transactions up to %d, safe point %d", l.name, len(l.commits), l.now,
		l.safePoint)
	if l.dropped != 0 {
		fmt.Fprintf(&b, ", table %d dropped at %d", l.dropped, l.droppedAt)
	}
	if l.age.old {
		fmt.Fprint(&b, ", ", l.age)
	}
	if l.lull != nil {
		fmt.Fprint(&b, ", ", l.lull)
	}
	if l.partial != nil {
		fmt.Fprint(&b, ", ", l.partial)
	}
	if l.oldPD {
		b.WriteString(", an old PD")
	}
	for i, s := range l.stores {
		fmt.Fprintf(&b, "\n  %s (store %d): %s", l.dirs[i], l.ids[i], s)
	}
	return b.String()
}

func (s storeLife) String() string {
	traits := []string{s.layout.String()}
	if s.downAt != mvcc.MaxTS {
		traits = append(traits, fmt.Sprint("down since ", uint64(s.downAt)))
	}
	if s.unapplied > 0 {
		traits = append(traits, fmt.Sprint(s.unapplied, " entries unapplied"))
	}
	if s.collectsUpTo != 0 && s.partly {
		traits = append(traits, "has collected some garbage")
	} else if s.collectsUpTo != 0 {
		traits = append(traits, "has collected its garbage")
	}
	if s.valuesFirst {
		traits = append(traits, "has left versions without values")
	}
	for region, since := range s.cutOff {
		traits = append(traits, fmt.Sprintf("cut off from region %d since %d", region, since))
	}
	if s.destroysOnlyValues {
		traits = append(traits, "has destroyed the values of the table")
	} else if s.destroys {
		traits = append(traits, "has destroyed the table")
	}
	return strings.Join(traits, ", ")
}
