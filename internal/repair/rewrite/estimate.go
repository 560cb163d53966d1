package rewrite

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Estimate is the cost of a rewind on one store, in files and disk space. A rewind has two passes:
// Read finds the versions newer than T, and Write replaces their SSTs by copies without them. The
// estimate is made between the two.
type Estimate struct {
	FilesLive, FilesToRewrite int
	// LogBytes is the size of the records in the WAL. Write puts them into SSTs.
	LogBytes int64
	// LogChanges tells whether any record in the WAL is deleted or changed.
	LogChanges bool
	// Space is an upper estimate of the size of the new files. Ahead is the part of Space that is
	// on the disk already, because Read has made some of the copies in advance.
	Space, Ahead int64
	// Rewritten is the size of the SSTs that FilesToRewrite counts. It leaves out those that Write
	// deletes without reading them, because they have only versions newer than T.
	Rewritten int64
}

// Estimate returns how many SSTs Write will change, and the space that it needs. e is the result of
// Read.
func (w *Rewriter) Estimate(ctx context.Context, e *Effect) (*Estimate, error) {
	out := &Estimate{}
	writer := &draftWriter{rewriter: w}
	for _, name := range w.store.DB.Names() {
		cf := w.store.DB.CF(name)
		out.LogBytes += cf.Log().Bytes()
		rows, locks := e.newRecords(name)
		_, added := slices.Concat(rows, locks).Size()
		out.Space += 2 * added // once in temporary files, and once as SSTs
		rule := w.rule(name)   // decides each record; nil if all are kept
		for _, f := range cf.Files() {
			out.FilesLive++
			// A candidate is an SST that may hold a record newer than T.
			if rule == nil || !w.isCandidate(name, f.Number) {
				continue
			}
			changes, err := writer.mustChange(ctx, cf, f, rule)
			if err != nil {
				return nil, err
			}
			if !changes {
				continue
			}
			size := int64(f.Size)
			out.FilesToRewrite++
			out.Space += grownSize(size)
			if w.ahead.has(f.Number) {
				out.Ahead, out.Rewritten = out.Ahead+grownSize(size), out.Rewritten+size
			} else if !w.hasOnlyNewerVersions(name, f.Number) {
				out.Rewritten += size
			}
		}
	}
	// New SSTs, the records of the WAL with an index and a filter, and a MANIFEST like the old one.
	// The undo files need no space: they are hard links.
	const manifestBytes = 1 << 20
	indexAndFilter := out.LogBytes / 8
	out.Space += out.LogBytes + indexAndFilter + manifestBytes
	var err error
	out.LogChanges, err = w.logChanges(e)
	return out, err
}

// hasOnlyNewerVersions tells whether the properties of an SST show no version up to T.
func (w *Rewriter) hasOnlyNewerVersions(cf string, number uint64) bool {
	if cf != scan.CFWrite {
		return false
	}
	bounds, err := w.store.TimeBounds(cf)
	return err == nil && bounds.Of(number).Trust && bounds.Of(number).Min > w.options.T
}

// logChanges tells whether the rewind deletes or changes a record of the WAL.
func (w *Rewriter) logChanges(e *Effect) (bool, error) {
	for _, name := range w.store.DB.Names() {
		if name == scan.CFWrite {
			if e.logChanged { // Read has already examined this column family
				return true, nil
			}
			continue
		}
		rule := w.rule(name)
		if rule == nil {
			continue
		}
		it := w.store.DB.CF(name).Log().Iter()
		for ok := it.First(); ok; ok = it.Next() {
			decision, _, err := rule(it.Key(), it.Value())
			if err != nil {
				return false, err
			}
			if decision != recordKept {
				return true, nil
			}
		}
		if err := it.Err(); err != nil {
			return false, err
		}
	}
	return false, nil
}

// lookupBytes is what the lookup of a key reads: a block of TiKV's default size.
const lookupBytes = 32 << 10

// BytesToRead estimates how much Read reads for a rewind to t. quick and values are those of
// Options.
func BytesToRead(s *scan.Store, t mvcc.TS, quick, values bool) (n int64) {
	ssts, _ := describeSSTs(s) // the rewind will meet this error
	settled, files := settledSSTs(ssts, t), s.DB.CF(scan.CFWrite).Files()
	if len(settled) == 0 {
		if values {
			return s.DataBytes()
		}
		return s.SSTBytes(scan.CFWrite)
	}
	// Each changed row costs a lookup in the settled SSTs, until all blocks near them are read.
	rows := estimateChanged(ssts, t)
	var changed []keyrange.Span
	for i, f := range ssts {
		if !settled[f.number] {
			n += int64(files[i].Size)
		}
		if f.Trust && f.Max > t {
			changed = append(changed, keysOf(files[i]))
		}
	}
	if quick {
		return n
	}
	changed = keyrange.Union(changed)
	addLookups := func(cf string, isLookedUp func(number uint64) bool) {
		var near int64
		for _, f := range s.DB.CF(cf).Files() {
			if isLookedUp(f.Number) && keyrange.Touches(changed, keysOf(f)) {
				near += int64(f.Size)
			}
		}
		n += min(near, int64(rows*lookupBytes))
	}
	addLookups(scan.CFWrite, func(number uint64) bool { return settled[number] })
	addLookups(scan.CFDefault, func(uint64) bool { return values })
	return n
}

func keysOf(f rocks.LevelFile) keyrange.Span {
	return keyrange.Span{Start: f.Smallest.User, End: append(slices.Clip(f.Largest.User), 0)}
}

// BytesToLookUp estimates how much is read to find the previous versions of the changed rows, with
// their values.
func (e *Effect) BytesToLookUp() int64 { return min(e.RowsChanged*lookupBytes, e.RowFileBytes()) }
