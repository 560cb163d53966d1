package rows

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

var errIncomplete = errors.New("a value or a log entry is missing")

// ReplicaSums returns a sum for each span of a question, over the records that the replica has
// after the log entry q.Last. It returns nil if the replica lacks a value or a log entry.
func ReplicaSums(s *scan.Store, r scan.Region, q plan.Question) (out []plan.RowSum, err error) {
	h := replicaSum{Hash: sha256.New(), s: s, q: q, logged: map[string]map[string][]byte{}}
	for _, cf := range Families {
		h.logged[cf] = map[string][]byte{}
	}
	for _, m := range q.Sources {
		if source, ok := s.Region(m.RegionID); ok && source.Live() && err == nil {
			err = h.readLog(source, m.Last)
		}
	}
	if err == nil {
		err = h.readLog(r, q.Last)
	}
	for i := 0; i < len(q.Spans) && err == nil; i++ {
		h.Reset()
		err = h.addSpan(q.Spans[i])
		out = append(out, plan.RowSum{Span: q.Spans[i], Sum: plan.FingerprintOf(h.Sum(nil))})
	}
	if errors.Is(err, errIncomplete) {
		return nil, nil
	}
	return out, err
}

type replicaSum struct {
	hash.Hash
	s *scan.Store
	q plan.Question
	// logged has the last change of each record in the unapplied entries, by column family and
	// database key. A deleted record has the value nil.
	logged map[string]map[string][]byte
	values *rocks.Pass // nil: the sum leaves the values out
}

// readLog reads the unapplied entries up to last. The planner has checked that they only put and
// delete single records.
func (h *replicaSum) readLog(r scan.Region, last uint64) error {
	if r.Apply == nil {
		return errIncomplete
	} else if r.Apply.AppliedIndex >= last {
		return nil
	}
	missing := last - r.Apply.AppliedIndex
	err := h.s.Raft.Entries(r.ID, r.Apply.AppliedIndex+1, last+1,
		func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if missing--; err != nil {
				return errIncomplete
			}
			for _, q := range cmd.Requests {
				key := string([]byte{mvcc.DataPrefix}) + string(q.Key)
				switch cf := h.logged[q.CF]; {
				case cf == nil:
				case q.Op == raftstate.OpPut:
					cf[key] = append([]byte{}, q.Value...)
				case q.Op == raftstate.OpDelete:
					cf[key] = nil
				}
			}
			return nil
		})
	if err == nil && missing > 0 {
		return errIncomplete
	}
	return err
}

func (h *replicaSum) addSpan(span plan.Span) (err error) {
	if h.q.Kind == plan.AskRecordSum {
		for _, cf := range Families {
			err = cmp.Or(err, h.each(cf, span, func(key, value []byte) error {
				h.add(key, value)
				return nil
			}))
		}
		return err
	}
	if !h.q.OnlyLocks && !h.q.NoValues {
		if h.values, err = h.s.DB.CF(scan.CFDefault).NewPass(bounds(span)); err != nil {
			return err
		}
		defer func() { err = cmp.Or(err, h.values.Close()) }()
	}
	if err := h.each(scan.CFLock, span, h.addLock); err != nil || h.q.OnlyLocks {
		return err
	}
	return h.addWrites(span)
}

// each calls fn with the records of a column family, in the order of their keys.
func (h *replicaSum) each(cf string, span plan.Span, fn func(key, value []byte) error) error {
	lower, upper := bounds(span)
	v, err := h.s.DB.CF(cf).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	h.add(nil, []byte(cf))
	logged := slices.DeleteFunc(slices.Sorted(maps.Keys(h.logged[cf])),
		func(key string) bool { return key < string(lower) || key >= string(upper) })
	for more := v.First(); err == nil && (more || len(logged) > 0); {
		if len(logged) > 0 && (!more || logged[0] <= string(v.User())) {
			if more && logged[0] == string(v.User()) {
				more = v.Next()
			}
			if value := h.logged[cf][logged[0]]; value != nil {
				err = fn([]byte(logged[0]), value)
			}
			logged = logged[1:]
			continue
		}
		var value []byte
		if value, err = h.s.Value(cf, v.Kind(), v.User(), v.Value()); err == nil {
			err = cmp.Or(fn(v.User(), value), progress.Stopped(h.s.FS))
		}
		more = v.Next()
	}
	return cmp.Or(err, v.Err(), v.Close())
}

func (h *replicaSum) addLock(key, value []byte) error {
	h.add(key, value)
	if l, err := mvcc.ParseLock(value); err == nil && l.NeedsDefault() {
		return h.addValue(key, l.StartTS)
	}
	return nil
}

// addWrites adds the write records that GC must keep, except for the old ones that are not in
// doubt.
func (h *replicaSum) addWrites(span plan.Span) error {
	var row []byte
	// hidden: the row has a newer Put or Delete. passed: it has one that is not after the horizon.
	var hidden, passed bool
	horizon := max(h.q.SafePoint, h.q.Since)
	return h.each(scan.CFWrite, span, func(key, value []byte) error {
		prefix, ts, ok := mvcc.SplitKey(key)
		w, err := mvcc.ParseWrite(value)
		if !ok || err != nil {
			h.add(key, value)
			return nil
		}
		if !bytes.Equal(prefix, row) {
			row, hidden, passed = append(row[:0], prefix...), false, false
		}
		counts := ts > horizon ||
			w.Type == mvcc.WritePut && !passed && (!hidden || horizon == h.q.SafePoint)
		if (version{Write: w}).changesRow() {
			hidden, passed = true, ts <= horizon
		}
		if !counts {
			return nil
		}
		if h.add(key, value); w.NeedsDefault() {
			return h.addValue(row, w.StartTS)
		}
		return nil
	})
}

// addValue adds the value that a transaction has written to a row.
func (h *replicaSum) addValue(row []byte, start mvcc.TS) error {
	p := h.values
	if p == nil {
		return nil
	}
	key := mvcc.AppendTS(slices.Clip(row), start)
	if value, ok := h.logged[scan.CFDefault][string(key)]; ok && value != nil {
		h.add(nil, value)
		return nil
	} else if ok || !p.Find(key) || p.Covered() || p.Kind() == ikey.KindDelete ||
		p.Kind() == ikey.KindSingleDelete {
		return cmp.Or(p.Err(), errIncomplete)
	}
	value, err := h.s.Value(scan.CFDefault, p.Kind(), key, p.Value())
	h.add(nil, value)
	return err
}

// add hashes one record. The lengths come first, so that other records never give the same bytes.
func (h *replicaSum) add(key, value []byte) {
	h.Write(binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(key))), uint64(len(value))))
	h.Write(key)
	h.Write(value)
}
