package scan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RowProbe tells whether single rows exist at a time. It reads only the blocks of these rows, and
// ignores locks. It is fastest if the keys ascend.
type RowProbe struct {
	store  *Store
	at     mvcc.TS
	writes *rocks.Stream // opened at the first use
}

// NewRowProbe returns a probe for the rows at a time. The caller must close it.
func (s *Store) NewRowProbe(at mvcc.TS) *RowProbe { return &RowProbe{store: s, at: at} }

// Exists tells whether a reader finds a row. row is its database key without a timestamp. A row
// that damage hides does not exist.
func (p *RowProbe) Exists(row []byte) (_ bool, err error) {
	first := mvcc.AppendTS(bytes.Clone(row), p.at)
	if p.writes == nil {
		if p.writes, err = p.store.DB.CF(CFWrite).NewStream(nil, nil, nil); err != nil {
			return false, base.IgnoreUnreadable(err)
		}
	}
	reading := mvcc.Reading{T: p.at}
	for ok := p.writes.Jump(first); ok && bytes.HasPrefix(p.writes.User(), row); {
		var write mvcc.Peeked
		if write.Read(p.writes.Value()) == nil {
			reading.See(write)
		}
		ok = !reading.Ended && p.writes.Next()
	}
	return reading.Found, base.IgnoreUnreadable(p.writes.Err())
}

// Close closes the SSTs.
func (p *RowProbe) Close() error {
	if p.writes == nil {
		return nil
	}
	return base.IgnoreUnreadable(p.writes.Close())
}
