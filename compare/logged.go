package compare

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// If the replicas of a region differ at a key, they vote, and the majority wins. A ballot has the
// records of that key in each replica, and the commit_ts in dispute (ts). The replicas are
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

// confirmFromLogs looks for the doubted versions of a region in the logs of its replicas. It
// returns true if it has confirmed any.
func (c *comparison) confirmFromLogs(ctx context.Context, g *group) (some bool, err error) {
	logs, err := c.scanLogs(ctx, g)
	if err != nil {
		return false, err
	}
	for _, log := range logs {
		// In both cases, supportedFrom has the doubted versions that this log supports.
		for row, index := range log.supportedFrom {
			// A log may still have a version that an earlier rewind has deleted on purpose.
			if v := g.doubted[row]; !isDenied(logs, row, index) && !c.isRewound(v.ts) {
				v.confirmed, some = true, true
			}
		}
	}
	return some, nil
}

// scanLogs searches the logs of the replicas. It returns only the scans that reach the index of the
// region: a missing entry may have deleted the row.
func (c *comparison) scanLogs(ctx context.Context, g *group) ([]*logScan, error) {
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
				return nil, err
			}
			if log.last == g.index {
				logs = append(logs, log)
			}
		}
	}
	return logs, nil
}

// isDenied tells whether some log covers an index, and does not support the doubted version of a
// row. One log is not trusted against another, because an entry can be wrong, too.
func isDenied(logs []*logScan, row string, index uint64) bool {
	return slices.ContainsFunc(logs, func(log *logScan) bool {
		return log.doubted[row] != nil && log.first <= index && log.supportedFrom[row] == 0
	})
}

// isRewound tells whether an earlier repair has deleted the versions with a timestamp on any store.
func (c *comparison) isRewound(ts mvcc.TS) bool {
	return slices.ContainsFunc(c.cluster.Members, func(m *cluster.Member) bool {
		return slices.ContainsFunc(m.Rewinds,
			func(r scan.Rewind) bool { return r.T < ts && ts <= r.Until })
	})
}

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
		func(records *keyRecords) bool { return records.findReadableChange(mvcc.MaxTS) >= 0 }) {
		return nil
	}
	for i := n; i < len(b.records); i++ {
		records, lagging := b.records[i], b.replicas[i]
		version := records.findVisible(mvcc.MaxTS)
		sameRange := lagging.Region.ID == t.group.id &&
			lagging.Region.Epoch.Version == t.atIndex[0].Region.Epoch.Version
		// Skip a replica without a readable row. Also skip one from before a split or a merge: the
		// entries that it lacks may be in the log of another region.
		if version < 0 || !records.isReadableChange(version) || !sameRange {
			continue
		}
		// The replicas at the index answer that they lack the row, and this one that it has the
		// row. The other lagging replicas abstain.
		d := newDispute(len(b.records))
		copy(d.answers, slices.Repeat([]string{none}, n))
		d.shownTS[i], d.answers[i] = records.tsOf(version), present
		// isConfirmed and noteDoubted take the version from the ballot.
		b.dispute, b.ts = d, d.shownTS[i]
		if t.group.isConfirmed(b) {
			return d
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
	return v != nil && v.confirmed && v.ts == b.ts && !b.dispute.aboutLock
}
