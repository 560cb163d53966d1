package scan

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// RawMode is the form of the raw data in a store.
type RawMode uint8

const (
	// RawNone: transactional data only.
	RawNone RawMode = iota
	// RawV1: bare pairs without versions.
	RawV1
	// RawV1TTL: pairs with an expiry, without versions.
	RawV1TTL
	// RawV2: pairs with timestamps, beside transactional data.
	RawV2
)

var rawNames = [...]string{"none", "V1", "V1TTL", "V2"}

func (m RawMode) String() string {
	if int(m) < len(rawNames) {
		return rawNames[m]
	}
	return "unknown"
}

// MarshalText returns the name of the mode.
func (m RawMode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText reads the name.
func (m *RawMode) UnmarshalText(name []byte) error {
	i := slices.Index(rawNames[:], string(name))
	if i < 0 {
		return fmt.Errorf("unknown form of raw data %q", name)
	}
	*m = RawMode(i)
	return nil
}

// Versioned reports whether the data has timestamps, so that it can be read as of a time.
func (m RawMode) Versioned() bool { return m == RawNone || m == RawV2 }

// Parse takes a stored raw value apart. expire is in seconds since 1970; 0 means never.
func (m RawMode) Parse(stored []byte) (value []byte, expire uint64, deleted bool, err error) {
	switch m {
	case RawV2:
		return mvcc.ParseRawV2(stored)
	case RawV1TTL:
		value, expire, err = mvcc.ParseRawV1TTL(stored)
		return value, expire, false, err
	}
	return stored, 0, false, nil
}

// RawMode detects the form of the raw data. The store identity names API V2. V1 with TTL shows in
// last_tikv.toml, in OPTIONS, or in the name of the properties collector of an SST of the default
// column family.
//
// Plain V1 leaves no mark. It is assumed if the write and lock column families are empty and the
// default column family has keys that are not transactional.
func (s *Store) RawMode() (RawMode, error) {
	if s.Ident.APIVersion == raftstate.APIV2 {
		return RawV2, nil
	}
	if api, _ := s.Layout.LastAPI(); api == raftstate.APIV1TTL {
		return RawV1TTL, nil
	}
	if ttl, err := s.hasTTLSSTs(); err != nil || ttl {
		return RawV1TTL, err
	}
	for _, cf := range []string{CFWrite, CFLock} {
		if key, err := s.firstData(cf); err != nil || key != nil {
			return RawNone, err
		}
	}
	const detectOnly = true
	bare, err := s.countBareKeys(detectOnly)
	if err != nil || bare == 0 {
		return RawNone, err
	}
	return RawV1, nil
}

// warnOfUnknownAPI adds a warning if the tool has to guess how to decode the rows.
func (s *Store) warnOfUnknownAPI() {
	if _, known := s.Layout.LastAPI(); known {
		return
	}
	doubt := "it has API V2: the tool assumes V1"
	if mode, _ := s.RawMode(); mode == RawV1 { // readers report an error
		doubt = "it has TTL: if so, the last 8 bytes of each raw value are its expiry time"
	} else if !s.IdentLost {
		return
	}
	s.Layout.Warnings = append(s.Layout.Warnings, fmt.Sprintf(
		"%s has neither %s nor an OPTIONS file of TiKV, so nothing tells whether %s", s.Layout.Dir,
		engine.LastConfig, doubt))
}

// BareKeys counts the visible keys of the default column family that are not transactional: raw
// data of API V1. It looks only at the write-ahead log and at the boundaries of every SST. For
// API V2 the result is 0, because there a prefix marks raw keys.
//
// If there are such keys beside transactional data, a dump is incomplete: other raw keys may look
// like transactional ones.
func (s *Store) BareKeys() (uint64, error) {
	if s.Ident.APIVersion == raftstate.APIV2 {
		return 0, nil
	}
	const detectOnly = false
	return s.countBareKeys(detectOnly)
}

// countBareKeys implements BareKeys. With detectOnly, the result only tells whether there are such
// keys: deleted keys count, and the search ends early.
func (s *Store) countBareKeys(detectOnly bool) (n uint64, err error) {
	cf := s.DB.CF(CFDefault)
	count := func(key []byte) (goOn bool) {
		if !detectOnly { // for detection, even a deleted key shows the form of the data
			if _, _, there, err := cf.Get(key); !there && err == nil {
				return true
			}
		}
		n++
		return !detectOnly
	}
	for _, f := range cf.Files() {
		for _, k := range []ikey.Key{f.Smallest, f.Largest} {
			// The ends of a range tombstone are borders of regions or tables and have no timestamp.
			if k.Kind != ikey.KindRangeDelete && isBareKey(k.User) && !count(k.User) {
				return n, nil
			}
		}
	}
	for _, chunk := range cf.Log().Chunks() {
		if err := s.eachBareKey(chunk, count); err != nil || detectOnly && n > 0 {
			return n, err
		}
	}
	return n, nil
}

// isBareKey tells whether a database key is a data key without a timestamp.
func isBareKey(key []byte) bool {
	_, _, isTxn := mvcc.SplitKey(key)
	return len(key) > 0 && key[0] == mvcc.DataPrefix && !isTxn
}

// eachBareKey calls fn for the bare keys that a chunk of the logs puts, until fn returns false. It
// reads a spilled chunk without such keys only once.
func (s *Store) eachBareKey(chunk *rocks.LogChunk, fn func(key []byte) bool) error {
	if _, hasNone := s.txnChunks.Load(chunk); hasNone {
		return nil
	}
	it, found := chunk.Iter(), false
	for ok := it.First(); ok; ok = it.Next() {
		k := it.Key()
		if (k.Kind == ikey.KindPut || k.Kind == ikey.KindBlobIndex) && isBareKey(k.User) {
			found = true
			if !fn(k.User) {
				break
			}
		}
	}
	err := cmp.Or(it.Err(), it.Close())
	if err == nil && !found && chunk.IsSpilled() {
		s.txnChunks.Store(chunk, true)
	}
	return err
}

// hasTTLSSTs reports whether the SSTs were written with TTL. It reads one SST, because all
// SSTs of a store have the same collectors.
func (s *Store) hasTTLSSTs() (bool, error) {
	cf := s.DB.CF(CFDefault)
	files := cf.Files()
	if len(files) == 0 {
		return false, nil
	}
	r, done, err := cf.Table(files[0].FileMeta)
	if err != nil {
		return false, err
	}
	ttl := bytes.Contains([]byte(r.Props().Collectors), []byte(mvcc.TTLCollectorName))
	return ttl, done()
}

// firstData returns the first visible data key of a column family.
func (s *Store) firstData(cf string) ([]byte, error) {
	v, err := s.DB.CF(cf).NewStream([]byte{mvcc.DataPrefix}, []byte{mvcc.DataPrefix + 1}, nil)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	if v.First() {
		return bytes.Clone(v.User()), nil
	}
	return nil, v.Err()
}

// nextRawV2 reads one key of an API V2 raw range: its newest entry at or below T. It skips the
// entry if the entry had already expired at the wall-clock time of T.
//
// found means that it has set r.row, perhaps to a row with an error. more means that the segment
// may have further keys.
func (r *Rows) nextRawV2(s segment) (found, more bool) {
	inSegment := r.skipVersions(r.pairs, s)
	if !inSegment {
		r.err = r.pairs.Err()
		return false, false
	}
	prefix, _, ok := mvcc.SplitKey(r.pairs.User())
	if !ok {
		key := bytes.Clone(r.pairs.User())
		r.pairs.Next()
		r.prefix, r.keyConsumed = append(r.prefix[:0], key...), false
		r.row = row{user: key[1:], err: r.corruptError("read raw entry", CFDefault, key,
			"the key is not that of an API V2 entry", nil)}
		return true, true
	}
	r.prefix, r.keyConsumed = append(r.prefix[:0], prefix...), true
	hasVersion := r.skipNewer(r.pairs)
	if !hasVersion {
		r.err = r.pairs.Err()
		return false, r.err == nil
	}
	key := r.pairs.User()
	_, ts, _ := mvcc.SplitKey(key)
	r.row = row{commit: ts}
	value, err := r.v.Store.Value(CFDefault, r.pairs.Kind(), key, r.pairs.Value())
	if err != nil {
		r.row.err = err
		r.decodeUserKey()
		return true, true
	}
	val, expire, deleted, err := mvcc.ParseRawV2(value)
	if err != nil {
		r.row.err = r.corruptError("read raw entry", CFDefault, key, "", err)
		r.decodeUserKey()
		return true, true
	}
	if deleted || isExpired(expire, r.v.T) {
		return false, true
	}
	r.row.value, r.row.expire = val, expire
	r.decodeUserKey()
	return true, true
}

// isExpired reports whether an expiry time, in seconds since 1970, had passed at t. A read without
// a timestamp (MaxTS) ignores expiry. Source: tikv components/api_version/src/lib.rs
// (RawValue::is_ttl_expired): expire <= now.
func isExpired(expire uint64, t mvcc.TS) bool {
	return expire != 0 && t != mvcc.MaxTS && expire <= uint64(t.Physical()/1000)
}

// nextRawV1 reads the next pair without a version. Its results are those of nextRawV2.
func (r *Rows) nextRawV1(s segment) (found, more bool) {
	// r.keyConsumed is set if the current pair was already returned.
	if r.keyConsumed {
		r.pairs.Next()
	}
	r.keyConsumed = true
	if !r.pairs.Valid() || bytes.Compare(r.pairs.User(), s.End) >= 0 {
		r.err = r.pairs.Err()
		return false, false
	}
	key := r.pairs.User()
	r.prefix = append(r.prefix[:0], key...)
	r.row = row{user: r.prefix[1:]}
	value, err := r.v.Store.Value(CFDefault, r.pairs.Kind(), key, r.pairs.Value())
	if err != nil || r.v.Raw != RawV1TTL {
		r.row.value, r.row.err = value, err
		return true, true
	}
	value, r.row.expire, err = mvcc.ParseRawV1TTL(value)
	if err != nil {
		r.row.err = r.corruptError("read raw pair", CFDefault, key, "", err)
		return true, true
	}
	if isExpired(r.row.expire, r.v.T) {
		return false, true
	}
	r.row.value = value
	return true, true
}
