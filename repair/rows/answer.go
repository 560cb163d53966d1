package rows

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// inSum is the number of keys in a sum. If one row is missing, as many rows travel.
const inSum = 128

// Sums sums up the rows of a store in some spans.
func Sums(s *scan.Store, q plan.Question) (out []plan.RowSum, err error) {
	for _, span := range q.Spans {
		r, err := open(s, span, nil)
		if err != nil {
			return nil, err
		}
		var have []*row
		for x, err := r.next(); x != nil || err != nil; x, err = r.next() {
			if err != nil {
				r.close()
				return nil, err
			}
			if len(have) == inSum {
				border := x.key[1:] // without the prefix of data keys
				out = append(out, plan.RowSum{Span: plan.Span{Start: span.Start, End: border},
					Sum: sumOf(have, q.SafePoint)})
				span.Start, have = border, nil
			}
			have = append(have, x)
		}
		if err := r.close(); err != nil {
			return nil, err
		}
		out = append(out, plan.RowSum{Span: span, Sum: sumOf(have, q.SafePoint)})
	}
	return out, nil
}

// sumOf sums up the records that some rows would send, without their values. So a copy with the
// same sum has nothing to add.
func sumOf(rows []*row, resolved mvcc.TS) plan.Fingerprint {
	var parts [][]byte
	for _, x := range rows {
		needed := x.needed(resolved)
		if len(needed) == 0 && x.lock == nil {
			continue
		}
		stamps := []byte{}
		for _, v := range needed {
			stamps = binary.BigEndian.AppendUint64(stamps, uint64(v.ts))
		}
		parts = append(parts, x.key, x.lock, stamps)
		for _, v := range needed {
			parts = append(parts, v.raw)
		}
	}
	return plan.FingerprintOf(parts...)
}

// needed returns the write records that a reader or a lock may need: all above resolved, and the
// newest Put or Delete at or below it. See plan.JoinRows.Resolved.
func (x *row) needed(resolved mvcc.TS) []version {
	above := slices.IndexFunc(x.writes, func(v version) bool { return v.ts <= resolved })
	if above < 0 {
		return x.writes
	}
	out := x.writes[:above:above]
	if i := slices.IndexFunc(x.writes[above:], version.changesRow); i >= 0 {
		out = append(out, x.writes[above+i])
	}
	return out
}

// Differing returns the rows of a region where they differ from the sums of another copy. Without
// sums, it returns those that are only in the log.
func Differing(s *scan.Store, region scan.Region, q plan.Question) (out []plan.Rows, err error) {
	spans := slices.Clone(q.Spans)
	for _, c := range q.Sums {
		spans = append(spans, c.Span)
	}
	log, err := logged(s, region, spans, q)
	if err != nil {
		return nil, err
	}
	for _, span := range q.Spans {
		rows := plan.Rows{Span: span, StoreID: s.Ident.StoreID, AllTypes: true}
		for _, x := range log {
			if within(span, x.key) {
				if rows.Records, err = x.appendTo(rows.Records, s, q.SafePoint); err != nil {
					return nil, err
				}
			}
		}
		out = append(out, rows)
	}
	if len(q.Sums) == 0 {
		return out, nil
	}
	d := region.State.Region
	r, err := open(s, plan.Span{Start: d.StartKey, End: d.EndKey}, log)
	if err != nil {
		return nil, err
	}
	defer r.close()
	var x *row
	for _, c := range q.Sums {
		if lower, _ := bounds(c.Span); x == nil || bytes.Compare(x.key, lower) < 0 {
			r.seek(lower)
			if x, err = r.next(); err != nil {
				return nil, err
			}
		}
		var have []*row
		for ; x != nil && within(c.Span, x.key); x, err = r.next() {
			have = append(have, x)
		}
		if err != nil {
			return nil, err
		}
		if sumOf(have, q.SafePoint) == c.Sum {
			continue
		}
		rows := plan.Rows{Span: c.Span, StoreID: s.Ident.StoreID, AllTypes: true}
		for _, x := range have {
			if rows.Records, err = x.appendTo(rows.Records, s, q.SafePoint); err != nil {
				return nil, err
			}
		}
		out = append(out, rows)
	}
	return out, nil
}

// appendTo appends the records of a row that another copy may need.
func (x *row) appendTo(out []plan.Record, s *scan.Store, resolved mvcc.TS) ([]plan.Record, error) {
	value := func(start mvcc.TS) error {
		v, err := x.value(s, start)
		if err == nil && v != nil {
			out = append(out, plan.Record{CF: scan.CFDefault, Key: mvcc.AppendTS(x.key, start),
				Value: v})
		}
		return err
	}
	for _, v := range x.needed(resolved) {
		out = append(out, plan.Record{CF: scan.CFWrite, Key: mvcc.AppendTS(x.key, v.ts),
			Value: v.raw})
		if v.NeedsDefault() {
			if err := value(v.StartTS); err != nil {
				return nil, err
			}
		}
	}
	if x.lock != nil {
		out = append(out, plan.Record{CF: scan.CFLock, Key: x.key, Value: x.lock})
	}
	if l, ok := x.holder(); ok && l.NeedsDefault() {
		err := value(l.StartTS)
		return out, err
	}
	return out, nil
}
