package problem

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// These problems are about single records of a store: versions, locks and values. texts.txt has
// their messages.

// UnreadableValue: a visible record points to a value that cannot be read.
type UnreadableValue struct {
	Store  uint64 `json:"store_id,omitempty"`
	CF     string `json:"cf"`
	Key    string `json:"key"` // database key, upper-case hex
	Reason string `json:"reason"`
}

// Name is part of Problem, as are Severity and Where of this and the following types.
func (*UnreadableValue) Name() string       { return "unreadable-value" }
func (*UnreadableValue) Severity() Severity { return Error }
func (p *UnreadableValue) Where() string {
	return joinPlace(atStore(p.Store), inCF(p.CF), "key "+p.Key)
}

// UnreadableKeys: records with keys from First to Last are in a part of a file that cannot be read.
type UnreadableKeys struct {
	Store  uint64 `json:"store_id,omitempty"`
	Dir    string `json:"dir"`
	Path   string `json:"path"`
	CF     string `json:"cf"`
	First  string `json:"first_key"` // by table and row, or in hex
	Last   string `json:"last_key"`
	Reason string `json:"reason"`
	// Undecodable: Reason is in the terms of the file format. See Record.Brief.
	Undecodable bool `json:"undecodable,omitempty"`
	// InTablet: the store uses partitioned-raft-kv, which mend refuses.
	InTablet bool `json:"in_tablet,omitempty"`
}

func (*UnreadableKeys) Name() string       { return "unreadable-keys" }
func (*UnreadableKeys) Severity() Severity { return Error }
func (p *UnreadableKeys) Where() string    { return joinPlace(p.Path, inCF(p.CF)) }

// LostValue: the newest version of a key, its lock, or a version that readers above the safe point
// still see, has no value.
type LostValue struct {
	Store    uint64  `json:"store_id,omitempty"`
	Key      string  `json:"key"` // user key, upper-case hex
	Lock     bool    `json:"lock,omitempty"`
	CommitTS mvcc.TS `json:"commit_ts,omitempty"`
	StartTS  mvcc.TS `json:"start_ts"`
	// Until is the commit_ts of the version that supersedes it; 0: none does. SafePoint is the one
	// that was given.
	Until     mvcc.TS `json:"superseded_at,omitempty"`
	SafePoint mvcc.TS `json:"safe_point,omitempty"`
}

func (*LostValue) Name() string       { return "lost-value" }
func (*LostValue) Severity() Severity { return Error }
func (p *LostValue) Where() string    { return joinPlace(atStore(p.Store), "key "+p.Key) }

// OrphanRow: a value belongs to no version and to no lock. Unfinished garbage collection leaves
// such rows, but only below the safe point.
type OrphanRow struct {
	Store     uint64  `json:"store_id,omitempty"`
	Key       string  `json:"key"` // user key, upper-case hex
	StartTS   mvcc.TS `json:"start_ts"`
	SafePoint mvcc.TS `json:"safe_point,omitempty"` // 0: not known
}

func (*OrphanRow) Name() string { return "orphan-row" }
func (p *OrphanRow) Severity() Severity {
	if p.SafePoint != 0 && p.StartTS < p.SafePoint {
		return Info
	}
	return Warning
}
func (p *OrphanRow) Where() string { return joinPlace(atStore(p.Store), "key "+p.Key) }

// TimestampOrder: a write record whose two timestamps contradict each other.
type TimestampOrder struct {
	Store    uint64  `json:"store_id,omitempty"`
	Key      string  `json:"key"` // user key, upper-case hex
	Type     string  `json:"type"`
	CommitTS mvcc.TS `json:"commit_ts"`
	StartTS  mvcc.TS `json:"start_ts"`
}

func (*TimestampOrder) Name() string       { return "timestamp-order" }
func (*TimestampOrder) Severity() Severity { return Error }
func (p *TimestampOrder) Where() string    { return joinPlace(atStore(p.Store), "key "+p.Key) }

// WrongRecord returns the user key of a TimestampOrder, also of one from a report.
func WrongRecord(p Problem) (user []byte, ok bool) {
	if p.Name() != (*TimestampOrder)(nil).Name() {
		return nil, false
	}
	facts, ok := Decode[TimestampOrder](Describe([]Problem{p})[0]) // p may be from a report
	user, err := hex.DecodeString(facts.Key)
	return user, ok && err == nil
}

// StaleLock: a key has a lock, and the commit record of the same transaction.
type StaleLock struct {
	Store    uint64  `json:"store_id,omitempty"`
	Key      string  `json:"key"` // user key, upper-case hex
	StartTS  mvcc.TS `json:"start_ts"`
	CommitTS mvcc.TS `json:"commit_ts"`
	// Pessimistic: the lock was not prewritten. TiKV expects such locks, and clients remove them.
	Pessimistic bool `json:"pessimistic,omitempty"`
}

func (*StaleLock) Name() string { return "stale-lock" }
func (p *StaleLock) Severity() Severity {
	if p.Pessimistic {
		return Info
	}
	return Error
}
func (p *StaleLock) Where() string { return joinPlace(atStore(p.Store), "key "+p.Key) }

// StrayKeys: keys that TiKV does not write into this column family.
type StrayKeys struct {
	Dir     string `json:"dir,omitempty"`
	Store   uint64 `json:"store_id,omitempty"`
	CF      string `json:"cf"`
	Records uint64 `json:"records"`
	First   string `json:"first_key"` // database key, upper-case hex
}

func (*StrayKeys) Name() string       { return "stray-keys" }
func (*StrayKeys) Severity() Severity { return Warning }
func (p *StrayKeys) Where() string    { return joinPlace(atStore(p.Store), inCF(p.CF)) }

// Raw tells whether the keys are where a RawKV client writes. 7A is the prefix of all data keys.
func (p *StrayKeys) Raw() bool { return p.CF == "default" && strings.HasPrefix(p.First, "7A") }

// OutsideData: records between the regions of the store.
type OutsideData struct {
	Store   uint64            `json:"store_id,omitempty"`
	Start   string            `json:"start_key"` // database keys, upper-case hex
	End     string            `json:"end_key"`
	Records map[string]uint64 `json:"records"` // visible ones, by column family
}

func (*OutsideData) Name() string       { return "data-outside-regions" }
func (*OutsideData) Severity() Severity { return Warning }
func (p *OutsideData) Where() string {
	return joinPlace(atStore(p.Store), fmt.Sprintf("keys %s to %s", p.Start, p.End))
}

// Counts has the numbers of the records, by column family.
func (p *OutsideData) Counts() string {
	var n []string
	for _, cf := range []string{"write", "lock", "default"} {
		if p.Records[cf] > 0 {
			n = append(n, humanize.Plural(p.Records[cf], "record", "records")+" in "+cf)
		}
	}
	return strings.Join(n, ", ")
}
