package agent

import (
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// counterRecords returns the write records of the plan's KeptCounters of which this store has a
// replica afterwards; nil if there are none. They do not go into the store's view, because the
// deleted-rows file needs the true values at T.
func (sc *storeChange) counterRecords() (records rocks.Spools) {
	if len(sc.plan.KeptCounters) == 0 {
		return nil
	}
	own, spool := sc.keysAfterActions(), rocks.NewSpool(sc.Store.FS, rocks.Spill{}, "counters")
	for _, c := range sc.plan.KeptCounters {
		if keyrange.HasKey(own, mvcc.EncodeBytes(nil, c.Key)) {
			w := mvcc.Write{Type: mvcc.WritePut, StartTS: c.StartTS, HasShortValue: true,
				ShortValue: strconv.AppendInt(nil, c.Value, 10)}
			spool.Add(ikey.Key{User: mvcc.DataKey(c.Key, sc.plan.ToTS), Kind: ikey.KindPut},
				w.Append(nil))
			records = rocks.Spools{spool}
		}
	}
	return records
}

// keysAfterActions returns the keys whose rows the store has after the repair.
func (sc *storeChange) keysAfterActions() (spans []keyrange.Span) {
	add := func(r raftstate.Region) {
		if own, _ := r.PeerOn(sc.storePlan.StoreID); !own.IsWitness {
			spans = append(spans, keyrange.Span{Start: r.StartKey, End: r.EndKey})
		}
	}
	changed := sc.changedRegions()
	for r := range sc.Store.RegionFinder().Regions() {
		if !changed[r.ID] {
			add(r.State.Region)
		}
	}
	for _, act := range sc.storePlan.Actions {
		if act.New.State != raftstate.Tombstone {
			add(act.New.Region)
		}
	}
	return keyrange.Union(spans)
}
