package compare

import (
	"bytes"
	"context"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file reads the records of contested rows from the raft logs, so that a log can answer a
// dispute in the same words as a replica. contest.go weighs these answers.

// loggedRows has the last record that one raft log writes to each key of the contested rows. Its
// zero value is a log without any.
type loggedRows struct {
	records map[recordKey]loggedRecord
	// currentFrom is the first index whose records no unknown entry may have changed. It is 0 if
	// the log does not reach the index of the region.
	currentFrom uint64
	// appliedOnDisk is the last entry of the log that the store itself has applied.
	appliedOnDisk uint64
}

// recordKey names a record of a row. ts is 0 for a lock, and for a raw pair of API V1.
type recordKey struct {
	cf, row string
	ts      mvcc.TS
}

// loggedRecord is a record in the form of keyRecords: a long value is its hash, and a raw pair is a
// write record. data is nil if the entry at index deletes the record.
type loggedRecord struct {
	data  []byte
	index uint64
}

// readContested looks for the contested rows of a region in the logs of all its replicas. It
// returns true if a log has any.
func (c *comparison) readContested(ctx context.Context, g *group) (some bool, err error) {
	if len(g.contested) == 0 {
		return false, nil
	}
	now := c.options.Rule().Now
	for _, p := range g.replicas {
		owner, until := p, min(p.Index, g.index)
		if parent := p.findParent(); parent != nil {
			owner, until = parent, parent.Index
		}
		rows := loggedRows{records: map[recordKey]loggedRecord{}, currentFrom: 1,
			appliedOnDisk: c.appliedOnDisk[owner.id()]}
		last, err := owner.readLog(ctx, owner.Truncated+1, until,
			func(e raftstate.Entry) { rows.add(e, g.contested, now) })
		if err != nil && !errs.Unreadable(err) {
			return false, err
		}
		if last < g.index || owner != p {
			rows.currentFrom = 0
		}
		p.logged, some = rows, some || len(rows.records) > 0
	}
	return some, nil
}

// findParent returns the replica whose unapplied split has created p; nil if there is none. The
// store has no log of p yet.
func (p *replica) findParent() *replica {
	for i := range p.store.Replicas {
		if r := &p.store.Replicas[i]; p.Parent != 0 && r.Region.ID == p.Parent {
			return &replica{Replica: r, store: p.store}
		}
	}
	return nil
}

// add takes the next entry. contested has the form of each wanted row, by its key in the log.
func (l *loggedRows) add(e raftstate.Entry, contested map[string]scan.RawMode, now uint64) {
	cmd, err := raftstate.Decode(e)
	if err != nil || cmd.Effect().Has(raftstate.ChangesOtherKeys) {
		l.currentFrom = e.Index + 1
		return
	}
	for _, q := range cmd.Requests {
		key, raw, wanted := findRow(q, contested)
		if !wanted {
			continue
		}
		record := loggedRecord{index: e.Index}
		switch {
		case q.Op != raftstate.OpPut:
		case raw != scan.RawNone:
			record.data = recordOfPair(key.ts, q.Value, raw, now).Append(nil)
		case q.CF == scan.CFDefault:
			sum := xxh3.Hash128(q.Value).Bytes()
			record.data = sum[:]
		default:
			record.data = bytes.Clone(q.Value)
		}
		l.records[key] = record
	}
}

// findRow returns the record that a request changes, if it belongs to a contested row.
func findRow(q raftstate.Request, contested map[string]scan.RawMode) (key recordKey,
	raw scan.RawMode, wanted bool) {
	key = recordKey{cf: q.CF, row: string(q.Key)}
	raw, wanted = contested[key.row]
	// Only locks, and the raw pairs of API V1, have no timestamp in their keys.
	if q.CF != scan.CFLock && (!wanted || raw.Versioned()) {
		row, ts, _ := mvcc.SplitLogKey(q.Key)
		key.row, key.ts = string(row), ts
		raw, wanted = contested[key.row]
	}
	changes := q.Op == raftstate.OpPut || q.Op == raftstate.OpDelete
	return key, raw, wanted && changes && (raw == scan.RawNone || q.CF == scan.CFDefault)
}

// answer returns what the log says to the dispute of b, and the index of that entry. The
// answer is abstains if the log does not have the record, or if a later entry may have changed it.
func (l *loggedRows) answer(b *keyVersions) (answer string, index uint64) {
	row := string(b.logKey())
	if b.dispute.aboutLock {
		return l.lockAnswer(row)
	}
	if b.dispute.aspect == aspectValue {
		holder := b.records[b.holder()]
		w, _ := mvcc.PeekWrite(holder.record(holder.find(b.ts)))
		value := l.records[recordKey{scan.CFDefault, row, w.StartTS}]
		return string(value.data), value.index
	}
	key := recordKey{scan.CFWrite, row, b.ts}
	if b.raw != scan.RawNone {
		key.cf = scan.CFDefault
	}
	r := l.records[key]
	// Later entries can replace a raw pair without a timestamp, and the flags of a record.
	mutable := b.ts == 0 || b.dispute.aspect == aspectRecord
	switch {
	case r.data == nil, mutable && !l.isCurrent(r):
		return abstains, 0
	case b.dispute.aspect == aspectRecord:
		return string(r.data), r.index
	}
	k := keyRecords{data: r.data, versions: []version{{b.ts, len(r.data)}}}
	return k.headText(0), r.index
}

func (l *loggedRows) lockAnswer(row string) (answer string, index uint64) {
	r := l.records[recordKey{cf: scan.CFLock, row: row}]
	k := keyRecords{lock: r.data}
	locks, _, _ := mvcc.ParseLocks(r.data)
	for _, lock := range locks {
		if v := l.records[recordKey{scan.CFDefault, row, lock.StartTS}]; v.data != nil {
			k.setValue(value{lock.StartTS, hash(v.data)})
		}
	}
	if !l.isCurrent(r) || r.data != nil && !k.hasEntireLock() {
		return abstains, 0
	}
	return k.lockText(), r.index
}

// isCurrent tells whether the log shows that no entry has changed a record up to the index of the
// region.
func (l *loggedRows) isCurrent(r loggedRecord) bool {
	return l.currentFrom != 0 && r.index >= l.currentFrom
}
