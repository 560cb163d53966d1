package rewrite

import (
	"bytes"
	"context"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// To fold the WAL is to write its records into L0 SSTs, as a flush does, so that RocksDB has no WAL
// to replay. Write does that for each column family, and adds the new records of the repair. A rule
// (ruleFunc) drops the records that the rewind deletes.
//
// fold only assigns file and sequence numbers, and queues one job for each SST. The jobs later run
// in parallel, and add their SSTs to the draft of the MANIFEST edit.

const (
	// fewBytes is the size up to which new records go into the SST of the WAL.
	fewBytes = 2 << 20
	// Above fewBytes, the records go into about targetSSTs SSTs. With many SSTs, TiKV would
	// throttle writes.
	targetSSTs = 4
	// minSSTRecords is the size below which an SST is not worth its place on level 0.
	minSSTRecords = 1 << 18
)

// maxFilterKeys returns for how many keys the jobs of foldSpools may build Bloom filters at the
// same time. An SST writer holds some bytes for each key until it writes its filter. The filters
// get half of the memory limit, but at least room for minSSTRecords keys.
func (w *Rewriter) maxFilterKeys() int {
	if w.spill.Limit == 0 {
		return math.MaxInt
	}
	return int(max(w.spill.Limit/(2*sst.FilterBytesPerKey), minSSTRecords))
}

// fold adds the jobs that write the records of the WAL and the new records into L0 SSTs.
// The new records of rows and locks come from e, as spools: sorted buffers that can spill to disk.
// raft has the new records of the raft column family, or is nil.
func (p *draftWriter) fold(cf *rocks.CF, e *Effect, raft *rocks.Run) error {
	run := &rocks.Run{}
	if cf.Meta.Name == scan.CFRaft && raft != nil {
		run.Append(raft)
	}
	// A few new records join run, and go into the last SST of the WAL. Many get SSTs of their own.
	var large []rocks.Spools
	rows, locks := e.newRecords(cf.Meta.Name)
	for _, s := range []rocks.Spools{rows, locks} {
		n, size := s.Size()
		memory := p.rewriter.spill.Limit // for new records; 0: no limit
		exceedsMemory := memory > 0 && size > memory/4
		if size > fewBytes || exceedsMemory {
			recordsPerSST := min(max(n/targetSSTs, minSSTRecords), p.rewriter.maxFilterKeys())
			large = append(large, s.Split(recordsPerSST)...)
			continue
		}
		const noSeq = 0 // run.Number gives the records their sequence numbers
		if err := s.Each(noSeq, func(k ikey.Key, v []byte) error {
			run.Add(k, v)
			return nil
		}); err != nil {
			return err
		}
	}
	p.seq = run.Number(p.seq)
	run.Sort()
	p.foldLog(cf, run)
	if cf.Meta.Name == scan.CFWrite && e.Counters != nil { // the last SST has the newest records
		large = append(large, e.Counters)
	}
	for _, s := range large {
		p.foldSpools(cf, s)
	}
	return nil
}

// foldLog adds a job for each part of the WAL that fits into memory: each becomes an SST, as after
// a flush. The last one also gets the records of run.
func (p *draftWriter) foldLog(cf *rocks.CF, run *rocks.Run) {
	if cf.Log().Empty() && run.Empty() {
		return
	}
	chunks := cf.Log().Chunks()
	for i, c := range chunks {
		number, added := p.number, &rocks.Run{}
		p.number++
		if i == len(chunks)-1 {
			added = run
		}
		p.rewriter.expect(c.Bytes() + added.Bytes())
		p.jobs = append(p.jobs, func(ctx context.Context) error {
			defer p.rewriter.reportBytes(c.Bytes() + added.Bytes())
			noRewind := p.rewriter.options.T == mvcc.MaxTS
			// A chunk can also stand for an SST that a raft log entry ingests. Without a rewind,
			// take that file unchanged. The exception is a Used file: an interrupted ingest has
			// written a sequence number into it.
			if in := c.Ingested(); in != nil && !in.Used && noRewind {
				return p.ingest(cf.Meta.Name, c, number)
			}
			return p.foldChunk(ctx, cf, c, added, number)
		})
	}
}

// foldChunk writes one part of the WAL, without the records that the rewind deletes, into an L0
// SST. The SST also gets the records of added.
func (p *draftWriter) foldChunk(ctx context.Context, cf *rocks.CF, c *rocks.LogChunk,
	added *rocks.Run,
	number uint64) error {
	rule := p.rewriter.rule(cf.Meta.Name)
	// Rebuilt means that the MANIFEST was unusable, and was reconstructed from the SSTs.
	if p.rewriter.store.DB.Rebuilt != nil {
		v, err := cf.NewStreamOfLogs()
		if err != nil {
			return err
		}
		defer v.Close()
		rule = newestOnly(v, rule)
	}
	// Apply the rule before choosing the newest copy of each record: a dropped copy must not hide
	// an older one.
	it := rocks.Newest(rocks.Merge(added.Iter(), &ruleIter{Iter: c.Iter(), rule: rule}))
	defer it.Close()
	return p.writeLevel0(ctx, p.rewriter.foldOptions(cf, number), c.RangeDels(),
		func(add addFunc) error {
			for ok := it.First(); ok; ok = it.Next() {
				if err := add(it.Key(), it.Value()); err != nil {
					return err
				}
			}
			return it.Err()
		})
}

// foldSpools adds a job that writes an SST of new records. They share one sequence number, because
// each key has only one record.
func (p *draftWriter) foldSpools(cf *rocks.CF, s rocks.Spools) {
	number, seq := p.number, p.seq
	p.number, p.seq = number+1, seq+1
	p.jobs = append(p.jobs, func(ctx context.Context) error {
		o := p.rewriter.foldOptions(cf, number)
		// Wait for memory for the Bloom filter. If the filter can never fit, leave it out. TiKV
		// then only reads more, until it compacts the SST.
		if n, _ := s.Size(); n > p.rewriter.maxFilterKeys() {
			o.Filter = false
		} else {
			if err := p.filters.Acquire(ctx, int64(n)); err != nil {
				return context.Cause(ctx)
			}
			defer p.filters.Release(int64(n))
		}
		return p.writeLevel0(ctx, o, nil, func(add addFunc) error { return s.Each(seq, add) })
	})
}

// newestOnly returns a rule that drops the WAL records which a newer record has overwritten or
// deleted. The rule next, which may be nil, decides about the other records.
//
// Without the original MANIFEST, the WAL may have records that RocksDB has flushed long ago. Say
// the WAL has a key at sequence 5, and an L3 SST has it at sequence 9. RocksDB looks at L0 first,
// so a new L0 SST with the WAL record would bring the old value back.
func newestOnly(v *rocks.Stream, next ruleFunc) ruleFunc {
	return func(k ikey.Key, value []byte) (fate, []byte, error) {
		// v has the visible records. If it lacks the key of a record that is no tombstone, a later
		// record has deleted that key.
		there := v.Jump(k.User) && bytes.Equal(v.User(), k.User)
		deleted := !there && k.Kind != ikey.KindDelete && k.Kind != ikey.KindSingleDelete
		overwritten := there && v.Seq() > k.Seq
		if deleted || overwritten {
			return recordDropped, nil, v.Err()
		}
		if next == nil || v.Err() != nil {
			return recordKept, nil, v.Err()
		}
		return next(k, value)
	}
}

// ingest adds an SST that an ingest command of a raft log names. The SST does not change.
func (p *draftWriter) ingest(cf string, c *rocks.LogChunk, number uint64) error {
	level, err := c.Level()
	if err != nil {
		return err
	}
	db, in := p.rewriter.store.DB, c.Ingested()
	final := p.rewriter.store.FS.PathJoin(db.Dir, manifest.TableName(number))
	meta, now := in.Meta, uint64(p.rewriter.options.Now.Unix())
	meta.Number, meta.OldestAncesterTime, meta.FileCreationTime = number, now, now
	meta.ChecksumFunc = manifest.ChecksumFuncNone
	like, err := fsys.Like(p.rewriter.store.FS, db.State.Path)
	if err != nil {
		return err
	}
	p.mu.Lock()
	copied, err := p.sink.Link(in.Path, final, like)
	p.draft.Outputs[number] = final
	p.draft.Change.Add = append(p.draft.Change.Add, rocks.Added{CF: cf, Level: level, Meta: &meta})
	// A hard link needs no verification, because rocks.External has read the file. If Link had to
	// copy the file, readBack verifies the copy.
	p.draft.checked[number] = !copied
	if copied {
		p.draft.BytesWritten += int64(meta.Size)
	}
	p.mu.Unlock()
	if err != nil || !copied {
		return err
	}
	return p.readBack(cf, rocks.LevelFile{Level: level, FileMeta: &meta})
}

type addFunc = func(ikey.Key, []byte) error

// writeLevel0 writes one L0 SST with the records that fill adds, unless it would be empty.
func (p *draftWriter) writeLevel0(ctx context.Context, o sst.WriterOptions, dels []ikey.RangeDel,
	fill func(addFunc) error) error {
	out, records := p.newSST(o), 0
	defer out.abandon()
	err := fill(func(k ikey.Key, value []byte) error {
		records++
		if records%interruptInterval == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := out.open(); err != nil {
			return err
		}
		return out.Add(k, value)
	})
	if err != nil {
		return err
	}
	meta, err := out.finish(dels, likeManifest)
	if err != nil || meta == nil {
		return err
	}
	newSST := rocks.MetaOf(o.FileNumber, *meta, nil, p.rewriter.options.Now)
	p.mu.Lock()
	p.draft.Change.Add = append(p.draft.Change.Add,
		rocks.Added{CF: o.CFName, Level: 0, Meta: newSST})
	p.mu.Unlock()
	return p.readBack(o.CFName, rocks.LevelFile{FileMeta: newSST})
}

// ruleIter is an iterator that applies a rule: it skips dropped records and returns changed values.
type ruleIter struct {
	ikey.Iter
	rule ruleFunc
	// value replaces the value of the current record if changed is true. err is the error of the
	// rule. skipDropped sets all three.
	value   []byte
	changed bool
	err     error
}

func (r *ruleIter) First() bool             { return r.skipDropped(r.Iter.First()) }
func (r *ruleIter) SeekGE(user []byte) bool { return r.skipDropped(r.Iter.SeekGE(user)) }
func (r *ruleIter) Next() bool              { return r.skipDropped(r.Iter.Next()) }

// skipDropped moves on until the rule keeps or changes the current record. ok tells whether there
// is a current record.
func (r *ruleIter) skipDropped(ok bool) bool {
	for ; ok && r.rule != nil; ok = r.Iter.Next() {
		f, v, err := r.rule(r.Iter.Key(), r.Iter.Value())
		if err != nil {
			r.err = err
			return false
		}
		r.changed, r.value = f == recordChanged, v
		if f != recordDropped {
			return true
		}
	}
	return ok
}

func (r *ruleIter) Value() []byte {
	if r.changed {
		return r.value
	}
	return r.Iter.Value()
}

func (r *ruleIter) Err() error {
	if r.err != nil {
		return r.err
	}
	return r.Iter.Err()
}

// foldOptions are the options of a new L0 SST: those of the newest SST of the column family, or
// TiKV's defaults.
func (w *Rewriter) foldOptions(cf *rocks.CF, number uint64) sst.WriterOptions {
	o, names := w.likeNewest(cf)
	// Without this collector, TiKV's TTL checker skips the SST, and the SST does not show that its
	// values end with an expiry time.
	if api, _ := w.store.Layout.LastAPI(); api == raftstate.APIV1TTL &&
		cf.Meta.Name == scan.CFDefault && !slices.Contains(names, mvcc.TTLCollectorName) {
		names = append(names, mvcc.TTLCollectorName)
	}
	o.CFID, o.CFName = cf.Meta.ID, cf.Meta.Name // ingested SSTs can have others
	now := uint64(w.options.Now.Unix())
	o.FileNumber, o.CreationTime, o.OldestKeyTime, o.FileCreationTime = number, now, now, now
	o.Collectors = w.collectors(cf.Meta.Name, names, nil)
	return o
}

// likeNewest returns the options of the newest SST of a column family, and the names of its
// collectors.
func (w *Rewriter) likeNewest(cf *rocks.CF) (sst.WriterOptions, []string) {
	var newest *manifest.FileMeta
	for _, f := range cf.Files() {
		if !w.options.Damaged[f.Number] && (newest == nil || f.Number > newest.Number) {
			newest = f.FileMeta
		}
	}
	if newest != nil {
		if r, done, err := cf.Table(newest); err == nil {
			defer done()
			return sst.OptionsLike(r), collectorNames(r.Props().Collectors)
		}
	}
	return w.defaults(cf)
}

// defaults returns TiKV's default options of a column family, and the names of its collectors
// (tikv/tikv src/config/mod.rs).
func (w *Rewriter) defaults(cf *rocks.CF) (sst.WriterOptions, []string) {
	o := sst.WriterOptions{CFID: cf.Meta.ID, CFName: cf.Meta.Name, Filter: true,
		PrefixExtractor: "nullptr"}
	var names []string
	switch cf.Meta.Name {
	case scan.CFWrite:
		o.PrefixExtractor = "FixedSuffixSliceTransform"
		names = []string{mvcc.MVCCCollectorName, mvcc.RangeCollectorName}
	case scan.CFDefault:
		names = []string{mvcc.RangeCollectorName}
		if w.rawV2 {
			names = append(names, mvcc.RawMVCCCollectorName)
		}
	case scan.CFLock:
		o.PrefixExtractor = "NoopSliceTransform"
		names = []string{mvcc.RangeCollectorName}
	case scan.CFRaft:
		o.PrefixExtractor = "NoopSliceTransform"
	}
	if w.titan {
		names = append(names, sst.NewBlobCollector().Name())
	}
	return o, names
}

// collectors returns the property collectors of the given names, so that new SSTs have the same
// properties as TiKV's own. It skips unknown names: TiKV can handle a missing property, but trusts
// a wrong one.
//
// oldProps are the properties of the SST that the new one replaces; nil if it replaces none. A
// replacement gets the properties about stale versions only if the old SST has them.
func (w *Rewriter) collectors(cf string, names []string,
	oldProps map[string]string) []sst.Collector {
	config := engine.CFConfig{PropSizeIndexDistance: engine.DefaultPropSizeIndexDistance,
		PropKeysIndexDistance: engine.DefaultPropKeysIndexDistance}
	if cfg := w.store.Layout.Config; cfg != nil {
		if have, ok := cfg.KV.CFs[cf]; ok {
			config = have
		}
	}
	withStaleTS := w.withStaleTSProps
	if oldProps != nil {
		_, withStaleTS = oldProps["tikv.newest_stale_version_ts"]
	}
	var out []sst.Collector
	for _, n := range names {
		switch n {
		case mvcc.MVCCCollectorName:
			out = append(out, mvcc.NewMVCCCollector(mvcc.MVCCOptions{StaleTS: withStaleTS}))
		case mvcc.RangeCollectorName:
			out = append(out, mvcc.NewRangeCollector(mvcc.RangeOptions{
				SizeDistance: config.PropSizeIndexDistance,
				KeysDistance: config.PropKeysIndexDistance}))
		case mvcc.RawMVCCCollectorName:
			out = append(out, mvcc.NewRawMVCCCollector(mvcc.RawMVCCOptions{
				MVCCOptions: mvcc.MVCCOptions{StaleTS: withStaleTS},
				Now:         uint64(w.options.Now.Unix())}))
		case mvcc.TTLCollectorName:
			out = append(out, mvcc.NewTTLCollector())
		case sst.NewBlobCollector().Name():
			out = append(out, sst.NewBlobCollector())
		}
	}
	return out
}

// ReadPlacesOfIngests reads the blocks that decide on the levels of the ingested tables. A repair
// then meets their damage before it writes.
func ReadPlacesOfIngests(db *rocks.DB) error {
	for _, cf := range db.Names() {
		for _, c := range db.CF(cf).Log().Chunks() {
			if c.Ingested() == nil {
				continue
			}
			if _, err := c.Level(); err != nil {
				return err
			}
		}
	}
	return nil
}
