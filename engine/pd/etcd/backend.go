package etcd

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd/bolt"
)

// A key of bucket "key" is a revision (etcd v3.5.15 server/mvcc/revision.go); one transaction has
// one main, its changes are numbered by sub from 0:
//
//	+----------+-----+----------+-----------------------------+
//	| main     | '_' | sub      | 't', only when it is a      |
//	| u64be    |     | u64be    | deletion (tombstone)        |
//	+----------+-----+----------+-----------------------------+
const (
	revisionLen  = 17
	tombstoneLen = 18
)

type revision struct {
	main, sub int64
	tombstone bool
}

func decodeRevision(b []byte) (r revision, ok bool) {
	tombstone := len(b) == tombstoneLen && b[revisionLen] == 't'
	if len(b) != revisionLen && !tombstone {
		return r, false
	}
	main, separator, sub := b[:8], b[8], b[9:]
	if separator != '_' {
		return r, false
	}
	r = revision{main: int64(binary.BigEndian.Uint64(main)),
		sub: int64(binary.BigEndian.Uint64(sub)), tombstone: tombstone}
	return r, r.main >= 0 && r.sub >= 0
}

// readBackend reads one database file alone: a member's snap/db, or a file that "etcdctl snapshot
// save" wrote. It takes no lock. Errors: ErrCorrupt, ErrUnsupported, ErrIO.
func readBackend(fs fsys.FS, path string, opt Options) (*State, error) {
	f, err := bolt.Open(fs, path)
	if err != nil {
		return nil, err
	}
	// An etcd that was never written to is at revision 1.
	r := backendReader{State: &State{Backend: path, Revision: 1, Damage: f.Notes},
		history: opt.History, live: map[string]KV{}}
	readErr := f.Each(r.addRecord)
	if err := errors.Join(readErr, f.Close()); err != nil {
		return nil, err
	}
	// A database that was made and never committed to has nothing in it.
	if !r.hasIndex && len(r.live) > 0 {
		return nil, errs.Corruptf(path, 0, "bucket meta has no consistent_index: which entries "+
			"are in the file is not known")
	}
	for _, k := range slices.Sorted(maps.Keys(r.live)) {
		r.Keys = append(r.Keys, r.live[k])
	}
	slices.SortFunc(r.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return r.State, nil
}

// backendReader builds a State from the records of a bbolt file.
type backendReader struct {
	*State
	history func(key string) bool
	// live has the newest revision of each key that is not deleted. addKeyRecord updates it.
	live map[string]KV
	// hasIndex is set when addMetaRecord meets consistent_index.
	hasIndex bool
}

// addRecord takes one record of one bucket (etcd v3.5.15 server/mvcc/buckets/bucket.go).
func (r *backendReader) addRecord(bucket string, key, value []byte, at int64) error {
	switch bucket {
	case "key":
		return r.addKeyRecord(key, value, at)
	case "meta":
		return r.addMetaRecord(string(key), value, at)
	case "members":
		var m Member
		if err := json.Unmarshal(value, &m); err != nil {
			return errs.Corruptf(r.Backend, at, "bucket members: %q: %v", key, err)
		}
		r.Members = append(r.Members, m)
	case "members_removed":
		if id, err := strconv.ParseUint(string(key), 16, 64); err == nil {
			r.Removed = append(r.Removed, id)
		}
	case "alarm":
		a, err := decodeAlarm(key)
		if err != nil {
			return errs.Corruptf(r.Backend, at, "bucket alarm: %v", err)
		}
		r.alarms = append(r.alarms, a)
	case "cluster":
		if string(key) == "clusterVersion" {
			r.ClusterVersion = string(value)
		}
	}
	return nil
}

// addKeyRecord applies one revision of a key. The revisions come in ascending order. at is the
// offset in the file, for errors.
func (r *backendReader) addKeyRecord(key, value []byte, at int64) error {
	rev, ok := decodeRevision(key)
	if !ok {
		return errs.Corruptf(r.Backend, at, "bucket key: %X is no revision", key[:min(len(key),
			64)])
	}
	kv, err := decodeKeyValue(value)
	if err != nil {
		return errs.Corruptf(r.Backend, at, "revision %d.%d: %v", rev.main, rev.sub, err)
	}
	plausible := kv.Mod == rev.main && 0 < kv.Create && kv.Create <= kv.Mod && kv.Version > 0
	switch {
	case len(kv.Key) == 0:
		return errs.Corruptf(r.Backend, at, "revision %d.%d has no key", rev.main, rev.sub)
	case !rev.tombstone && !plausible:
		return errs.Corruptf(r.Backend, at,
			"revision %d.%d of key %q says create %d, mod %d, version %d", rev.main, rev.sub,
			kv.Key, kv.Create, kv.Mod, kv.Version)
	}
	r.Revision = max(r.Revision, rev.main)
	name := string(kv.Key)
	if rev.tombstone {
		delete(r.live, name)
		return nil
	}
	kv.Key, kv.Value = bytes.Clone(kv.Key), bytes.Clone(kv.Value)
	r.live[name] = kv
	if r.history != nil && r.history(name) {
		r.History = append(r.History, kv)
	}
	return nil
}

func (r *backendReader) addMetaRecord(key string, value []byte, at int64) error {
	switch key {
	case "consistent_index":
		if len(value) != 8 {
			return errs.Corruptf(r.Backend, at, "bucket meta: %s has %d bytes", key, len(value))
		}
		r.Index, r.hasIndex = binary.BigEndian.Uint64(value), true
	case "finishedCompactRev", "scheduledCompactRev":
		// A deletion that compaction has removed may have been the last revision.
		rev, ok := decodeRevision(value)
		if !ok {
			return errs.Corruptf(r.Backend, at, "bucket meta: %s is %X", key,
				value[:min(len(value), 64)])
		}
		r.Revision = max(r.Revision, rev.main)
	}
	return nil
}
