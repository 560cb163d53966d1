package describe

import (
	"encoding/hex"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// WriteView is a write record in printable form. Each timestamp has its RFC 3339 form in the next
// field.
type WriteView struct {
	CommitTS   mvcc.TS `json:"commit_ts"` // of a rollback: its start_ts
	CommitTime string  `json:"commit_time"`
	Type       string  `json:"type"` // put, delete, lock, rollback
	StartTS    mvcc.TS `json:"start_ts"`
	StartTime  string  `json:"start_time"`
	ShortValue *string `json:"short_value,omitempty"` // upper-case hex
	// ValueMissing means that the value should be in the default column family and is not.
	ValueMissing       bool     `json:"value_missing,omitempty"`
	Protected          bool     `json:"protected,omitempty"`
	OverlappedRollback bool     `json:"overlapped_rollback,omitempty"`
	GCFence            *mvcc.TS `json:"gc_fence,omitempty"`
	GCFenceTime        string   `json:"gc_fence_time,omitempty"`
	LastChangeTS       *mvcc.TS `json:"last_change_ts,omitempty"` // 0: there is none
	VersionsToChange   uint64   `json:"versions_to_last_change,omitempty"`
	TxnSource          uint64   `json:"txn_source,omitempty"`
	Unknown            string   `json:"unknown_fields,omitempty"` // upper-case hex
	// Raw and Error are set if the record does not decode.
	Raw   string `json:"raw,omitempty"`
	Error string `json:"error,omitempty"`
}

func viewWrite(commit mvcc.TS, value []byte) (v WriteView) {
	v.fill(commit, value, 0)
	return v
}

// fill replaces v by the view of a record. For brief, see RawScanOptions.Brief.
func (v *WriteView) fill(commit mvcc.TS, value []byte, brief int) {
	*v = WriteView{CommitTS: commit, CommitTime: commit.RFC3339()}
	w, err := mvcc.ParseWrite(value)
	if err != nil {
		v.Error, v.Raw = err.Error(), humanize.Hex(value)
		return
	}
	v.Type, v.StartTS = mvcc.TypeName(w.Type), w.StartTS
	shown := w.ShortValue
	if brief > 0 {
		shown = shown[:min(len(shown), brief)]
	} else {
		v.StartTime = w.StartTS.RFC3339()
	}
	v.Protected, v.OverlappedRollback, v.TxnSource, v.Unknown = w.Protected(), w.OverlappedRollback,
		w.TxnSource, humanize.Hex(w.Tail)
	if w.HasShortValue && !v.Protected {
		v.ShortValue = new(humanize.Hex(shown))
	}
	if w.HasGCFence {
		v.GCFence, v.GCFenceTime = new(w.GCFence), w.GCFence.RFC3339()
	}
	if w.LastChange.Known() {
		v.LastChangeTS, v.VersionsToChange = new(w.LastChange.TS), w.LastChange.Versions
	}
}

// LockView is a lock in printable form.
type LockView struct {
	Type           string        `json:"type"` // put, delete, lock, pessimistic
	Shared         bool          `json:"shared,omitempty"`
	Primary        string        `json:"primary"` // user key, upper-case hex
	PrimaryDecoded *mvcc.KeyInfo `json:"primary_decoded,omitempty"`
	IsPrimary      bool          `json:"is_primary,omitempty"`
	StartTS        mvcc.TS       `json:"start_ts"`
	StartTime      string        `json:"start_time"`
	TTL            uint64        `json:"ttl_ms"`
	ShortValue     *string       `json:"short_value,omitempty"`
	ValueMissing   bool          `json:"value_missing,omitempty"`
	ForUpdateTS    mvcc.TS       `json:"for_update_ts,omitempty"`
	ForUpdateTime  string        `json:"for_update_time,omitempty"`
	MinCommitTS    mvcc.TS       `json:"min_commit_ts,omitempty"`
	MinCommitTime  string        `json:"min_commit_time,omitempty"`
	TxnSize        uint64        `json:"txn_size,omitempty"`
	AsyncCommit    bool          `json:"async_commit,omitempty"`
	Secondaries    []string      `json:"secondaries,omitempty"` // user keys, upper-case hex
	RollbackTS     []mvcc.TS     `json:"rollback_ts,omitempty"`
	LastChangeTS   *mvcc.TS      `json:"last_change_ts,omitempty"`
	TxnSource      uint64        `json:"txn_source,omitempty"`
	WithConflict   bool          `json:"locked_with_conflict,omitempty"`
	Generation     uint64        `json:"generation,omitempty"`
	Unknown        string        `json:"unknown_fields,omitempty"`
	Raw            string        `json:"raw,omitempty"`
	Error          string        `json:"error,omitempty"`
}

// Txn names the transaction of a lock. ok is false if the lock does not decode.
func (l LockView) Txn() (_ mvcc.TxnKey, ok bool) {
	primary, err := hex.DecodeString(l.Primary)
	return mvcc.TxnKey{Primary: string(primary), StartTS: l.StartTS}, err == nil && l.Error == ""
}

// viewLocks returns the locks of a record: one ordinary lock, or the inner locks of a shared lock.
// If the record does not decode, the result is one element with the error.
func viewLocks(user, value []byte) []LockView {
	locks, shared, err := mvcc.ParseLocks(value)
	if err != nil {
		return []LockView{{Error: err.Error(), Raw: humanize.Hex(value)}}
	}
	out := make([]LockView, 0, len(locks))
	for _, l := range locks {
		primary := mvcc.DescribeUserKey(l.Primary)
		v := LockView{
			Type: mvcc.TypeName(l.Type), Shared: shared, Primary: humanize.Hex(l.Primary),
			PrimaryDecoded: &primary, IsPrimary: string(user) == string(l.Primary),
			StartTS: l.StartTS, StartTime: l.StartTS.RFC3339(), TTL: l.TTL,
			ForUpdateTS:   l.ForUpdateTS,
			ForUpdateTime: l.ForUpdateTS.RFC3339(),
			MinCommitTS:   l.MinCommitTS, MinCommitTime: l.MinCommitTS.RFC3339(),
			TxnSize:     l.TxnSize,
			AsyncCommit: l.AsyncCommit,
			RollbackTS:  l.RollbackTS, TxnSource: l.TxnSource, WithConflict: l.LockedWithConflict,
			Generation: l.Generation, Unknown: humanize.Hex(l.Tail),
		}
		if l.HasShortValue {
			v.ShortValue = new(humanize.Hex(l.ShortValue))
		}
		for _, k := range l.Secondaries {
			v.Secondaries = append(v.Secondaries, humanize.Hex(k))
		}
		if l.LastChange.Known() {
			v.LastChangeTS = &l.LastChange.TS
		}
		out = append(out, v)
	}
	return out
}

// ValueView is a row of the default column family in printable form.
type ValueView struct {
	StartTS   *mvcc.TS `json:"start_ts,omitempty"` // absent for raw data without versions
	StartTime string   `json:"start_time,omitempty"`
	Bytes     int      `json:"bytes"`
	Value     string   `json:"value"` // upper-case hex
	InTitan   bool     `json:"in_titan,omitempty"`
	// Owner is the record that the value belongs to: "version <commit_ts>", "lock", or "" for none.
	Owner      string `json:"owner,omitempty"`
	Deleted    bool   `json:"deleted,omitempty"` // raw V2
	ExpireUnix uint64 `json:"expire_unix_seconds,omitempty"`
	Error      string `json:"error,omitempty"`
}
