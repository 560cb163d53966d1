package describe

import (
	"bytes"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// KeyReport has all records of a store for one user key.
type KeyReport struct {
	Key        string       `json:"key"`    // user key, upper-case hex
	DBKey      string       `json:"db_key"` // key in the lock column family, upper-case hex
	KeyDecoded mvcc.KeyInfo `json:"key_decoded"`
	// Region is the live region that holds the key; absent: no region of this store does
	Region uint64      `json:"region_id,omitempty"`
	Locks  []LockView  `json:"locks"`
	Writes []WriteView `json:"writes"` // newest first
	Values []ValueView `json:"values"` // default column family, newest first
	// Raw has the raw data of the key: API V2 entries, newest first, or one pair without a version
	Raw []ValueView `json:"raw"`
}

// Empty reports whether the store has no record of the key.
func (r *KeyReport) Empty() bool {
	return len(r.Locks)+len(r.Writes)+len(r.Values)+len(r.Raw) == 0
}

// Key reads the records of one user key in all column families. The report includes records that do
// not decode.
func Key(s *scan.Store, user []byte) (*KeyReport, error) {
	return readKey(s, user, func(err error) error { return err })
}

// ReadableKey is Key, but goes on with the next column family if it meets damage.
func ReadableKey(s *scan.Store, user []byte) (*KeyReport, error) {
	return readKey(s, user, errs.IgnoreUnreadable)
}

// readKey implements Key and ReadableKey. fatal gets the error of reading each column family. It
// returns that error to end the reading, or nil to go on.
func readKey(s *scan.Store, user []byte, fatal func(error) error) (*KeyReport, error) {
	mode, err := s.RawMode()
	if err != nil {
		return nil, err
	}
	prefix := mvcc.LockKey(user)
	// A raw key of API V1 is stored without encoding and timestamp, and has no locks or versions.
	bare := mode == scan.RawV1 || mode == scan.RawV1TTL
	if bare {
		prefix = append([]byte{mvcc.DataPrefix}, user...)
	}
	r := &KeyReport{
		Key: humanize.Hex(user), DBKey: humanize.Hex(prefix),
		KeyDecoded: mvcc.DescribeKey(user, s.HasRawV2()), Region: s.RegionOf(prefix),
		Locks: []LockView{}, Writes: []WriteView{}, Values: []ValueView{}, Raw: []ValueView{},
	}
	if bare {
		return r, fatal(addRawV1Pair(s, r, prefix, mode))
	}
	// A RawKV client may have written the same key beside the transactional data.
	pair := append([]byte{mvcc.DataPrefix}, user...)
	if mode == scan.RawNone && mode.IsStrayRaw(pair) {
		// Damage at that other place must not hide the versions.
		if err := addRawV1Pair(s, r, pair, scan.RawV1); err != nil && !errs.Unreadable(err) {
			return nil, err
		}
	}
	v, kind, locked, err := s.DB.CF(scan.CFLock).Get(prefix)
	if fatal(err) != nil {
		return nil, err
	}
	if locked {
		if v, err = s.Value(scan.CFLock, kind, prefix, v); err != nil {
			return nil, err
		}
		r.Locks = viewLocks(user, v)
	}
	err = eachVersion(s, scan.CFWrite, prefix, func(ts mvcc.TS, key []byte, kind ikey.Kind,
		value []byte) {
		if v, err := s.Value(scan.CFWrite, kind, key, value); err != nil {
			r.Writes = append(r.Writes, WriteView{CommitTS: ts, CommitTime: ts.RFC3339(),
				Error: err.Error(), Raw: humanize.Hex(value)})
		} else {
			r.Writes = append(r.Writes, viewWrite(ts, v))
		}
	})
	if fatal(err) != nil {
		return nil, err
	}
	raw := formOf(user, mode)
	err = eachVersion(s, scan.CFDefault, prefix, func(ts mvcc.TS, key []byte, kind ikey.Kind,
		value []byte) {
		v := viewValue(s, key, kind, value, raw)
		v.StartTS, v.StartTime = &ts, ts.RFC3339()
		if raw == scan.RawV2 {
			r.Raw = append(r.Raw, v)
		} else {
			r.Values = append(r.Values, v)
		}
	})
	r.linkValues()
	return r, fatal(err)
}

// eachVersion calls fn for each version of a key, newest first.
func eachVersion(s *scan.Store, cf string, prefix []byte,
	fn func(ts mvcc.TS, key []byte, kind ikey.Kind, value []byte)) error {
	// Timestamp 0 sorts last. The extra byte makes upper the first key after all versions.
	lower := mvcc.AppendTS(bytes.Clone(prefix), mvcc.MaxTS)
	upper := append(mvcc.AppendTS(bytes.Clone(prefix), 0), 0)
	v, err := s.DB.CF(cf).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		if p, ts, ok := mvcc.SplitKey(v.User()); ok && bytes.Equal(p, prefix) {
			fn(ts, v.User(), v.Kind(), v.Value())
		}
	}
	return v.Err()
}

// formOf returns the form of the rows of a key. API V2 has transactional keys beside raw ones.
func formOf(user []byte, mode scan.RawMode) scan.RawMode {
	if mode == scan.RawV2 && !mvcc.IsRawV2Key(user) {
		return scan.RawNone
	}
	return mode
}

// viewValue decodes a row of the default column family. raw is the form of the row.
func viewValue(s *scan.Store, key []byte, kind ikey.Kind, value []byte,
	raw scan.RawMode) ValueView {
	v := ValueView{InTitan: kind == ikey.KindBlobIndex}
	full, err := s.Value(scan.CFDefault, kind, key, value)
	if err == nil {
		full, v.ExpireUnix, v.Deleted, err = raw.Parse(full)
	}
	if err != nil {
		v.Error, v.Value = err.Error(), humanize.Hex(value)
		return v
	}
	v.Bytes, v.Value = len(full), humanize.Hex(full)
	return v
}

// addRawV1Pair adds the raw pair at a database key to r.Raw, if it exists.
func addRawV1Pair(s *scan.Store, r *KeyReport, key []byte, mode scan.RawMode) error {
	value, kind, ok, err := s.DB.CF(scan.CFDefault).Get(key)
	if err != nil || !ok {
		return err
	}
	r.Raw = append(r.Raw, viewValue(s, key, kind, value, mode))
	return nil
}

// linkValues sets the Owner of each default row, and marks versions and locks whose value is
// missing.
func (r *KeyReport) linkValues() {
	at := make(map[mvcc.TS]*ValueView, len(r.Values))
	for i := range r.Values {
		at[*r.Values[i].StartTS] = &r.Values[i]
	}
	for i := range r.Writes {
		w := &r.Writes[i]
		if w.Type != "put" || w.ShortValue != nil {
			continue
		}
		if v := at[w.StartTS]; v != nil {
			v.Owner = fmt.Sprintf("version %s", w.CommitTS)
		} else {
			w.ValueMissing = true
		}
	}
	for i := range r.Locks {
		l := &r.Locks[i]
		if l.Type != "put" || l.ShortValue != nil {
			continue
		}
		if v := at[l.StartTS]; v == nil {
			l.ValueMissing = true
		} else if v.Owner == "" {
			v.Owner = "lock"
		}
	}
}

// ParseUserKey returns the user key of a key as TiKV, PD and TiDB print it. The key is raw or
// encoded as in the database, there also with a timestamp. A raw key can look like an encoded one.
func ParseUserKey(text string) ([]byte, error) {
	b, err := ParseKey(text)
	if err != nil {
		return nil, err
	}
	if user, ok := Decoded(b); ok && !IsTiDBKey(b) {
		return user, nil
	}
	if bytes.HasPrefix(b, []byte{mvcc.DataPrefix}) {
		return b, nil // check names a record with a damaged key by its database key
	}
	return b, CheckComplete(b)
}

// UserKeyOf returns the user key of a database key. It removes 'z', the encoding and a timestamp.
func UserKeyOf(mode scan.RawMode, db []byte) ([]byte, error) {
	if len(db) > 0 && db[0] == mvcc.DataPrefix && (mode == scan.RawV1 || mode == scan.RawV1TTL) {
		return db[1:], nil
	}
	if p, _, ok := mvcc.SplitKey(db); ok {
		return mvcc.UserKey(p)
	}
	return mvcc.UserKey(db)
}
