package compare

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Replicas that differ at a key vote on it, and the vote can discard a real version. So the first
// comparison notes each such version as "doubted", and this file looks for it in the raft logs. If
// they confirm it, the region is compared again, and replicas that lack the version have no vote.
//
// Case 1: the majority lacks the version. It can be wrong, because a snapshot copies the faults of
// its sender. A log must have the entry that commits the version, and no later deletion of the row.
//
// Case 2: the replicas are compared at a time T below the GC safe point. Replica A lags at index
// 90, and has a row. The others, at 100, have none. Either the row was deleted by T, or GC has
// removed it since. If entries 91 to 100 do not delete the row by T, A's version is confirmed.
// They may update the row, so a confirmed version can be too old.
//
// A group g has the replicas of one region, and g.index is their highest applied index. A
// keyVersions has their records of one key.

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

// confirmFromLogs looks for the contested rows and the doubted versions of a region in the logs of
// its replicas. It returns true if it has found any.
func (c *comparison) confirmFromLogs(ctx context.Context, g *group) (some bool, err error) {
	if some, err = c.readContested(ctx, g); err != nil {
		return false, err
	}
	logs, err := c.scanLogs(ctx, g)
	if err != nil {
		return false, err
	}
	for _, log := range logs {
		// A log supports a version from some index on: from the entry that commits it (case 1), or
		// from the first entry that the lagging replica lacks (case 2).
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
			last, err := p.readLog(ctx, log.first, g.index, log.add)
			if errs.Unreadable(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			if last == g.index {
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
		hasSearched := log.doubted[row] != nil && log.first <= index
		supports := log.supportedFrom[row] != 0
		return hasSearched && !supports
	})
}

// isRewound tells whether an earlier repair has deleted the versions with a timestamp on any store.
func (c *comparison) isRewound(ts mvcc.TS) bool {
	return c.hasRewind(func(r scan.Rewind) bool { return r.T < ts && ts <= r.Until })
}

// hasRewind tells whether any store has had a rewind that matches.
func (c *comparison) hasRewind(matches func(scan.Rewind) bool) bool {
	return slices.ContainsFunc(c.cluster.Members,
		func(m *cluster.Member) bool { return slices.ContainsFunc(m.Rewinds, matches) })
}

// noteDoubted adds the disputed version of b to g.doubted. holder is the position in b
// of a replica that has the version. laggingIndex is that replica's applied index in case 2,
// and notFromLag in case 1. A record that does not decode is not added.
func (g *group) noteDoubted(b *keyVersions, holder int, laggingIndex uint64) {
	records := b.records[holder]
	w, err := mvcc.ParseWrite(bytes.Clone(records.record(records.find(b.ts))))
	if err != nil || len(g.doubted) >= limits.Of(mostDoubted) || g.isConfirmed(b) {
		return
	}
	if g.doubted == nil {
		g.doubted = map[string]*doubtedVersion{}
	}
	g.doubted[string(b.logKey())] = &doubtedVersion{ts: b.ts, write: w, laggingIndex: laggingIndex}
}

// findCollected handles case 2: only a lagging replica has the row of b. If the logs have
// confirmed the row, it returns a dispute, which is a question for the vote. Otherwise it notes the
// row as doubted, and returns nil.
func (t *regionDiff) findCollected(b *keyVersions) *dispute {
	firstLagging := len(t.atIndex)
	hasPutOrDelete := func(k *keyRecords) bool { return k.findReadableChange(mvcc.MaxTS) >= 0 }
	if slices.ContainsFunc(b.records[:firstLagging], hasPutOrDelete) {
		return nil
	}
	for i := firstLagging; i < len(b.records); i++ {
		records, lagging := b.records[i], b.replicas[i]
		version := records.findVisible(mvcc.MaxTS)
		hasReadableRow := version >= 0 && records.isReadableChange(version)
		if !hasReadableRow || !t.hasCurrentRange(lagging) {
			continue
		}
		t.openDispute(b, i, records.tsOf(version))
		if t.group.isConfirmed(b) {
			return b.dispute
		}
		t.group.noteDoubted(b, i, lagging.Index)
	}
	return nil
}

// hasCurrentRange is false for a replica from before a split or a merge. The entries that it lacks
// may be in the log of another region.
func (t *regionDiff) hasCurrentRange(p *replica) bool {
	return p.Region.ID == t.group.id && p.Region.Epoch.Version == t.atIndex[0].Region.Epoch.Version
}

// openDispute makes the version at ts the disputed one of b. The lagging replica holder has
// it, the replicas at the region's index lack it, and all others abstain.
func (t *regionDiff) openDispute(b *keyVersions, holder int, ts mvcc.TS) {
	d := newDispute(len(b.records))
	for i := range t.atIndex {
		d.answers[i] = none
	}
	d.shownTS[holder], d.answers[holder] = ts, present
	b.dispute, b.ts = d, ts
}

// logKey returns the encoded key as a raft log has it: without the prefix z of the database.
func (b *keyVersions) logKey() []byte { return b.key[1:] }

// isConfirmed tells whether the logs have the disputed record of b.
func (g *group) isConfirmed(b *keyVersions) bool {
	v := g.doubted[string(b.logKey())]
	return v != nil && v.confirmed && v.ts == b.ts && !b.dispute.aboutLock
}
