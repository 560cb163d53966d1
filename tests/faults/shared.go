package faults

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Some faults hit a majority of the replicas in the same way, so that their count favors the
// damage. This file has the outages of the variant shared, and the judge's demands on a vote.

// shareFault replaces the faults of an outage by one such fault. Every third outage keeps its first
// fault, too.
func (o *outage) shareFault(r *rand.Rand) {
	l := o.life
	log := l.logOf(l.hot[0])
	members := l.membersOf(log, r)
	o.blows = o.blows[:min(len(o.blows), replicastate.Btoi(oneIn(r, 3)))]
	if oneIn(r, 2) {
		// The raft logs mostly have the entry of a hot row, and often none of an old one.
		row := choose(r, choose(r, [][]string{l.hot[:1], log.rows}))
		o.addBlow(choose(r, []string{"write/wrong", "value/wrong"}), members[0], row)
		o.blows[len(o.blows)-1].copyTo = members[len(members)-1]
		return
	}
	lost := lostWithManifest(choose(r, dataFamilies), choose(r, []string{"emptied", "missing"}))
	seed := r.Uint64()
	for _, store := range members[:1+r.IntN(len(members))] {
		o.blows = append(o.blows, blow{number: len(o.blows) + 1, fault: lost, stage: file,
			store: store, copyTo: -1, seed: seed})
	}
}

// lostWithManifest returns a fault that hurts an SST, and empties the files that name it: the
// MANIFEST, and RocksDB's info log. A power failure soon after a copy does that.
func lostWithManifest(cf, hurt string) fault {
	return fault{name: "sst-" + cf + "/" + hurt + "-with-manifest", do: func(v victim) bool {
		var files []string
		v.look(func(s *scan.Store) { files = ssts(cf)(v, s) })
		if len(files) == 0 {
			return false
		}
		lost := pick(v, files)
		v.t.Log(lost)
		anyFile[hurt](v, lost)
		for _, file := range slices.Concat(named("db/MANIFEST-*")(v, nil),
			named("rocksdb.info")(v, nil)) {
			anyFile["emptied"](v, file)
		}
		return true
	}}
}

// followsMajority tells whether the repairs may serve another record in the place of a version that
// a disk has. Most disks must have that record, the raft logs must not refute it, and a repair must
// name the row as unconfirmed.
func (v *verdict) followsMajority(row string, want, got version) bool {
	isUnconfirmed := func(r *plan.LossRange) bool { return r.Cause == replicastate.LossUnconfirmed }
	return got.commit == want.commit && v.countVotes(row, got) > len(v.holders(row, want)) &&
		!v.logsProve(row, want) &&
		slices.ContainsFunc(v.namedRanges(row, want, true), isUnconfirmed)
}

// logsProve tells whether the intact raft logs show that a version is the right one. They must
// outnumber the logs with a false entry. An entry that is in one log, and that no store has applied
// from it, may be false itself.
func (v *verdict) logsProve(row string, x version) bool {
	var logs, applied, falseLogs int
	for _, i := range v.given {
		has := func(test func(blow) bool) bool {
			return slices.ContainsFunc(v.landed,
				func(b blow) bool { return b.store == i && test(b) })
		}
		switch {
		case has(func(b blow) bool { return strings.Contains(b.name, "-entry/") }):
			falseLogs++
		case !has(func(b blow) bool { return !b.changesRow() }):
			isLogged, isApplied := store{v.t, v.readable, v.life.dirs[i]}.findInLog(row, x)
			logs, applied = logs+replicastate.Btoi(isLogged), applied+replicastate.Btoi(isApplied)
		}
	}
	return logs > falseLogs && (logs > 1 || applied > 0)
}

// findInLog looks for a version with its value in the raft log of a row's region.
func (s store) findInLog(row string, x version) (isLogged, isApplied bool) {
	all, applied := map[slot]string{}, map[slot]string{}
	s.look(func(o *scan.Store) {
		r, found := o.RegionFinder().Find([]byte("z" + row))
		if !found {
			return
		}
		for _, e := range s.entries(o, r.ID) {
			if e.Index <= r.Apply.TruncatedState.Index {
				continue
			}
			addPuts(all, e)
			if e.Index <= r.Apply.AppliedIndex {
				addPuts(applied, e)
			}
		}
	})
	return slices.Contains(rowsOf(all)[row], x), slices.Contains(rowsOf(applied)[row], x)
}
