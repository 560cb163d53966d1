// Package rewrite writes the SSTs of a stopped store again, without the versions that are newer
// than a timestamp T.
package rewrite

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

const (
	// timestampBytes is the length of the timestamp at the end of a key.
	timestampBytes = 8
	// interruptInterval is the number of records after which a loop checks for an interruption.
	interruptInterval = 4096
)

// Options of a Rewriter.
type Options struct {
	T mvcc.TS
	// Served are the key ranges whose changes are also counted apart, in Effect.Served. They must
	// be sorted and disjoint.
	Served []keyrange.Span
	// Values makes Read look up the value of every row that a reader finds at T. If Read skips
	// settled SSTs, it looks up only the rows that the rewind changes.
	Values bool
	// Garbage are sorted, disjoint key ranges that no reader reaches. Values skips them.
	Garbage []keyrange.Span
	// ReadAll makes Read read the "settled" SSTs, too. These have only old records, and Read
	// usually skips them.
	ReadAll bool
	// Quick makes Read skip the settled SSTs even for the changed rows, apart from a sample. It
	// excludes Values.
	Quick bool
	// Memory is the maximum memory of the passes, in bytes; 0 means no limit. Records that do not
	// fit are written into the spill directory, which has the store's temporary files.
	Memory int64
	// Threads is the maximum number of goroutines of a pass; 0 means one for each core.
	Threads int
	// NoBlockCopy encodes every block again, even if none of its records changes: for tests.
	NoBlockCopy bool
	// Ahead makes Read write new SSTs into the spill directory, where Write takes them. Set it if
	// nobody has to confirm the effect.
	Ahead bool
	// Damaged are SSTs to write again without the parts that cannot be read. The store must be
	// open with SkipDamage.
	Damaged map[uint64]bool
	// Now is the creation time of new SSTs.
	Now time.Time
	// Meter counts the bytes that the passes must read, and those that they have read. It can be
	// nil.
	Meter *scan.Meter
}

// Rewriter writes the SSTs of one opened store again, without the versions newer than T. It works
// in three steps. Read, the logical pass, counts the changes and finds the SSTs that have them.
// Write, the physical pass, writes the new SSTs. Stage verifies them, and writes the MANIFEST.
//
// This file has the setup, and the rules for a single record. A record "above T" has a newer
// timestamp in its key, and is dropped. An older record can have a gc_fence, TiKV's pointer to the
// commit_ts of the next version. If that version is above T, the rewind clears the gc_fence.
type Rewriter struct {
	store   *scan.Store
	options Options

	// candidates are the numbers of the write-CF SSTs that may hold a record above T.
	// rawCandidates are those of the default CF that may hold an API V2 raw entry above T. No other
	// SST is rewritten.
	candidates, rawCandidates map[uint64]bool
	// changed counts the records that the rewind deletes or changes in each candidate; nil before
	// the logical pass has found them.
	changed map[uint64]uint64
	// gcFenced are the candidates with a gc_fence above T on a record that is kept.
	gcFenced map[uint64]bool
	// settled are the write-CF SSTs that are too old to change, so that Read leaves them out.
	// settledRows estimates their rows, and settledServed those in Options.Served. findSettled sets
	// all three.
	settled                    map[uint64]bool
	settledRows, settledServed int64
	// guessesPerLookup is the number of changed rows for which one of that sample stands.
	guessesPerLookup int64

	rawV2            bool // the store uses API V2, so it may have raw entries; set by New
	withStaleTSProps bool // new SSTs get the stale-version properties
	titan            bool // new SSTs get the properties of Titan's collector

	ahead *aheadWriter // nil unless SSTs are written ahead

	spill         rocks.Spill
	finishedBytes atomic.Int64 // bytes of new records in memory, of finished shards
	absentRoom    atomic.Int64 // the memory that is left for Effect.ExistedAt
	rowFiles      []RowFile
	regions       func() scan.RegionFinder
}

// KeepAll returns a Rewriter that keeps all records of the SSTs. It only adds new ones.
func KeepAll(s *scan.Store, o Options) *Rewriter {
	return &Rewriter{store: s, options: o, withStaleTSProps: true, titan: s.Titan != nil}
}

// New returns a Rewriter that rewinds a store to o.T. It reads the properties of the SSTs to find
// those that it may have to rewrite.
func New(ctx context.Context, s *scan.Store, o Options) (*Rewriter, error) {
	w := &Rewriter{store: s, options: o, candidates: map[uint64]bool{},
		rawCandidates:    map[uint64]bool{},
		withStaleTSProps: true,
		titan:            s.Titan != nil, spill: s.Spill(), rowFiles: listRowFiles(s),
		regions: sync.OnceValue(s.RegionFinder)}
	w.rawV2 = s.HasRawV2()
	sample, err := w.findCandidates(scan.CFWrite, w.candidates)
	if err != nil {
		return nil, err
	}
	// New SSTs get the same optional properties as the newest SST of the store.
	if sample != nil {
		_, w.withStaleTSProps = sample.User["tikv.newest_stale_version_ts"]
		w.titan = slices.Contains(collectorNames(sample.Collectors), sst.NewBlobCollector().Name())
	}
	if w.rawV2 {
		if _, err := w.findCandidates(scan.CFDefault, w.rawCandidates); err != nil {
			return nil, err
		}
	}
	return w, w.findSettled()
}

// findCandidates adds to set the SSTs of a column family, except those whose properties prove that
// they hold nothing above T. It returns the properties of the newest SST as a sample of what this
// TiKV writes; nil without an SST.
func (w *Rewriter) findCandidates(cfName string, set map[uint64]bool) (*sst.Properties, error) {
	bounds, err := w.store.TimeBounds(cfName)
	if err != nil {
		return nil, err
	}
	for _, f := range w.store.DB.CF(cfName).Files() {
		// b.Max, the newest timestamp in the SST, is valid only if b.Trust is set.
		if b := bounds.Of(f.Number); !b.Trust || b.Max > w.options.T {
			set[f.Number] = true
		}
	}
	if bounds.Newest == nil {
		return nil, nil
	}
	r, done, err := w.store.DB.CF(cfName).Table(bounds.Newest)
	if err != nil {
		return nil, err
	}
	return r.Props(), done()
}

// memoryPerThread is the memory that one goroutine of a pass may need for its buffers, and for
// those of two writers.
const memoryPerThread = 16 << 20

// Threads returns the number of goroutines of a pass.
func (w *Rewriter) Threads() int {
	n := w.options.Threads
	if n <= 0 {
		n = runtime.GOMAXPROCS(0)
	}
	if w.options.Memory > 0 {
		n = min(n, max(1, int(w.options.Memory/memoryPerThread)))
	}
	return n
}

// writers returns how many SSTs are written at the same time. There are more writers than cores
// because some of them wait for the disk.
func (w *Rewriter) writers() int { return 2 * w.Threads() }

// parallelShards returns how many shards, the key ranges of the logical pass, are read at the same
// time. With Options.Ahead the readers also write SSTs. Their number then rises to that of the
// writers, as far as Options.Memory has room.
func (w *Rewriter) parallelShards() int {
	n := w.Threads()
	if w.ahead != nil {
		n = max(n, min(w.writers(), int(w.options.Memory/memoryPerThread)))
	}
	return n
}

// Phase begins a phase of the progress display. The passes of w report their bytes to it until end
// is called.
func (w *Rewriter) Phase(name string) (end func()) {
	ph := progress.Begin(w.store.FS, name).Needs(progress.Bytes, 0, "")
	before := w.options.Meter
	w.options.Meter = ph.Meter
	return func() { w.options.Meter = before; ph.End() }
}

// isCandidate tells whether an SST of a column family may hold a record above T.
func (w *Rewriter) isCandidate(cf string, number uint64) bool {
	switch cf {
	case scan.CFWrite:
		return w.candidates[number]
	case scan.CFDefault:
		return w.rawCandidates[number]
	}
	return false
}

// candidateBytes returns the size of the SSTs that the physical pass may have to rewrite.
func (w *Rewriter) candidateBytes() (n int64) {
	for _, name := range w.store.DB.Names() {
		for _, f := range w.store.DB.CF(name).Files() {
			// w.changed is nil before the logical pass. Until then, any candidate may change.
			knownUnchanged := name == scan.CFWrite && w.changed != nil && w.changed[f.Number] == 0
			if w.isCandidate(name, f.Number) && !knownUnchanged {
				n += int64(f.Size)
			}
		}
	}
	return n
}

// expect tells the meter that the passes must read n more bytes.
func (w *Rewriter) expect(n int64) {
	if w.options.Meter != nil {
		w.options.Meter.Total.Add(n)
	}
}

// reportBytes tells the meter that the passes have read n bytes.
func (w *Rewriter) reportBytes(n int64) {
	if w.options.Meter != nil {
		w.options.Meter.Done.Add(n)
	}
}

// fate is what happens to one physical record of an SST or of the WAL. It depends on this record
// alone, not on newer or older copies.
type fate uint8

const (
	recordKept fate = iota
	recordDropped
	recordChanged
)

// writeFate decides the records of the write column family. It drops every record above T,
// tombstones included: if a hidden Put above T lost its tombstone, TiKV's GC compaction filter
// would find the Put and delete older versions.
//
// It remembers the prefix of the last row, so that it checks the encoding of a key once for each
// row. It is for one goroutine.
type writeFate struct {
	w   *Rewriter
	row []byte // prefix of the last transactional key
}

// of returns the fate of a record, and with recordChanged its new value.
func (f *writeFate) of(k ikey.Key, value []byte) (fate, []byte, error) {
	n := len(k.User) - timestampBytes // the length of the key without its timestamp
	// The common case needs no decoding: a bare record has no gc_fence.
	if n > 0 && mvcc.KeyTS(k.User) <= f.w.options.T && mvcc.IsBareWrite(value) {
		return recordKept, nil, nil
	}
	// Check the encoding of the key, once for each row.
	if n <= 0 || n != len(f.row) || !bytes.Equal(k.User[:n], f.row) {
		prefix, _, ok := mvcc.SplitKey(k.User)
		if !ok {
			// not a transactional key: it has no timestamp
			return recordKept, nil, nil
		}
		f.row = append(f.row[:0], prefix...)
	}
	if mvcc.KeyTS(k.User) > f.w.options.T {
		return recordDropped, nil, nil
	}
	// The record stays. It changes only if it has a gc_fence above T.
	if k.Kind != ikey.KindPut {
		return recordKept, nil, nil
	}
	p, err := mvcc.PeekWrite(value)
	if err != nil {
		return recordKept, nil, f.decodeError(k.User, value, err)
	}
	if p.Rewind(f.w.options.T, mvcc.KeyTS(k.User)) == mvcc.ClearGCFence {
		return recordChanged, p.WithoutGCFence(value), nil
	}
	return recordKept, nil, nil
}

// decodeError decides whether a write record that does not decode stops the rewind. why is the
// error of the decoder. The record matters only if a reader would find it. It is harmless if a
// newer record with the same key hides it, such as a tombstone from mend.
func (f *writeFate) decodeError(key, value []byte, why error) error {
	visible, _, there, err := f.w.store.DB.CF(scan.CFWrite).Get(key)
	// In a healed store, an unreadable key lies in a known gap, and counts as deleted.
	if f.w.store.Healed && errs.Unreadable(err) {
		return nil
	}
	if !there || !bytes.Equal(visible, value) {
		return err
	}
	return f.w.store.BadRecord("read write record", scan.CFWrite, key, why)
}

// rawFate decides the records of the default column family in an API V2 store. It drops all raw
// entries above T, even hidden ones: TiKV's raw compaction filter would find them, and delete older
// versions. It keeps the values of transactional rows, because a rewind deletes these with
// tombstones.
func (w *Rewriter) rawFate(k ikey.Key, _ []byte) (fate, []byte, error) {
	if ts, ok := rawTS(k.User); ok && ts > w.options.T {
		return recordDropped, nil, nil
	}
	return recordKept, nil, nil
}

// rawTS returns the timestamp of an API V2 raw entry's key; false for other keys.
func rawTS(key []byte) (mvcc.TS, bool) {
	prefix, ts, ok := mvcc.SplitKey(key)
	if !ok || len(prefix) < 2 || !mvcc.IsRawV2Prefix(prefix) {
		return 0, false
	}
	return ts, true
}

// rule returns the function that decides the records of a column family; nil if all are kept. The
// function is for one goroutine.
func (w *Rewriter) rule(cf string) func(ikey.Key, []byte) (fate, []byte, error) {
	switch {
	case w.options.T == mvcc.MaxTS: // no rewind
		return nil
	case cf == scan.CFWrite:
		return (&writeFate{w: w}).of
	case cf == scan.CFDefault && w.rawV2:
		return w.rawFate
	}
	return nil
}

// fates says what happens to each record of a batch.
type fates struct {
	// drop has a flag for each record, and dropped counts the set flags. reset clears the fields
	// before each batch, and a batchRule fills them.
	drop    []bool
	dropped int
	changed []changedRecord // in order
}

type changedRecord struct {
	i     int
	value []byte
}

func (f *fates) reset(n int) {
	f.drop = append(f.drop[:0], make([]bool, n)...)
	f.dropped, f.changed = 0, f.changed[:0]
}

// batchRule decides the records of a batch.
type batchRule func(*sst.Batch, *fates) error

// batchRule returns the rule for the batches of one SST, in order. If the SST has no gc_fence
// above T, the rule reads only the keys.
func (w *Rewriter) batchRule(cf string, file rocks.LevelFile, rule ruleFunc) batchRule {
	if rule == nil { // the SST is damaged, and keeps all records that can be read
		return func(*sst.Batch, *fates) error { return nil }
	}
	if cf == scan.CFWrite && w.changed != nil && !w.gcFenced[file.Number] {
		return w.dropAbove
	}
	return eachRecord(rule)
}

// eachRecord applies a rule to each record of a batch.
func eachRecord(rule ruleFunc) batchRule {
	return func(b *sst.Batch, f *fates) error {
		for i := range f.drop {
			switch fate, v, err := rule(b.Key(i), b.Value(i)); {
			case err != nil:
				return err
			case fate == recordDropped:
				f.drop[i] = true
				f.dropped++
			case fate == recordChanged:
				f.changed = append(f.changed, changedRecord{i, v})
			}
		}
		return nil
	}
}

// dropAbove drops the transactional records above T. It is the fast form of writeFate for SSTs
// without a gc_fence above T: TestLogicalPassShortcuts compares both.
func (w *Rewriter) dropAbove(b *sst.Batch, f *fates) error {
	rowLen := -1 // length of the row's prefix; -1: not a transactional key
	for i := range f.drop {
		key := b.User(i)
		n := len(key) - timestampBytes
		sameRow := i > 0 && rowLen == n && b.Shares(i, n)
		if !sameRow {
			rowLen = -1
			if isTxnKey(key) {
				rowLen = n
			}
		}
		if rowLen >= 0 && mvcc.KeyTS(key) > w.options.T {
			f.drop[i] = true
			f.dropped++
		}
	}
	return nil
}

func isTxnKey(key []byte) bool {
	_, _, ok := mvcc.SplitKey(key)
	return ok
}

func collectorNames(prop string) []string {
	prop = strings.Trim(prop, "[]")
	if prop == "" {
		return nil
	}
	return strings.Split(prop, ",")
}
