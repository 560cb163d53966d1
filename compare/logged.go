package compare

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// If the replicas of a region differ at a key, they vote, and the majority wins. A ballot has the
// records of that key in each replica (items), and the commit_ts in dispute (ts). The replicas are
// compared at the index of the region (group.index), which is their highest applied index. A
// replica that cannot reach that index lags.
//
// A vote can discard a real version, so this file asks the raft logs, too. The first comparison
// notes such a version as doubted. If confirmFromLogs confirms it, the region is compared again,
// and the replicas that lack the version have no vote on it. There are two cases.
//
// Case 1: the majority lacks the version. It can be wrong, because a snapshot copies the faults of
// its sender. The version is confirmed if a log has the entry that commits it, and no later entry
// deletes the row.
//
// Case 2: the comparison is at a time below the GC safe point, and only a lagging replica still has
// the row. GC may have deleted it on the others. The version is confirmed if none of the entries
// that this replica lacks deletes the row by that time. They may update the row, so a confirmed
// version can be too old.

// doubtedVersion is a version that a replica has, and that the vote would give up.
type doubtedVersion struct {
	ts    mvcc.TS
	write mvcc.Write
	// laggingIndex is the applied index of the lagging replica in case 2, and notFromLag in case 1.
	laggingIndex uint64
	// confirmed: the raft logs show that the version is real.
	confirmed bool
}

const (
	// notFromLag is the doubtedVersion.laggingIndex of case 1.
	notFromLag = 0
	// mostDoubted bounds the versions of one region that are looked up in its logs.
	mostDoubted = 1 << 14
	// entriesAtOnce is how many log entries one answer has.
	entriesAtOnce = 1024
)

// noteDoubted adds the disputed version of a ballot to g.doubted. holder is the position in the
// ballot of a replica that has the version. laggingIndex is that replica's applied index in case 2,
// and notFromLag in case 1. A record that does not decode is not added.
func (g *group) noteDoubted(b *ballot, holder int, laggingIndex uint64) {
	records := b.records[holder]
	w, err := mvcc.ParseWrite(bytes.Clone(records.record(records.find(b.ts))))
	if err != nil || len(g.doubted) >= mostDoubted || g.isConfirmed(b) {
		return
	}
	if g.doubted == nil {
		g.doubted = map[string]*doubtedVersion{}
	}
	g.doubted[string(b.logKey())] = &doubtedVersion{ts: b.ts, write: w, laggingIndex: laggingIndex}
}

// findCollected handles case 2 for the key of a ballot. It looks for a row that a lagging replica
// has, while no replica at the index has a readable Put or Delete. If the logs have confirmed the
// row, it returns a dispute about it. Otherwise it notes the row as doubted, and returns nil.
func (t *tally) findCollected(b *ballot) *dispute {
	// The first n replicas are at the index of the region, and the others lag.
	n := len(t.atIndex)
	if slices.ContainsFunc(b.records[:n],
		func(records *keyRecords) bool { return records.findNewest(mvcc.MaxTS) >= 0 }) {
		return nil
	}
	for i := n; i < len(b.records); i++ {
		records, lagging := b.records[i], b.replicas[i]
		version := records.findVisible(mvcc.MaxTS)
		sameRange := lagging.Region.ID == t.group.id &&
			lagging.Region.Epoch.Version == t.atIndex[0].Region.Epoch.Version
		// Skip a replica without a readable row. Also skip one from before a split or a merge: the
		// entries that it lacks may be in the log of another region.
		if version < 0 || records.commitText(version) == abstains || !sameRange {
			continue
		}
		// The replicas at the index answer that they lack the row, and this one that it has the
		// row. The other lagging replicas abstain.
		b.dispute = &dispute{shownTS: make([]mvcc.TS, len(b.records)),
			answers: make([]string, len(b.records))}
		copy(b.answers, slices.Repeat([]string{none}, n))
		b.ts = records.tsOf(version)
		b.shownTS[i], b.answers[i] = b.ts, present
		if t.group.isConfirmed(b) {
			return b.dispute
		}
		t.group.noteDoubted(b, i, lagging.Index)
	}
	return nil
}

// logKey returns the encoded key as a raft log has it: without the prefix z of the database.
func (b *ballot) logKey() []byte { return b.key[1:] }

// isConfirmed tells whether the logs have the disputed record of a ballot.
func (g *group) isConfirmed(b *ballot) bool {
	v := g.doubted[string(b.logKey())]
	return v != nil && v.confirmed && v.ts == b.ts && !b.aboutLock
}

// confirmFromLogs looks for the doubted versions of a region in the logs of its replicas. It
// returns true if it has confirmed any.
func (c *comparison) confirmFromLogs(ctx context.Context, g *group) (some bool, err error) {
	// Only a log that can be read up to the index of the region counts: a missing entry may have
	// deleted the row.
	var logs []*logScan
	for _, p := range g.replicas {
		// whyApart is set for a replica that is not compared at that index.
		if p.whyApart != "" || p.Last < g.index {
			continue
		}
		for _, log := range g.newScans(p, c.options.until()) {
			err := log.read(ctx, p, g)
			if base.Unreadable(err) {
				continue
			}
			if err != nil {
				return false, err
			}
			if log.last == g.index {
				logs = append(logs, log)
			}
		}
	}
	for _, log := range logs {
		for row, index := range log.surviving {
			// An entry can be wrong in one log, too. So a version is denied if another log covers
			// the same index, and does not show the version.
			denied := slices.ContainsFunc(logs, func(other *logScan) bool {
				return other.doubted[row] != nil && other.first <= index &&
					other.surviving[row] == 0
			})
			// A log may still have a version that an earlier rewind has deleted on purpose.
			if v := g.doubted[row]; !denied && !c.isRewound(v.ts) {
				v.confirmed, some = true, true
			}
		}
	}
	return some, nil
}

// isRewound tells whether an earlier repair has deleted the versions with a timestamp on any store.
func (c *comparison) isRewound(ts mvcc.TS) bool {
	return slices.ContainsFunc(c.cluster.Members, func(m *cluster.Member) bool {
		return slices.ContainsFunc(m.Rewinds,
			func(r scan.Rewind) bool { return r.T < ts && ts <= r.Until })
	})
}

// logScan looks for doubted versions in one raft log.
type logScan struct {
	doubted map[string]*doubtedVersion // by encoded key
	until   mvcc.TS                    // later versions do not count
	// first and last are the entries that were read, without a hole.
	first, last uint64
	// surviving has the index of the entry that writes a doubted version, by encoded key. A later
	// entry that may delete the row takes it out again.
	surviving map[string]uint64
}

// newScans prepares the scans of one replica's log. The versions of case 1 share a scan of all
// entries. Those of case 2 get one scan for each laggingIndex, of the entries after that index.
func (g *group) newScans(p *replica, until mvcc.TS) []*logScan {
	byIndex := map[uint64]*logScan{}
	for row, v := range g.doubted {
		s := byIndex[v.laggingIndex]
		if s == nil {
			after := cmp.Or(v.laggingIndex, p.Truncated)
			s = &logScan{doubted: map[string]*doubtedVersion{}, until: until, first: after + 1,
				last: after, surviving: map[string]uint64{}}
			byIndex[v.laggingIndex] = s
		}
		s.doubted[row] = v
		// In case 2, no entry has to write the version. It counts until an entry deletes it.
		if v.laggingIndex != notFromLag {
			s.surviving[row] = s.first
		}
	}
	return slices.Collect(maps.Values(byIndex))
}

// read reads the log of a replica up to the index of its region, or up to its first hole.
func (s *logScan) read(ctx context.Context, p *replica, g *group) error {
	for from := s.first; from <= g.index && s.last == from-1; from += entriesAtOnce {
		entries, err := p.store.Entries(ctx, cluster.LogRange{Region: g.id, First: from,
			Last: min(g.index, from+entriesAtOnce-1), Truncated: true})
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.Index == s.last+1 {
				s.add(e)
			}
		}
	}
	return nil
}

// add takes the next entry. An entry that does not decode, an ingest and a range deletion may have
// changed any row. So after one of them, no version that was found so far counts.
func (s *logScan) add(e raftstate.Entry) {
	s.last = e.Index
	cmd, err := raftstate.Decode(e)
	if err != nil {
		clear(s.surviving)
		return
	}
	for _, q := range cmd.Requests {
		if q.Op == raftstate.OpIngest || q.Op == raftstate.OpDeleteRange {
			clear(s.surviving)
		} else if q.CF == scan.CFWrite {
			s.addWrite(e.Index, q)
		}
	}
}

// addWrite takes a put or a delete in the write column family.
func (s *logScan) addWrite(index uint64, q raftstate.Request) {
	key, ts, ok := mvcc.SplitLogKey(q.Key)
	v := s.doubted[string(key)]
	if !ok || v == nil || ts < v.ts || ts > s.until {
		return
	}
	w, err := mvcc.ParseWrite(q.Value)
	switch {
	case q.Op != raftstate.OpPut || err != nil:
		// The entry may remove the version.
		delete(s.surviving, string(key))
	case ts > v.ts && w.Type == mvcc.WriteDelete:
		// The entry deletes the row at a later time.
		delete(s.surviving, string(key))
	case ts == v.ts && w.Type == v.write.Type && w.StartTS == v.write.StartTS &&
		bytes.Equal(w.ShortValue, v.write.ShortValue):
		// The entry commits exactly the doubted version.
		s.surviving[string(key)] = index
	}
}
