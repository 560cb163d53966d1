package describe

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// versionWalk reads the write records and the long values of one key together, newest first. It
// keeps only the records that it lists, because a hot row can have millions.
//
// A value is stored under the start_ts of its transaction, which is not after the commit_ts. So the
// walk meets a write record before its value, and only remembers the records in between.
type versionWalk struct {
	store  *scan.Store
	report *KeyReport
	limit  int
	raw    scan.RawMode

	digest     *xxhash.Digest
	head       []byte // scratch space of addToDigest
	hasVisible bool   // the walk has passed the version that clients read
	// awaited are the versions whose values are still to come, in ascending order of start_ts.
	awaited []awaitedValue
}

type awaitedValue struct {
	start, commit mvcc.TS
	listedAt      int // in KeyReport.Writes; -1: not listed
}

// addVersions adds the write records, the long values and their total to a report that has the
// locks. raw is the form of the values.
func addVersions(s *scan.Store, r *KeyReport, q KeyQuery, raw scan.RawMode) error {
	w := versionWalk{store: s, report: r, limit: cmp.Or(q.Limit, math.MaxInt), raw: raw,
		digest: xxhash.New()}
	for i, l := range r.Locks {
		r.Locks[i].ValueMissing = l.Type == "put" && l.ShortValue == nil // until addValue finds it
	}
	writes, values := openVersions(s, scan.CFWrite, q), openVersions(s, scan.CFDefault, q)
	for writes.valid || values.valid {
		if writes.valid && (!values.valid || writes.ts >= values.ts) {
			w.addWrite(writes)
			writes.settle(writes.Next())
		} else {
			w.addValue(values)
			values.settle(values.Next())
		}
	}
	for len(w.awaited) > 0 {
		w.giveUpNewestValue()
	}
	r.Total.Digest = fmt.Sprintf("%016X", w.digest.Sum64())
	return cmp.Or(q.fatal(writes.close()), q.fatal(values.close()))
}

func (w *versionWalk) addWrite(at *versions) {
	r := w.report
	value, unread := w.store.Value(scan.CFWrite, at.Kind(), at.User(), at.Value())
	if unread != nil {
		value = at.Value()
	}
	record, err := mvcc.ParseWrite(value)
	isBad := unread != nil || err != nil
	r.Total.Writes++
	if isBad {
		r.Total.Unreadable++
	}
	w.addToDigest('w', at.ts, value)
	isVisible := !w.hasVisible &&
		(isBad || record.Type == mvcc.WritePut || record.Type == mvcc.WriteDelete)
	w.hasVisible = w.hasVisible || isVisible
	listedAt := -1
	if r.Total.Writes <= w.limit || isVisible {
		view := viewWrite(at.ts, value)
		if unread != nil {
			view = WriteView{CommitTS: at.ts, CommitTime: at.ts.RFC3339(), Error: unread.Error(),
				Raw: humanize.Hex(value)}
		}
		listedAt, r.Writes = len(r.Writes), append(r.Writes, view)
	}
	w.giveUpValuesAfter(at.ts)
	if !isBad && record.Type == mvcc.WritePut && !record.HasShortValue {
		i, _ := slices.BinarySearchFunc(w.awaited, record.StartTS,
			func(a awaitedValue, ts mvcc.TS) int { return cmp.Compare(a.start, ts) })
		w.awaited = slices.Insert(w.awaited, i, awaitedValue{record.StartTS, at.ts, listedAt})
	}
}

func (w *versionWalk) addValue(at *versions) {
	r, ts := w.report, at.ts
	v := readValue(w.store, at.User(), at.Kind(), at.Value(), w.raw)
	if v.err != nil {
		r.Total.Unreadable++
	}
	w.addToDigest('v', ts, v.data)
	list, total := &r.Values, &r.Total.Values
	if w.raw == scan.RawV2 {
		list, total = &r.Raw, &r.Total.Raw
	}
	*total++

	w.giveUpValuesAfter(ts)
	var commit mvcc.TS // of the version that has this value
	isListed := false
	for n := len(w.awaited) - 1; n >= 0 && w.awaited[n].start == ts; n-- {
		commit, isListed = w.awaited[n].commit, isListed || w.awaited[n].listedAt >= 0
		w.awaited = w.awaited[:n]
	}
	for i, l := range r.Locks {
		if l.ValueMissing && l.StartTS == ts {
			r.Locks[i].ValueMissing, v.Owner, isListed = false, "lock", true
		}
	}
	if !isListed && (commit != 0 || *total > w.limit) {
		return
	}
	if commit != 0 {
		v.Owner = "version " + commit.String()
	}
	v.StartTS, v.StartTime = new(ts), ts.RFC3339()
	*list = append(*list, v.view())
}

// giveUpValuesAfter marks the awaited values that the walk has passed as missing.
func (w *versionWalk) giveUpValuesAfter(ts mvcc.TS) {
	for len(w.awaited) > 0 && w.awaited[len(w.awaited)-1].start > ts {
		w.giveUpNewestValue()
	}
}

func (w *versionWalk) giveUpNewestValue() {
	last := len(w.awaited) - 1
	if i := w.awaited[last].listedAt; i >= 0 {
		w.report.Writes[i].ValueMissing = true
	}
	w.report.Total.Unreadable++
	w.awaited = w.awaited[:last]
}

func (w *versionWalk) addToDigest(family byte, ts mvcc.TS, value []byte) {
	w.head = binary.AppendUvarint(mvcc.AppendTS(append(w.head[:0], family), ts), uint64(len(value)))
	_, _ = w.digest.Write(w.head) // it never fails
	_, _ = w.digest.Write(value)
}

// versions reads the records of one key in a column family, newest first.
type versions struct {
	*rocks.Stream // nil if openErr is set
	openErr       error
	prefix        []byte
	valid         bool
	ts            mvcc.TS // of the current record
}

func openVersions(s *scan.Store, cf string, q KeyQuery) *versions {
	v := &versions{prefix: mvcc.LockKey(q.User)}
	// Timestamp 0 sorts last. The extra byte makes upper the first key after all versions.
	upper := append(mvcc.DataKey(q.User, 0), 0)
	lower := mvcc.DataKey(q.User, cmp.Or(q.Until, mvcc.MaxTS))
	if v.Stream, v.openErr = s.DB.CF(cf).NewStream(lower, upper, nil); v.openErr == nil {
		v.settle(v.First())
	}
	return v
}

// settle takes the result of a move of the stream, and skips the records with malformed keys.
func (v *versions) settle(moved bool) {
	for v.valid = moved; v.valid; v.valid = v.Next() {
		if p, ts, ok := mvcc.SplitKey(v.User()); ok && bytes.Equal(p, v.prefix) {
			v.ts = ts
			return
		}
	}
}

func (v *versions) close() error {
	if v.openErr != nil {
		return v.openErr
	}
	defer v.Close()
	return v.Err()
}
