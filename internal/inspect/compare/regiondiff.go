package compare

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Replicas of a region that have applied the same log index must have the same region record and
// the same rows. Where they differ, they vote. For example, stores 1 and 2 have a version of a key,
// and store 3 lacks it. Store 3 loses the vote, and is "blamed": the result lists it as odd.
// The region is compared at its highest applied index. A replica that is not at that index is
// "apart". Either it lags, and only the rows that it has are compared. Or it is excluded, like a
// witness, and is not compared at all. The index is "unfounded" if one replica claims it, but
// neither the raft logs nor the rows bear that out. The caller then compares again without it.
//
// A keyVersions has the records of all replicas for one key. A dispute is one record in it on which
// the replicas disagree.

// regionDiff collects the differences between the replicas of one region, and the replicas that are
// to blame for them. newRegionDiff begins it, compareRegionRecords and addDifferingKey hold the
// votes, and end writes the verdict.
type regionDiff struct {
	c     *comparison
	group *group
	// atIndex are the replicas at the log index of the comparison. lagging are at earlier indexes,
	// so only the rows that they have are compared. newRegionDiff sets both; treatAsLagging and
	// compareSums change them.
	atIndex []*replica
	lagging []*replica
	out     *Region
	// odd has the replicas that contradict the majority. blame adds them.
	odd map[*replica]*Odd
	// examples are the first keys that differ, at most Options.Rows.
	examples []listedKey
	// hasNewerRecord is set by compareKey if a replica at the index has a record that no lagging
	// one has. That is evidence that it has really applied more entries.
	hasNewerRecord bool
}

func (t *regionDiff) all() []*replica { return slices.Concat(t.atIndex, t.lagging) }

// newRegionDiff resets the result of a region, and sorts its replicas by whether they have reached
// its index.
func (c *comparison) newRegionDiff(g *group, out *Region) *regionDiff {
	// Keep the id of the store whose index an earlier comparison has found unfounded; 0: none.
	unfoundedStore := c.unfoundedResults[g.id].Unfounded
	*out = Region{RegionID: g.id, Index: g.index, Verdict: Equal, StoreIDs: []uint64{},
		Unfounded: unfoundedStore}
	region := g.replicas[0].Region
	out.span = keyrange.Span{Start: region.StartKey, End: region.EndKey}
	t := &regionDiff{c: c, group: g, out: out, odd: map[*replica]*Odd{}}
	for _, p := range g.replicas {
		t.addReplica(p)
	}
	for _, p := range g.parents {
		t.addParent(p)
	}
	if len(g.parents) > 0 && len(t.atIndex) < 2 {
		out.Verdict = Unclear // no two replicas can be compared completely
	}
	// Rivals reports that the replicas have different raft logs. Diverging peers or terms show that
	// now. After the votes, setVerdict also considers diverging committed entries.
	out.Rivals = g.peersDiverge || slices.ContainsFunc(t.atIndex, func(p *replica) bool {
		return p.Term != t.atIndex[0].Term
	})
	return t
}

// addReplica lists a replica as at the index, or else as apart. A replica that is apart takes part
// as a lagging one, unless it is excluded from the comparison.
func (t *regionDiff) addReplica(p *replica) {
	out, store := t.out, p.store.StoreID
	if p.Parent != 0 { // a split has created the replica, but only in memory
		out.noteUnsplit(store, p.Parent)
	}
	if p.whyApart == "" {
		t.atIndex, out.StoreIDs = append(t.atIndex, p), append(out.StoreIDs, store)
		return
	}
	out.Verdict = Unclear
	out.Apart = append(out.Apart, Apart{StoreID: store, Index: p.appliedIndex(),
		Reason:   p.whyApart,
		NoData:   p.excluded, // its rows are not compared
		Replaced: p.replaced, // TiKV will delete it, or send it a snapshot
	})
	if !p.excluded {
		t.lagging = append(t.lagging, p)
	}
}

// addParent lets a replica of another region take part as a lagging one. It still has the rows,
// because it has not applied the split that creates this region.
func (t *regionDiff) addParent(p *replica) {
	t.lagging = append(t.lagging, p)
	t.out.noteUnsplit(p.store.StoreID, cmp.Or(p.Parent, p.Region.ID))
	t.out.Apart = append(t.out.Apart, Apart{StoreID: p.store.StoreID, Index: p.appliedIndex(),
		Replaced: p.replaced,
		Reason:   fmt.Sprintf("it has these rows in region %d, before a split", p.Region.ID)})
}

func (r *Region) noteUnsplit(store, parent uint64) {
	if r.Unsplit == nil {
		r.Unsplit = map[uint64]uint64{}
	}
	r.Unsplit[store] = parent
}

// addDifferingKey counts a key that differs, and puts all its disputes to the vote. It keeps the
// first dispute as an example for the operator. A key of a dropped table only counts in
// Region.Dropped, unless findContradiction finds a dispute.
func (t *regionDiff) addDifferingKey(mode scan.RawMode, b *keyVersions, first *dispute,
	disputes iter.Seq[*dispute]) {
	if t.isDropped(mode, b) {
		if first = t.findContradiction(mode, b); first == nil {
			t.out.Dropped++
			return
		}
		disputes = b.disputes()
	}
	t.notePossibleGC(mode, b)
	t.out.Keys++
	t.voteOnKey(b, disputes)
	if len(t.examples) < t.c.options.Rows {
		t.examples = append(t.examples, listedKey{bytes.Clone(userKey(mode, b.key)), first})
	}
}

// notePossibleGC is for a comparison at a past time. It tells the vote whether GC may have deleted
// the version of that time on only some replicas. Either a later commit (k.later) has made the
// version garbage, or the table was dropped since (mayBeDestroyed).
func (t *regionDiff) notePossibleGC(mode scan.RawMode, b *keyVersions) {
	overwritten := slices.ContainsFunc(b.records,
		func(k *keyRecords) bool { return k.later != 0 && k.later <= t.c.gcHorizon() })
	b.mayBeDestroyed = t.c.isReadBelowGC() && t.c.isDroppedIn(t.c.schema, mode, b.key)
	b.mayBeCollected = b.mayBeCollected || overwritten || b.mayBeDestroyed
}

// userKey returns the key that a client knows.
func userKey(mode scan.RawMode, dbKey []byte) []byte {
	if mode.Versioned() {
		if user, err := mvcc.UserKey(dbKey); err == nil {
			return user
		}
	}
	return dbKey[1:]
}

// end completes the result of the region.
func (t *regionDiff) end() {
	for _, p := range slices.SortedFunc(maps.Keys(t.odd), func(a, b *replica) int {
		return cmp.Compare(a.store.StoreID, b.store.StoreID)
	}) {
		t.out.Odd = append(t.out.Odd, *t.odd[p])
	}
	if t.out.Unfounded == 0 && t.hasUnfoundedIndex() {
		t.out.Unfounded = t.atIndex[0].store.StoreID
	}
	t.setVerdict()
}

func (t *regionDiff) setVerdict() {
	// Different raft logs are reported only if keys or region records differ, too.
	if t.out.Keys == 0 && t.out.Record == "" && len(t.odd) == 0 {
		t.out.Rivals = false
		return
	}
	t.out.Verdict = Differs
	if t.lacksReplicaToKeep() {
		t.out.NoMajority = true
	}
	// A lagging replica has committed another entry than the others. Report that if it can be the
	// cause of the differences.
	if t.group.commitsDiverge && !t.isSettledAtIndex() {
		t.out.Rivals = true
	}
}

// lacksReplicaToKeep tells whether each replica at the index has a wrong record. A majority for
// each key is then not enough, because the repair needs one replica to keep. Missing records are no
// obstacle: the other replicas can supply them.
func (t *regionDiff) lacksReplicaToKeep() bool {
	isUnexplained := func(o Odd) bool { return !o.Damaged }
	if !slices.ContainsFunc(t.out.Odd, isUnexplained) {
		return false // known damage or GC explains all differences
	}
	canBeKept := func(p *replica) bool { return t.odd[p] == nil || !t.odd[p].Wrong }
	return !slices.ContainsFunc(t.atIndex, canBeKept)
}

// isSettledAtIndex tells whether the differences have nothing to do with the lagging replicas. That
// is so if there is a majority, and it blames some of the replicas at the index, but not all, and
// no lagging one. A different log of a lagging replica then does not explain the differences.
func (t *regionDiff) isSettledAtIndex() bool {
	odd := 0
	for _, p := range t.atIndex {
		if t.odd[p] != nil {
			odd++
		}
	}
	return !t.out.NoMajority && 0 < odd && odd == len(t.odd) && odd < len(t.atIndex)
}

// hasUnfoundedIndex tells whether the highest applied index of the region seems false. For example,
// one replica claims the index 900, all logs end at 500, and all replicas have the same rows. All
// of this must hold:
//   - Only one replica is at the index, and no raft log reaches that index.
//   - The rows were read, and that replica has no newer record than the lagging ones.
//   - No store lags behind a split that has created the region (parents).
//   - A lagging replica has at least the same epoch, so the entries have not changed the region.
func (t *regionDiff) hasUnfoundedIndex() bool {
	if t.out.Unread || len(t.group.parents) > 0 || t.hasNewerRecord || len(t.atIndex) != 1 {
		return false
	}
	p := t.atIndex[0]
	// logged tells whether the log of o reaches the applied index of p. LastTerm is 0 if a log
	// lacks the last entry that its raft state names. Another replica with such a log does not
	// count.
	logged := func(o *replica) bool { return o.Last >= p.Index && (o == p || o.LastTerm != 0) }
	return !slices.ContainsFunc(t.all(), logged) &&
		slices.ContainsFunc(t.lagging, func(o *replica) bool {
			return o.Region.Epoch.Version >= p.Region.Epoch.Version &&
				o.Region.Epoch.ConfVer >= p.Region.Epoch.ConfVer
		})
}
