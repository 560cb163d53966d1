package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// outage is all that a seed decides.
type outage struct {
	seed    uint64
	life    *life
	blows   []blow
	repair  firstRepair
	variant Variant
	pastes  bool // the operator is that of paste.go
	// withTiup: that operator has the cluster of hosts.go. pdURL is then the address of its PD.
	withTiup bool
	pdURL    string
}

// blow is one fault of an outage.
type blow struct {
	number int // among the faults of the seed, from 1
	fault
	stage stage
	store int // index in origin.dirs
	aim   aim
	// copyTo is the store to which a snapshot has copied the faulty record; -1: none.
	copyTo int
	seed   uint64 // of its file, offset or record
}

// stage orders the faults: a fault of a record needs a store that opens.
type stage int

const (
	oldRecord stage = iota // at midlife, so that a flush or later writes may follow
	newRecord
	file
	volume
)

// faultGroup is a set of faults that a seed switches on or off together.
type faultGroup struct {
	stage  stage
	faults []fault
}

// faultGroups has all faults. Each group is as likely as any other, however many faults it has.
var faultGroups = func() []faultGroup {
	records, files := sortedByName(recordFaults()), sortedByName(fileFaults())
	of := func(s stage, from []fault, prefixes ...string) faultGroup {
		return faultGroup{s, slices.DeleteFunc(slices.Clone(from), func(f fault) bool {
			return !slices.ContainsFunc(prefixes,
				func(p string) bool { return strings.HasPrefix(f.name, p) })
		})}
	}
	return []faultGroup{
		of(oldRecord, records, "write/missing", "write/wrong"),
		of(oldRecord, records, "write/", "value/"),
		of(newRecord, records, "write/", "value/", "lock/"),
		of(newRecord, records, "region-state/", "apply-state/", "raft-state/", "applied-entry/",
			"unapplied-entry/", "identity/"),
		of(file, files, "sst-"),
		of(file, files, "older-wal/", "newest-wal/"),
		of(file, files, "older-raftlog/", "newest-raftlog/", "rewrite-queue/", "raftdb-"),
		of(file, files, "CURRENT/", "MANIFEST/", "OPTIONS/", "config/", "titan-", "blob/",
			"ingest/"),
		{volume, []fault{{name: lostStore, do: removeAll("")}}},
		{volume, []fault{
			{name: emptyVolume, do: emptyStore},
			{name: "volume/db", do: removeAll("/db")},
			{name: "volume/raft", do: removeAll("/raft", "/raft-engine")}}},
	}
}()

// The operator knows of a lost store, and does not know of an empty volume.
const (
	lostStore   = "store/lost"
	emptyVolume = "volume/empty"
)

// removeAll returns a fault that deletes directories of a store.
func removeAll(dirs ...string) func(victim) bool {
	return func(v victim) bool {
		for _, dir := range dirs {
			must(v.t, v.mem.RemoveAll(v.dir+dir))
		}
		return true
	}
}

func emptyStore(v victim) bool {
	must(v.t, v.mem.RemoveAll(v.dir))
	must(v.t, v.mem.MkdirAll(v.dir, 0o755))
	return true
}

// firstRepair is what the operator types first.
type firstRepair struct {
	way way
	// toTS is T; 0: none. With consistent, the program chooses it.
	toTS       mvcc.TS
	consistent bool
	// The operator gives the directory of PD, or states the safe point, or neither.
	withPD, statesSafePoint bool
	quick                   bool
	// cutAt is the write at which the program is killed; 0: none. With undoes, the operator then
	// takes the repair back, and begins again.
	cutAt  int
	undoes bool
	// prefersWinner: if a refusal names both --winner and --force, the operator tries the former.
	prefersWinner bool
}

// way is how the operator repairs.
type way string

const (
	byRecover way = "recover"
	byReset   way = "reset"
	byFiles   way = "files"
)

// readsAll tells whether a repair looks at all rows of all stores.
func (r firstRepair) readsAll() bool { return r.way == byRecover && !r.quick }

func (r firstRepair) rewinds() bool { return r.toTS != 0 || r.consistent }

// The parts of an outage have random numbers of their own, so that a change of one leaves the
// others as they were.
const (
	ofLife = iota + 1
	ofBlows
	ofRepair
	ofHosts
	ofLull
	ofAge
	ofAgedBlows
	ofLinks
	ofReturns
	ofDDL
	ofDDLBlows
	ofPartialOutage
	ofReads
	ofPower
	ofSteps
	ofShared
	ofAftermath
	ofCounter
	ofOldRows
	ofIDs
	ofMoves
	ofLeftovers
)

// stream returns the random numbers for one part of the outage of a seed.
func stream(seed, part uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, part)) }

// drawOutage makes the outage of a seed, from one of some fixtures.
func drawOutage(t testing.TB, seed uint64, a age, fixtures []string) *outage {
	r := stream(seed, ofLife)
	from := originKey{choose(r, fixtures), a.splitSchema, a.hasOldRows}
	if a.splitSchema && oneIn(r, 2) {
		from.fixture = wideFixture
	}
	l := drawLife(t, originOf(t, from), a, r)
	return &outage{seed: seed, life: l, blows: drawBlows(l, stream(seed, ofBlows)),
		repair: drawRepair(l, stream(seed, ofRepair))}
}

// drawBlows draws up to four faults from a few groups. Most of them aim at one row and its region.
func drawBlows(l *life, r *rand.Rand) (blows []blow) {
	var groups []faultGroup
	for range 1 + r.IntN(4) {
		groups = append(groups, choose(r, faultGroups))
	}
	row := choose(r, l.hot)
	if l.age.counterSeed != 0 {
		row = l.hot[0]
	}
	log := l.logOf(row)
	members := l.membersOf(log, r)

	for i := range choose(r, []int{0, 1, 1, 2, 2, 2, 3, 3, 3, 4, 4}) {
		g := choose(r, groups)
		b := blow{number: i + 1, fault: choose(r, g.faults), stage: g.stage, copyTo: -1,
			store: members[i%len(members)], aim: aim{log.ID, row}, seed: r.Uint64()}
		if oneIn(r, 4) {
			b.store = r.IntN(len(l.dirs))
		}
		if oneIn(r, 5) {
			b.aim = aim{}
		}
		other := choose(r, members)
		if b.changesRow() && other != b.store && oneIn(r, 2) {
			b.copyTo = other
		}
		blows = append(blows, b)
	}
	return blows
}

// changesRow tells whether a fault changes a record of a row under a good checksum.
func (b blow) changesRow() bool {
	kind, _, _ := strings.Cut(b.name, "/")
	return kind == "write" || kind == "value" || kind == "lock"
}

func drawRepair(l *life, r *rand.Rand) firstRepair {
	first := firstRepair{way: choose(r, []way{byRecover, byRecover, byRecover, byReset, byFiles}),
		withPD: l.hasPD && !oneIn(r, 4), quick: oneIn(r, 6), prefersWinner: oneIn(r, 2)}
	first.statesSafePoint = !first.withPD && oneIn(r, 2)
	switch n := r.IntN(8); {
	case n == 0:
		first.consistent = true
	case n < 4 || first.way == byReset:
		first.toTS = choose(r, l.commits)
	}
	if oneIn(r, 5) {
		first.cutAt, first.undoes = 1+r.IntN(1<<(4+r.IntN(6))), oneIn(r, 2)
	}
	return first
}

// without returns the outage without some of its faults, by their numbers.
func (o outage) without(numbers []int) *outage {
	o.blows = slices.DeleteFunc(slices.Clone(o.blows),
		func(b blow) bool { return slices.Contains(numbers, b.number) })
	return &o
}

func (b blow) describe(dirs []string) string {
	s := fmt.Sprintf("fault %d: %s on %s", b.number, b.name, dirs[b.store])
	if b.stage == oldRecord {
		s += ", at midlife"
	}
	if b.copyTo >= 0 {
		s += ", copied to " + dirs[b.copyTo]
	}
	return s
}
