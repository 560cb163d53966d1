package rocks

import (
	"bytes"
	"errors"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// This file collects the range tombstones of a column family from its logs and live tables.

// RangeDels returns the range tombstones of the logs and of all live files that may touch [lower,
// upper).
func (cf *CF) RangeDels(lower, upper []byte) ([]ikey.RangeDel, error) {
	out := append([]ikey.RangeDel(nil), cf.log.RangeDels()...)
	files, err := cf.withRangeDels(lower, upper)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		ds, err := cf.fileRangeDels(f)
		if err != nil {
			return nil, err
		}
		out = append(out, ds...)
	}
	sort.Slice(out, func(i, j int) bool { return bytes.Compare(out[i].Start, out[j].Start) < 0 })
	return out, nil
}

// withRangeDels lists the live files that may touch [lower, upper) and may have range tombstones.
func (cf *CF) withRangeDels(lower, upper []byte) ([]*manifest.FileMeta, error) {
	var files []*manifest.FileMeta
	// The heads, a summary of the tables' properties, list the tables with tombstones. If they are
	// not read yet, every overlapping table may have some.
	heads := cf.heads.Load()
	if heads == nil {
		unknown := 0
		for _, level := range cf.Meta.Levels {
			for _, f := range level {
				if !overlaps(f, lower, upper) {
					continue
				}
				files = append(files, f)
				if _, ok := cf.rangeDels.Load(f.Number); !ok {
					unknown++
				}
			}
		}
		if unknown <= manyUnknown {
			return files, nil
		}
		// Reading all heads is cheaper than opening many tables one by one. Almost no table has
		// tombstones.
		var err error
		heads, err = cf.Heads()
		if heads == nil {
			return nil, err
		}
		// If heads is set, err only reports lost tables. heads.dels includes these.
		files = files[:0]
	}
	for _, f := range heads.dels {
		if overlaps(f, lower, upper) {
			files = append(files, f)
		}
	}
	return files, nil
}

// fileRangeDels returns the range tombstones of a live file. It caches them, because every view
// needs them again.
func (cf *CF) fileRangeDels(f *manifest.FileMeta) ([]ikey.RangeDel, error) {
	if ds, ok := cf.rangeDels.Load(f.Number); ok {
		return ds.([]ikey.RangeDel), nil
	}
	r, done, err := cf.Table(f)
	if err != nil {
		return nil, err
	}
	ds, err := TableRangeDels(r, f)
	if err = errors.Join(err, done()); err != nil {
		return nil, err
	}
	cf.rangeDels.Store(f.Number, ds)
	return ds, nil
}

// TableRangeDels returns the range tombstones of a live file, cut to the file's boundaries. The
// result shares no memory with the table.
//
// A compaction writes the entire tombstone into every output file that it touches. Readers apply
// only the part inside the boundaries that the MANIFEST gives. The rest must not be applied: at the
// bottom level RocksDB sets sequences to zero, so a live record of a neighbour file can look older
// than the tombstone.
//
// Source: tikv/rocksdb 8.10.tikv db/range_del_aggregator.cc (TruncatedRangeDelIterator),
// db/compaction/compaction_outputs.cc (AddRangeDels).
func TableRangeDels(r *sst.Reader, f *manifest.FileMeta) ([]ikey.RangeDel, error) {
	ds, err := r.RangeDels()
	if err != nil {
		return nil, err
	}
	end := f.Largest.User
	if f.Largest.Seq != ikey.MaxSeq || f.Largest.Kind != ikey.KindRangeDelete {
		// The largest key is a record of this file, which the tombstone may hide. A tombstone ends
		// before its end key, so the end must be one key further.
		end = append(bytes.Clone(end), 0)
	}
	out := ds[:0]
	for _, d := range ds {
		if bytes.Compare(d.Start, f.Smallest.User) < 0 {
			d.Start = bytes.Clone(f.Smallest.User)
		}
		if bytes.Compare(d.End, end) > 0 {
			d.End = bytes.Clone(end)
		}
		if bytes.Compare(d.Start, d.End) < 0 {
			out = append(out, d)
		}
	}
	return out, nil
}
