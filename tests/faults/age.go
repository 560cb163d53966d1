package faults

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A cluster of some years has states that no young one has. None of them is a fault. This file
// adds them to a life, and demands that they are not taken for a loss.

// age is what the years have done to a cluster. The zero value is a young cluster.
type age struct {
	old bool
	// splitSchema: the schema spans three regions, on different stores if there are enough.
	splitSchema bool
	// longDown: a store has been down since the first commits, and no log reaches back so far.
	longDown bool
	// halfDestroyed: GC has deleted the long values of a dropped table, and not yet its versions.
	halfDestroyed bool
	// hasLastID: even a young schema has TiDB's counter of ids, without which no table is garbage.
	hasLastID bool
	// hasLedger: the hot rows are those of ledger.go.
	hasLedger bool
	// hasOldRows: the origin has the rows of oldrows.go.
	hasOldRows bool
	// largeRows: the long values are those of large.go.
	largeRows bool
	// valuesFirst: GC has deleted the long values of old versions, and not yet these versions.
	valuesFirst bool
	// counterSeed, unless 0, makes the first hot row a counter: see counter.go.
	counterSeed uint64
	// idSeed, unless 0, lets TiDB give out ids: see ids.go.
	idSeed uint64
	// hasFences: old versions get a gc_fence; see laterollback.go.
	hasFences bool
	// ddl is what has happened to the table of the first hot row.
	ddl ddlState
	// caps is the value of all caps of the program, so that few rows reach them; 0: their own.
	caps int
}

// shrunkCaps are the values of age.caps.
var shrunkCaps = []int{0, 1, 3}

// drawAge lets one of three clusters be old.
func drawAge(r *rand.Rand) age {
	if !oneIn(r, 3) {
		return age{}
	}
	return age{old: true, splitSchema: oneIn(r, 2), longDown: oneIn(r, 2),
		halfDestroyed: oneIn(r, 3), valuesFirst: oneIn(r, 2), caps: choose(r, shrunkCaps)}
}

func (a age) String() string {
	traits := []string{"old"}
	add := func(has bool, trait string) {
		if has {
			traits = append(traits, trait)
		}
	}
	add(a.splitSchema, "a split schema")
	add(a.longDown, "a store long down")
	add(a.halfDestroyed, "GC stopped in a dropped table")
	add(a.valuesFirst, "GC takes values first")
	add(a.ddl == fillsPartition, "a partition in the middle of a job")
	add(a.ddl == dropsLate, "a table dropped after the safe point")
	add(a.caps != 0, fmt.Sprint("caps of ", a.caps))
	return strings.Join(traits, ", ")
}

// writeLongValues gives each hot row a value that is too long for its write record.
func (l *life) writeLongValues() {
	var writes []rowWrite
	for _, row := range l.hot {
		writes = append(writes, rowWrite{row, strings.Repeat("an old value ", 40)})
	}
	l.transact(writes)
}

// ageStores lets the stores of an old cluster differ as its age says. downAt is an early time.
func (l *life) ageStores(downAt mvcc.TS) {
	down := -1
	if l.age.longDown {
		down = slices.Index(l.ids, choose(l.Rand, l.logOf(l.hot[0]).Peers).StoreID)
	}
	for i := range l.stores {
		s := &l.stores[i]
		switch {
		case i == down:
			*s = storeLife{downAt: downAt, layout: s.layout}
			continue
		case l.age.longDown:
			s.downAt = mvcc.MaxTS
		case s.downAt < l.midlife:
			continue
		}
		s.collectsUpTo = l.safePoint
		s.valuesFirst = l.age.valuesFirst && !oneIn(l.Rand, 3)
		if l.age.halfDestroyed && l.dropped != 0 && !oneIn(l.Rand, 3) {
			s.destroys, s.destroysOnlyValues = true, true
		}
	}
}

// aimAtAge replaces the faults of one old cluster in three by some that chance rarely combines.
func (o *outage) aimAtAge(r *rand.Rand) {
	switch l := o.life; {
	case !l.age.old || !oneIn(r, 3):
	case l.age.longDown:
		o.damageCurrentReplicas(r)
	case l.age.splitSchema && oneIn(r, 2):
		o.leaveRowOnOneStore(r)
	case l.lull == nil:
		o.cutOffIdleRegion(r)
	}
}

// membersOf returns the indexes of the stores that have a region, in a random order.
func (l *life) membersOf(log *regionLog, r *rand.Rand) (members []int) {
	for _, p := range log.Peers {
		members = append(members, slices.Index(l.ids, p.StoreID))
	}
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return members
}

// addBlow adds a fault of a record, by its name.
func (o *outage) addBlow(name string, store int, row string) {
	faults := recordFaults()
	f := faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
	o.blows = append(o.blows, blow{number: len(o.blows) + 1, fault: f, stage: newRecord,
		store: store, aim: aim{o.life.logOf(row).ID, row}, copyTo: -1})
}

// damageCurrentReplicas takes another value from each replica of a region that was not down.
func (o *outage) damageCurrentReplicas(r *rand.Rand) {
	l := o.life
	log := l.logOf(l.hot[0])
	rows := slices.DeleteFunc(slices.Clone(l.hot), func(row string) bool {
		return l.logOf(row) != log
	})
	o.blows = nil
	for n, i := range l.membersOf(log, r) {
		if l.stores[i].downAt == mvcc.MaxTS {
			o.addBlow("value/missing", i, rows[n%len(rows)])
		}
	}
}

// leaveRowOnOneStore takes an old row from all replicas but one, as if a snapshot had copied the
// fault. Its table exists, so the row is no garbage.
func (o *outage) leaveRowOnOneStore(r *rand.Rand) {
	l := o.life
	log := l.logOf(l.hot[0])
	row := choose(r, log.rows)
	o.blows = nil
	for _, i := range l.membersOf(log, r)[1:] {
		o.addBlow("write/missing", i, row)
	}
}

// cutOffIdleRegion ends a life with a site loss under load. The survivor has missed the only recent
// write of an idle region. That is the primary key of a transaction which its other logs commit.
func (o *outage) cutOffIdleRegion(r *rand.Rand) {
	l := o.life
	rows := l.writableRows()
	r.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
	idle := slices.IndexFunc(rows, func(row string) bool {
		table := keyrange.TableOf([]byte(row))
		return table != 0 && !slices.ContainsFunc(rows, func(other string) bool {
			return other != row && keyrange.TableOf([]byte(other)) == table
		})
	})
	if idle < 0 || len(rows) < 3 {
		return
	}
	primary := rows[idle]
	rows = slices.Delete(rows, idle, idle+1)
	for _, log := range l.logs { // their leaders have had the time
		if !log.hasSplit {
			log.compact(l.tick())
		}
	}
	l.now, l.pace = mvcc.FromTime(l.now.Time().Add(time.Hour), false), 50*time.Millisecond
	survivor := l.membersOf(l.logOf(primary), r)[0]
	for i := range l.stores {
		l.stores[i].downAt, l.stores[i].unapplied = mvcc.MaxTS, 0
	}
	l.stores[survivor].cutOff = map[uint64]mvcc.TS{l.logOf(primary).ID: l.now}
	for i := range 60 {
		writes := []rowWrite{{rows[i%2], fmt.Sprint("value ", i)}, {rows[1-i%2], "beside it"}}
		if i == 20 {
			writes[0].row = primary
		}
		l.transact(writes)
	}
	l.logsProve = prewrite{primary, l.history[primary][0].start}
	o.loseSite(l.ids[survivor])
}

// judgeCertainty demands that each loss which a repair calls certain is one.
func (v *verdict) judgeCertainty() {
	rows := keysOf(v.life.history)
	for p := range v.life.undecided {
		rows = append(rows, p.row)
	}
	for _, s := range v.readStatements() {
		losses := s.losses()
		if losses == nil {
			continue
		}
		isTrue := map[claim]bool{}
		for _, row := range rows {
			r := losses.At([]byte(row))
			if r != nil && r.Fate == plan.FateLost && v.lacksVersion(row, r.MissingWrites) {
				isTrue[claimOf(*r)] = true
			}
		}
		for _, r := range losses.Ranges {
			if r.Fate == plan.FateLost && !isTrue[claimOf(r)] && !v.excusesClaim(r) {
				v.find(falseLoss, "%s (%s): %s", r.Name, r.Keys, r.Cause)
			}
		}
	}
}

// claim is equal for the ranges of a loss statement that state one loss together. For example, a
// damaged SST has a range in each region, and only some of these need to lack a row.
type claim struct {
	table        string
	cause        replicastate.LossCause
	since, until mvcc.TS
}

func claimOf(r plan.LossRange) claim { return claim{r.Name, r.Cause, r.Since, r.Until} }

// excusesClaim tells whether a loss may be called certain although no row of the history is lost.
func (v *verdict) excusesClaim(r plan.LossRange) bool {
	if r.Cause == replicastate.LossPartialTxn {
		return v.excuses(partialFixture, r.Since < v.life.end) ||
			v.excuses(recentGC, v.isUnknownGarbage(r.Since))
	}
	return v.excuses(noReplica, r.Cause == replicastate.LossNoReplica)
}

// mayLookPartial tells whether a transaction just after a time can lack keys in healthy stores.
// Some fixtures have partial transactions, whose missing rows are in no history.
func (v *verdict) mayLookPartial(t mvcc.TS) bool { return t < v.life.end || v.isUnknownGarbage(t) }

// isUnknownGarbage tells whether GC has reached a time, although the program assumes that it has
// not. Without a current PD, it takes GC to be ten minutes behind, as with TiDB; docs/limits.md
// names that limit. The GC of a life can be closer.
func (v *verdict) isUnknownGarbage(t mvcc.TS) bool {
	assumed := before(v.life.newestCommit(), gcLife)
	return (!v.withPD || v.life.oldPD) && assumed < t && t < v.life.safePoint &&
		v.hasCollectedAfter(assumed)
}

// hasCollectedAfter tells whether GC has taken a version that is newer than t from a given store.
func (v *verdict) hasCollectedAfter(t mvcc.TS) bool {
	for n, d := range v.readDisks() {
		store := v.given[n]
		for row, versions := range v.life.history {
			if slices.ContainsFunc(versions, func(x version) bool {
				return t < x.commit && x.commit <= v.life.stores[store].collectsUpTo &&
					v.life.isGarbage(row, x) && !slices.Contains(d.salvageable[row], x)
			}) {
				return true
			}
		}
	}
	return false
}

// lacksVersion tells whether the repaired cluster lacks a version that a reader may ask for, from
// the time that a loss names.
func (v *verdict) lacksVersion(row string, named plan.MissingWrites) bool {
	if v.isUnreachable(row) {
		return false
	}
	isLost := slices.ContainsFunc(v.life.history[row], func(x version) bool {
		t := min(max(x.commit, v.life.safePoint), v.at)
		return named.Since < x.commit && x.commit <= cmp.Or(named.Until, mvcc.MaxTS) &&
			!v.life.history.at(row, t).readsAs(v.served.at(row, t))
	})
	// A repair may commit an undecided write on one replica, and then lose it.
	return isLost || v.excuses(undecidedWrite, v.life.hasUndecided(row))
}
