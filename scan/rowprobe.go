package scan

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RowProbe looks up single rows at a time. It reads only the blocks of these rows, and
// ignores locks. It is fastest if the keys ascend.
type RowProbe struct {
	store  *Store
	at     mvcc.TS
	writes *rocks.Stream // opened at the first use
	// first and last are buffers for the keys between which Find has searched.
	first, last []byte
}

// NewRowProbe returns a probe for the rows at a time. The caller must close it.
func (s *Store) NewRowProbe(at mvcc.TS) *RowProbe { return &RowProbe{store: s, at: at} }

// Exists tells whether a reader finds a row. row is its database key without a timestamp. A row
// that damage hides does not exist.
func (p *RowProbe) Exists(row []byte) (bool, error) {
	_, record, err := p.Find(row)
	return record != nil, errs.IgnoreUnreadable(err)
}

// Find returns the version that a reader finds for a row. commit is 0 if there is none. record is
// nil unless it is a Put, and is valid until the next call. If damage may hide another version,
// errs.Unreadable is true for the error.
func (p *RowProbe) Find(row []byte) (commit mvcc.TS, record []byte, err error) {
	if p.store.lookups == nil {
		return p.read(row)
	}
	if r, ok := p.store.recall(CFWrite, mvcc.AppendTS(bytes.Clone(row), p.at)); ok {
		return r.commit, r.value, nil
	}
	if commit, record, err = p.read(row); err == nil {
		p.store.RememberVersion(row, p.at, commit, record)
	}
	return commit, record, err
}

func (p *RowProbe) read(row []byte) (commit mvcc.TS, record []byte, err error) {
	// After a lookup without an error, the stream has passed only records up to that row.
	isAhead := p.writes != nil && p.writes.Err() == nil && bytes.Compare(row, p.first) > 0
	p.first = mvcc.AppendTS(append(p.first[:0], row...), p.at)
	writes := p.store.DB.CF(CFWrite)
	if p.writes == nil {
		if p.writes, err = writes.NewStream(nil, nil, nil); err != nil {
			return 0, nil, err
		}
	}
	reading := mvcc.Reading{T: p.at}
	seek := p.writes.Jump
	if isAhead {
		seek = p.writes.SeekGE
	}
	for ok := seek(p.first); ok && bytes.HasPrefix(p.writes.User(), row); {
		var write mvcc.Peeked
		if readErr := write.Read(p.writes.Value()); readErr == nil {
			reading.See(write)
		} else {
			err = errs.Corruptf(p.store.Layout.KVDir, 0, "%v", readErr)
		}
		ok = !reading.Ended && p.writes.Next()
	}
	if reading.Ended {
		_, commit, _ = mvcc.SplitKey(p.writes.User())
	}
	if reading.Found {
		record = p.writes.Value()
	}
	p.last = mvcc.AppendTS(append(p.last[:0], row...), commit)
	return commit, record, cmp.Or(p.writes.Err(), err, writes.GapIn(p.first, p.last))
}

// Close closes the SSTs.
func (p *RowProbe) Close() error {
	if p.writes == nil {
		return nil
	}
	return errs.IgnoreUnreadable(p.writes.Close())
}
