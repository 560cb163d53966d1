package faults

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// After the prefix "ids:", the tables of a ledger take their ids from counters, and a descending
// sequence gives out numbers. In each life, the judge demands that no rewind takes a counter back.

const (
	idsPrefix = "ids:"
	// sequenceID is that of the sequence. It is below the value of lastIDWrite.
	sequenceID = 997

	counterWentBack findingKind = "a counter goes back"
	counterTooHigh  findingKind = "a counter skips ids without a reason"
)

// allocator is the TiDB of such a life.
type allocator struct {
	*rand.Rand
	// last has the last id that each table or sequence has given out.
	last map[int64]int64
}

func counterKey(kind string, table int64) string {
	return metaKey("DB:1", fmt.Sprint(kind, ":", table))
}

// allocates tells whether a counter gives out the ids of a table.
func (l *life) allocates(table int64) bool {
	return l.age.idSeed != 0 && slices.Contains(l.ledger, table)
}

// createCounters defines the sequence, and reserves the ids of the ledger's first rows.
func (l *life) createCounters() {
	if l.age.idSeed == 0 || !l.hasSchema {
		return
	}
	l.allocator = &allocator{stream(l.age.idSeed, ofIDs), map[int64]int64{}}
	writes := []rowWrite{{tableKey(sequenceID), fmt.Sprintf(`{"id":%d,"name":{"O":"s"},"state":5,`+
		`"sequence":{"sequence_increment":-1}}`, sequenceID)}}
	for _, table := range l.ledger {
		l.allocator.last[table] = ledgerRows
		writes = append(writes, rowWrite{counterKey("TID", table), fmt.Sprint(ledgerRows)})
	}
	l.transact(writes)
}

// allocate takes a number of the sequence, or reserves some ids and inserts a row with the last.
func (l *life) allocate() {
	a := l.allocator
	if a == nil {
		return
	}
	if len(l.ledger) == 0 || oneIn(a.Rand, 3) {
		a.last[sequenceID]--
		l.transact([]rowWrite{{counterKey("SID", sequenceID), fmt.Sprint(a.last[sequenceID])}})
	} else if table := choose(a.Rand, l.ledger); table != l.dropped {
		a.last[table] += 1 + a.Int64N(3)
		l.transact([]rowWrite{{counterKey("TID", table), fmt.Sprint(a.last[table])}})
		l.transact([]rowWrite{{ledgerRow(table, a.last[table]), "new"}})
	}
}

// idCounter is a row of the schema that counts the ids of a table, or the numbers of the sequence.
type idCounter struct {
	row   string
	table int64
}

func counterOf(row string) (c idCounter, ok bool) {
	kind, digits, _ := strings.Cut(describeRow(row).MetaField, ":")
	table, _ := strconv.ParseInt(digits, 10, 64)
	return idCounter{row, table}, row == counterKey(kind, table) && (kind == "TID" || kind == "SID")
}

// reach returns how far a version of the counter has counted.
func (c idCounter) reach(x version) int64 {
	n, _ := strconv.ParseInt(x.value, 10, 64)
	if c.table == sequenceID {
		return -n
	}
	return n
}

// reachIn returns the furthest value of the counter among some rows, and the highest id of a row.
func (c idCounter) reachIn(all rows) (value, id int64) {
	for _, x := range all[c.row] {
		value = max(value, c.reach(x))
	}
	for row := range all {
		if k := describeRow(row); k.TableID == c.table && k.Handle != nil {
			id = max(id, *k.Handle)
		}
	}
	return value, id
}

// isKeptCounter tells whether a served version is one that a rewind has written for a counter. It
// can repeat the value of T, if GC has taken that version.
func (v *verdict) isKeptCounter(row string, want, got version) bool {
	c, ok := counterOf(row)
	isRepeated := got.value == want.value && v.life.isGarbage(row, want)
	return ok && got.commit == v.at && (c.reach(got) > c.reach(want) || isRepeated)
}

// judgeCounters demands that the counter of each table of T is at least at each later value, and at
// each id of a deleted row, that a disk has held. It may be no further than it has ever been.
func (v *verdict) judgeCounters() {
	if v.at == mvcc.MaxTS || !v.life.hasSchema {
		return
	}
	held, written := v.heldAfter(v.at), maps.Clone(v.life.history)
	for p := range v.life.undecided { // TiDB has given out the ids of these rows, too
		written[p.row] = v.life.history[p.row]
	}
	for _, row := range keysOf(v.life.history, v.served) {
		c, ok := counterOf(row)
		if !ok {
			continue
		}
		got := v.served.at(row, mvcc.MaxTS)
		value, id := c.reachIn(written)
		if v.isKeptCounter(row, v.life.history.at(row, v.at), got) &&
			c.reach(got) > max(value, id) && !v.excuses(savedDamage, v.falsified[row]) {
			v.find(counterTooHigh, "%s is %s", describeRow(row), got)
		}
		definition := v.served.at(tableKey(c.table), mvcc.MaxTS)
		if definition.commit == 0 || definition.deleted {
			continue
		}
		value, id = c.reachIn(held)
		if !v.life.allocates(c.table) {
			id = 0 // no counter has given out the ids of these rows
		}
		if c.reach(got) < max(value, id) &&
			!v.excuses(namedCounter, !v.undamaged() && v.namesCounter(c)) {
			v.find(counterWentBack, "%s is %s, and a disk has held the value %d and the id %d",
				describeRow(row), got, value, id)
		}
	}
}

// namesCounter tells whether a repair has said that it cannot check a counter.
func (v *verdict) namesCounter(c idCounter) bool {
	names := []string{fmt.Sprint("shop.t", c.table), fmt.Sprint("table ", c.table)}
	if c.table == sequenceID {
		names[0] = "shop.s"
	}
	return slices.ContainsFunc(v.readStatements(), func(s statement) bool {
		return slices.ContainsFunc(s.Plan.Counters.Unchecked,
			func(x restart.Counter) bool { return slices.Contains(names, x.Table) })
	})
}
