package describe

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// KeyReport has the records of a store for one user key.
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
	// Total also covers the records that KeyQuery.Limit leaves out.
	Total KeyTotal `json:"total"`
}

// KeyTotal sums up all records of a key, apart from its locks.
type KeyTotal struct {
	Writes int `json:"writes"`
	Values int `json:"values"`
	Raw    int `json:"raw"`
	// Unreadable counts the records that do not decode, and the versions whose value is missing.
	Unreadable int `json:"unreadable"`
	// Digest is equal for two replicas if they have the same versions, with the same values.
	Digest string `json:"digest"`
}

// Empty reports whether the store has no record of the key.
func (r *KeyReport) Empty() bool {
	return len(r.Locks)+len(r.Writes)+len(r.Values)+len(r.Raw) == 0
}

// KeyQuery asks for the records of one user key.
type KeyQuery struct {
	User []byte
	// Limit is the number of the newest records to list for each column family; 0: all. The report
	// always has the version that clients read, and the values of the listed versions and locks.
	Limit int
	// Until, unless 0, leaves out the newer versions and values.
	Until mvcc.TS
	// PastDamage continues with the other column families if one is damaged.
	PastDamage bool
}

// fatal returns the error of reading a column family, unless the read continues after it.
func (q KeyQuery) fatal(err error) error {
	if q.PastDamage {
		return errs.IgnoreUnreadable(err)
	}
	return err
}

// Key reads the records of one user key in all column families. The report includes records that do
// not decode.
func Key(s *scan.Store, q KeyQuery) (*KeyReport, error) {
	mode, err := s.RawMode()
	if err != nil {
		return nil, err
	}
	user, prefix := q.User, mvcc.LockKey(q.User)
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
		return r, q.fatal(addRawV1Pair(s, r, prefix, mode))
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
	if q.fatal(err) != nil {
		return nil, err
	}
	if locked {
		if v, err = s.Value(scan.CFLock, kind, prefix, v); err != nil {
			return nil, err
		}
		r.Locks = viewLocks(user, v)
	}
	return r, addVersions(s, r, q, formOf(user, mode))
}

// formOf returns the form of the rows of a key. API V2 has transactional keys beside raw ones.
func formOf(user []byte, mode scan.RawMode) scan.RawMode {
	if mode == scan.RawV2 && !mvcc.IsRawV2Key(user) {
		return scan.RawNone
	}
	return mode
}

// storedValue is a row of the default column family. If err is set, data has the stored bytes.
type storedValue struct {
	ValueView // without Value and Error
	data      []byte
	err       error
}

// readValue decodes a row of the default column family. raw is the form of the row.
func readValue(s *scan.Store, key []byte, kind ikey.Kind, value []byte,
	raw scan.RawMode) (v storedValue) {
	v.InTitan = kind == ikey.KindBlobIndex
	if v.data, v.err = s.Value(scan.CFDefault, kind, key, value); v.err == nil {
		v.data, v.ExpireUnix, v.Deleted, v.err = raw.Parse(v.data)
	}
	if v.err != nil {
		v.data = value
	}
	return v
}

func (v storedValue) view() ValueView {
	v.Value = humanize.Hex(v.data)
	if v.err != nil {
		v.Error = v.err.Error()
	} else {
		v.Bytes = len(v.data)
	}
	return v.ValueView
}

// addRawV1Pair adds the raw pair at a database key to r.Raw, if it exists.
func addRawV1Pair(s *scan.Store, r *KeyReport, key []byte, mode scan.RawMode) error {
	value, kind, ok, err := s.DB.CF(scan.CFDefault).Get(key)
	if err != nil || !ok {
		return err
	}
	v := readValue(s, key, kind, value, mode)
	r.Total.Raw++
	if v.err != nil {
		r.Total.Unreadable++
	}
	r.Raw = append(r.Raw, v.view())
	return nil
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
