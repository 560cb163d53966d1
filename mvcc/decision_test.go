package mvcc_test

import . "github.com/tikv-repair/tikv-repair/mvcc"

// Decision is the outcome of Rewind for one write record.
type Decision struct {
	Action     Action
	Type       byte   // of the record
	HasDefault bool   // with Drop: the default-CF row (same prefix, DefaultTS) is deleted, too
	DefaultTS  TS     // start_ts of the record
	Value      []byte // with ClearGCFence: the new value, freshly allocated
}

// Rewind decides one record of the write CF for a rewind to t.
func Rewind(t TS, commitTS TS, value []byte) (Decision, error) {
	p, err := PeekWrite(value)
	if err != nil {
		return Decision{}, err
	}
	d := Decision{Action: p.Rewind(t, commitTS), Type: p.Type, DefaultTS: p.StartTS}
	switch d.Action {
	case Drop:
		d.HasDefault = p.NeedsDefault()
	case ClearGCFence:
		d.Value = p.WithoutGCFence(value)
	}
	return d, nil
}
