package diskusage

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A row and its DELETE are usually in different SSTs, so the properties of single SSTs cannot tell
// how many versions are garbage. This file reads a sample of the merged write records instead.

const (
	samplePlaces  = 64
	sampleRecords = 1 << 21 // at all places together
)

// fate says when GC deletes a version.
type fate int

const (
	current fate = iota // never
	kept                // after the safe point has advanced
	old                 // now
)

// tally has an amount for each fate.
type tally [old + 1]float64

// scale returns the part of size that has a fate.
func (t tally) scale(f fate, size int64) int64 {
	return int64(float64(size) * t[f] / max(1, t[current]+t[kept]+t[old]))
}

// sample counts the bytes of write records, and their values in the default column family.
type sample struct{ bytes, longValues tally }

func sampleVersions(write *rocks.CF, safePoint mvcc.TS) (s sample, _ error) {
	bounds := divideBySize(write.Files())
	for i, upper := range bounds[1:] {
		records, err := write.NewStream(bounds[i], upper, nil)
		if err == nil {
			s.add(records, sampleRecords/len(bounds), safePoint)
			err = cmp.Or(records.Err(), records.Close())
		}
		if errs.IgnoreUnreadable(err) != nil {
			return s, err
		}
	}
	return s, nil
}

// divideBySize returns the bounds of up to samplePlaces ranges of about the same size.
func divideBySize(files []rocks.LevelFile) [][]byte {
	files = slices.SortedFunc(slices.Values(files), func(a, b rocks.LevelFile) int {
		return bytes.Compare(a.Smallest.User, b.Smallest.User)
	})
	var total, sinceBound uint64
	for _, f := range files {
		total += f.Size
	}
	bounds := [][]byte{{mvcc.DataPrefix}}
	for _, f := range files {
		if row, _, ok := mvcc.SplitKey(f.Smallest.User); ok && sinceBound > total/samplePlaces {
			bounds, sinceBound = append(bounds, row), 0
		}
		sinceBound += f.Size
	}
	return append(slices.CompactFunc(bounds, bytes.Equal), []byte{mvcc.DataPrefix + 1})
}

// add counts up to limit records.
func (s *sample) add(records *rocks.Stream, limit int, safePoint mvcc.TS) {
	var row []byte
	var replacedAt mvcc.TS // the next newer change of the row; 0: there is none
	for ok := records.First(); ok && limit > 0; ok, limit = records.Next(), limit-1 {
		prefix, commitTS, isVersion := mvcc.SplitKey(records.User())
		w, err := mvcc.ParseWrite(records.Value())
		if !isVersion || err != nil {
			continue
		}
		if !bytes.Equal(prefix, row) {
			row, replacedAt = append(row[:0], prefix...), 0
		}
		neededUntil := commitTS // a record without a value
		if w.Type == mvcc.WritePut {
			neededUntil = replacedAt
		}
		f := kept
		if neededUntil == 0 {
			f = current
		} else if neededUntil <= safePoint {
			f = old
		}
		s.bytes[f] += float64(len(records.User()) + len(records.Value()))
		if w.NeedsDefault() {
			s.longValues[f]++
		}
		if w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete {
			replacedAt = commitTS
		}
	}
}
