package raftstate

import "github.com/tikv-repair/tikv-repair/mvcc"

// Facts sums up what log entries do, in any order. The zero value is that of no entries.
type Facts struct {
	MaxID uint64 // of regions, peers and stores
	// MaxTS is the largest timestamp that the entries prove to be given out by PD.
	MaxTS mvcc.TS
	// MaxEpoch has the largest conf_ver and the largest version of any header. They may come from
	// different entries.
	MaxEpoch Epoch
	Writes   WriteSum
}

// Add adds the facts of one command.
func (f *Facts) Add(c *Command) {
	f.MaxEpoch.ConfVer = max(f.MaxEpoch.ConfVer, c.Header.Epoch.ConfVer)
	f.MaxEpoch.Version = max(f.MaxEpoch.Version, c.Header.Epoch.Version)
	for i := range c.Requests {
		f.addRequest(&c.Requests[i])
	}
	for _, n := range c.NodeChanges {
		f.MaxID = max(f.MaxID, n.NodeID)
	}
	a := c.Admin
	if a == nil {
		return
	}
	for _, x := range a.Splits {
		f.MaxID = max(f.MaxID, x.NewRegionID)
		for _, p := range x.NewPeerIDs {
			f.MaxID = max(f.MaxID, p)
		}
	}
	for _, x := range a.Changes {
		f.MaxID = max(f.MaxID, x.Peer.ID, x.Peer.StoreID)
	}
	for _, r := range []*Region{a.Target, a.Source} {
		if r != nil {
			f.MaxID = max(f.MaxID, r.MaxID())
		}
	}
	f.raiseMaxTS(mvcc.TS(a.FlashbackStartTS))
}

// raiseMaxTS raises MaxTS to the timestamps, except for the one that stands for "no timestamp".
func (f *Facts) raiseMaxTS(all ...mvcc.TS) {
	for _, ts := range all {
		if ts != mvcc.MaxTS {
			f.MaxTS = max(f.MaxTS, ts)
		}
	}
}

// MaxID returns the largest id in the descriptor: of the region, its peers or their stores.
func (r Region) MaxID() uint64 {
	id := r.ID
	for _, p := range r.Peers {
		id = max(id, p.ID, p.StoreID)
	}
	return id
}

// addRequest counts one request, and adds its timestamps. Unstamped counts the records whose
// timestamp cannot be read.
func (f *Facts) addRequest(q *Request) {
	w := &f.Writes
	switch q.Op {
	case OpIngest:
		w.Ingests++
		return
	case OpDeleteRange:
		w.DeleteRanges++
		return
	case OpPut, OpDelete:
		w.Records++
	default:
		return
	}
	if q.CF == "lock" {
		if q.Op == OpPut {
			locks, _, err := mvcc.ParseLocks(q.Value)
			if err != nil {
				w.Unstamped++
			}
			f.AddLocks(locks)
		}
		return
	}
	// A key ends with the commit_ts in the write column family, and with the start_ts in default.
	key, ts, ok := mvcc.SplitLogKey(q.Key)
	switch {
	case q.CF != "write" && q.CF != "default":
	case !ok:
		w.Unstamped++
	case q.CF == "write":
		f.raiseMaxTS(ts)
		mvcc.Widen(&w.MinCommitTS, &w.MaxCommitTS, ts)
		if q.Op == OpPut {
			if rec, err := mvcc.PeekWrite(q.Value); err == nil &&
				(rec.Type == mvcc.WritePut || rec.Type == mvcc.WriteDelete) {
				w.Versions++
			}
		}
	default:
		mvcc.Widen(&w.MinStartTS, &w.MaxStartTS, ts)
		// A raw key of API V1 may only seem to have a timestamp, so most keys do not raise the
		// maximum. For a real row, its lock does that. Raw data of API V2 have a timestamp, and no
		// lock.
		if mvcc.IsRawV2Key(key) {
			f.raiseMaxTS(ts)
		}
	}
}

// AddLocks adds the facts of locks that a command puts.
func (f *Facts) AddLocks(locks []mvcc.Lock) {
	for _, l := range locks {
		f.raiseMaxTS(l.StartTS, l.ForUpdateTS, l.MinCommitTS)
		if !l.Pessimistic() {
			mvcc.Widen(&f.Writes.MinStartTS, &f.Writes.MaxStartTS, l.StartTS)
		}
	}
}

// WriteSum sums up the requests of write commands.
type WriteSum struct {
	// Records counts puts and deletes in all column families, without those of ingested files.
	Records uint64 `json:"records"`
	// Versions counts Put and Delete records that are put into the write column family.
	Versions uint64 `json:"versions,omitempty"`
	// MinCommitTS and MaxCommitTS bound the timestamps in the keys of all puts and deletes in the
	// write column family. 0, 0: there are none.
	MinCommitTS mvcc.TS `json:"min_commit_ts,omitempty"`
	MaxCommitTS mvcc.TS `json:"max_commit_ts,omitempty"`
	// MinStartTS and MaxStartTS bound three kinds of timestamps: those of prewritten locks (not
	// pessimistic ones) that are put, of rows in the default column family that are put or deleted,
	// and of raw API V2 keys. 0, 0: there are none.
	MinStartTS mvcc.TS `json:"min_start_ts,omitempty"`
	MaxStartTS mvcc.TS `json:"max_start_ts,omitempty"`
	// Unstamped counts records whose key lacks the expected timestamp: raw data of API V1.
	Unstamped    uint64 `json:"unstamped,omitempty"`
	DeleteRanges uint64 `json:"delete_ranges,omitempty"`
	Ingests      uint64 `json:"ingests,omitempty"`
}

// MinTS returns the smallest timestamp that the writes change; mvcc.MaxTS if there is none.
func (w *WriteSum) MinTS() mvcc.TS {
	m := mvcc.MaxTS
	for _, ts := range []mvcc.TS{w.MinCommitTS, w.MinStartTS} {
		if ts != 0 {
			m = min(m, ts)
		}
	}
	return m
}

// Add adds the sum x of other entries.
func (w *WriteSum) Add(x WriteSum) {
	w.Records += x.Records
	w.Versions += x.Versions
	w.Unstamped += x.Unstamped
	w.DeleteRanges += x.DeleteRanges
	w.Ingests += x.Ingests
	if x.MaxCommitTS != 0 {
		mvcc.Widen(&w.MinCommitTS, &w.MaxCommitTS, x.MinCommitTS)
		mvcc.Widen(&w.MinCommitTS, &w.MaxCommitTS, x.MaxCommitTS)
	}
	if x.MaxStartTS != 0 {
		mvcc.Widen(&w.MinStartTS, &w.MaxStartTS, x.MinStartTS)
		mvcc.Widen(&w.MinStartTS, &w.MaxStartTS, x.MaxStartTS)
	}
}
