package rows

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"math"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

var errNoValue = errors.New("a value is missing")

// ReplicaSums returns a sum for each span of a question, over all that a reader or a lock can need
// after the log entry q.Last. It returns nil if the replica lacks one of the values.
func ReplicaSums(s *scan.Store, r scan.Region, q plan.Question) (out []plan.RowSum, err error) {
	q.Void = []plan.Indexes{{First: q.Last + 1, Last: math.MaxUint64}}
	for _, span := range q.Spans {
		log, err := logged(s, r, []plan.Span{span}, q)
		if err != nil {
			return nil, err
		}
		h := replicaSum{Hash: sha256.New(), s: s, q: q}
		if err := h.addSpan(span, log); errors.Is(err, errNoValue) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		out = append(out, plan.RowSum{Span: span, Sum: plan.FingerprintOf(h.Sum(nil))})
	}
	return out, nil
}

type replicaSum struct {
	hash.Hash
	s *scan.Store
	q plan.Question
}

func (h *replicaSum) addSpan(span plan.Span, log []*row) error {
	r, err := open(h.s, span, log)
	if err != nil {
		return err
	}
	if h.q.OnlyLocks {
		_, upper := bounds(span)
		r.writes.SeekGE(upper)
	}
	for err == nil {
		var x *row
		if x, err = r.next(); x == nil || err != nil {
			break
		}
		err = cmp.Or(progress.Stopped(h.s.FS), h.addRow(x))
	}
	return cmp.Or(err, r.close())
}

func (h *replicaSum) addRow(x *row) error {
	if x.lock != nil {
		h.add(x.key, x.lock)
	}
	if h.q.OnlyLocks {
		return nil
	}
	var starts []mvcc.TS
	if l, ok := x.holder(); ok && l.NeedsDefault() {
		starts = append(starts, l.StartTS)
	}
	for _, v := range x.needed(h.q.SafePoint) {
		if v.Type == mvcc.WriteDelete && v.ts <= h.q.SafePoint {
			continue // each store collects it at another time
		}
		if h.add(mvcc.AppendTS(x.key, v.ts), v.raw); v.NeedsDefault() {
			starts = append(starts, v.StartTS)
		}
	}
	for _, start := range starts {
		value, err := x.value(h.s, start)
		if value == nil || err != nil {
			return cmp.Or(err, errNoValue)
		}
		h.add(nil, value)
	}
	return nil
}

// add hashes one record. The lengths come first, so that other records never give the same bytes.
func (h *replicaSum) add(key, value []byte) {
	h.Write(binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(key))), uint64(len(value))))
	h.Write(key)
	h.Write(value)
}
