package rewrite

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// fold writes the records of the WAL and the new records of run into L0 tables. It writes one table
// for each part of the WAL that fits into memory, as flushes would have done.
func (p *physical) fold(name string, run *rocks.Run) error {
	cf := p.w.store.DB.CF(name)
	if cf.Log().Empty() && run.Empty() {
		return nil
	}
	p.w.expect(cf.Log().Bytes() + run.Bytes())
	defer p.w.progress(cf.Log().Bytes() + run.Bytes())
	rule := p.w.rule(name)
	if p.w.store.DB.Rebuilt != nil {
		v, err := cf.NewStreamOfLogs()
		if err != nil {
			return err
		}
		defer v.Close()
		rule = newestOnly(v, rule)
	}
	chunks := cf.Log().Chunks()
	for i, c := range chunks {
		if in := c.Ingested(); in != nil && !in.Used && p.w.o.T == mvcc.MaxTS {
			if err := p.ingest(name, c); err != nil {
				return err
			}
			continue
		}
		// Apply the rule before choosing the newest copy of each record: a dropped copy must not
		// hide an older one.
		var it ikey.Iter = &ruled{Iter: c.Iter(), rule: rule}
		if i == len(chunks)-1 {
			it = rocks.Merge(run.Iter(), it)
		}
		if err := p.level0(cf, rocks.Newest(it), c.RangeDels()); err != nil {
			return err
		}
	}
	return nil
}

// newestOnly drops the records of the WAL that are not the newest ones of their keys. Without the
// MANIFEST, it is not known which records are in tables already. A table of level 0 with an older
// record would hide the newer one in a table below. Then the next rule, if any, decides.
func newestOnly(v *rocks.Stream, next ruleFunc) ruleFunc {
	return func(k ikey.Key, value []byte) (fate, []byte, error) {
		there := v.Jump(k.User) && bytes.Equal(v.User(), k.User)
		deleted := !there && k.Kind != ikey.KindDelete && k.Kind != ikey.KindSingleDelete
		if deleted || there && v.Seq() > k.Seq {
			return recordDropped, nil, v.Err()
		}
		if next == nil || v.Err() != nil {
			return recordKept, nil, v.Err()
		}
		return next(k, value)
	}
}

// ingest adds a table that an ingest command of a raft log names. The table does not change.
func (p *physical) ingest(cf string, c *rocks.LogChunk) error {
	level, err := c.Level()
	if err != nil {
		return err
	}
	db, in := p.w.store.DB, c.Ingested()
	number := p.number.Add(1) - 1
	final := p.w.store.FS.PathJoin(db.Dir, manifest.TableName(number))
	meta, now := in.Meta, uint64(p.w.o.Now.Unix())
	meta.Number, meta.OldestAncesterTime, meta.FileCreationTime = number, now, now
	meta.ChecksumFunc = manifest.ChecksumFuncNone
	like, err := base.Like(p.w.store.FS, db.State.Path)
	if err != nil {
		return err
	}
	copied, err := p.sink.Link(in.Path, final, like)
	if err != nil {
		return err
	}
	p.d.Outputs[number] = final
	p.d.Change.Add = append(p.d.Change.Add, rocks.Added{CF: cf, Level: level, Meta: &meta})
	if !copied {
		p.d.checked[number] = true // rocks.External has read it, and nothing was written
		return nil
	}
	p.d.BytesWritten += int64(meta.Size)
	return p.readBack(cf, rocks.LevelFile{Level: level, FileMeta: &meta})
}

// level0 writes one L0 table and closes the iterator.
func (p *physical) level0(cf *rocks.CF, it ikey.Iter, dels []ikey.RangeDel) error {
	defer it.Close()
	name, number := cf.Meta.Name, p.number.Add(1)-1
	meta, err := p.table(p.w.foldOptions(cf, number), func(out *tableOut) error {
		return out.merge(p.ctx, it)
	}, dels)
	if err != nil || meta == nil {
		return err
	}
	now := rocks.MetaOf(number, *meta, nil, p.w.o.Now)
	p.d.Change.Add = append(p.d.Change.Add, rocks.Added{CF: name, Level: 0, Meta: now})
	return p.readBack(name, rocks.LevelFile{FileMeta: now})
}

// foldFiles writes the new records that did not fit into memory into L0 tables, and returns the
// next free sequence number. The records of a table share one sequence number, because each key has
// only one new record.
func (p *physical) foldFiles(name string, files []rocks.SpoolFile, seq uint64) (uint64, error) {
	cf := p.w.store.DB.CF(name)
	// The writer holds some bytes of every key until it writes the filter. Use at most half of the
	// memory for them.
	limit := int(max(p.w.spill.Limit/(2*sst.FilterBytesPerKey), 1<<18))
	for len(files) > 0 {
		n, records := 0, 0
		for n < len(files) && (n == 0 || records+files[n].Records <= limit) {
			records += files[n].Records
			n++
		}
		if err := p.level0(cf, &concat{fs: p.w.store.FS, files: files[:n], seq: seq},
			nil); err != nil {
			return 0, err
		}
		files = files[n:]
		seq++
	}
	return seq, nil
}

// concat iterates over the files of a spool one after the other.
type concat struct {
	ikey.Iter
	fs    base.FS
	files []rocks.SpoolFile
	seq   uint64
	err   error
}

func (c *concat) First() bool { return c.settle(false) }
func (c *concat) Next() bool  { return c.settle(c.Iter.Next()) }

// settle opens the next file that has a record.
func (c *concat) settle(ok bool) bool {
	for !ok {
		if c.err = c.Close(); c.err != nil || len(c.files) == 0 {
			return false
		}
		if c.Iter, c.err = rocks.SpoolIter(c.fs, c.files[0].Path, c.seq); c.err != nil {
			c.Iter = nil
			return false
		}
		c.files = c.files[1:]
		ok = c.Iter.First()
	}
	return true
}

func (c *concat) Err() error { return c.err }

func (c *concat) Close() error {
	if c.Iter == nil {
		return nil
	}
	err := c.Iter.Err()
	if e := c.Iter.Close(); err == nil {
		err = e
	}
	c.Iter = nil
	return err
}

// ruled is an iterator that applies a rule: it skips dropped records and returns changed values.
type ruled struct {
	ikey.Iter
	rule    ruleFunc
	value   []byte
	changed bool
	err     error
}

func (r *ruled) First() bool             { return r.settle(r.Iter.First()) }
func (r *ruled) SeekGE(user []byte) bool { return r.settle(r.Iter.SeekGE(user)) }
func (r *ruled) Next() bool              { return r.settle(r.Iter.Next()) }

func (r *ruled) settle(ok bool) bool {
	for ; ok && r.rule != nil; ok = r.Iter.Next() {
		f, v, err := r.rule(r.Iter.Key(), r.Iter.Value())
		if err != nil {
			r.err = err
			return false
		}
		if r.changed, r.value = f == recordChanged, v; f != recordDropped {
			return true
		}
	}
	return ok
}

func (r *ruled) Value() []byte {
	if r.changed {
		return r.value
	}
	return r.Iter.Value()
}

func (r *ruled) Err() error {
	if r.err != nil {
		return r.err
	}
	return r.Iter.Err()
}

// foldOptions are the options of a new L0 table: those of the newest table of the column family, or
// TiKV's defaults.
func (w *Rewriter) foldOptions(cf *rocks.CF, number uint64) sst.WriterOptions {
	o, names := w.likeNewest(cf)
	o.CFID, o.CFName = cf.Meta.ID, cf.Meta.Name // ingested tables can have others
	now := uint64(w.o.Now.Unix())
	o.FileNumber, o.CreationTime, o.OldestKeyTime, o.FileCreationTime = number, now, now, now
	o.Collectors = w.collectors(cf.Meta.Name, names, nil)
	return o
}

// likeNewest returns the options of the newest table of a column family, and the names of its
// collectors.
func (w *Rewriter) likeNewest(cf *rocks.CF) (sst.WriterOptions, []string) {
	var newest *manifest.FileMeta
	for _, f := range cf.Files() {
		if !w.o.Damaged[f.Number] && (newest == nil || f.Number > newest.Number) {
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

// collectors returns the property collectors of the given names, so that new tables have the same
// properties as TiKV's own. It skips unknown names: TiKV can handle a missing property, but trusts
// a wrong one.
func (w *Rewriter) collectors(cf string, names []string, old map[string]string) []sst.Collector {
	c := engine.CFConfig{PropSizeIndexDistance: engine.DefaultPropSizeIndexDistance,
		PropKeysIndexDistance: engine.DefaultPropKeysIndexDistance}
	if cfg := w.store.Layout.Config; cfg != nil {
		if have, ok := cfg.KV.CFs[cf]; ok {
			c = have
		}
	}
	stale := w.staleTS
	if old != nil {
		_, stale = old["tikv.newest_stale_version_ts"]
	}
	var out []sst.Collector
	for _, n := range names {
		switch n {
		case mvcc.MVCCCollectorName:
			out = append(out, mvcc.NewMVCCCollector(mvcc.MVCCOptions{StaleTS: stale}))
		case mvcc.RangeCollectorName:
			out = append(out, mvcc.NewRangeCollector(mvcc.RangeOptions{
				SizeDistance: c.PropSizeIndexDistance, KeysDistance: c.PropKeysIndexDistance}))
		case mvcc.RawMVCCCollectorName:
			out = append(out, mvcc.NewRawMVCCCollector(mvcc.RawMVCCOptions{
				MVCCOptions: mvcc.MVCCOptions{StaleTS: stale}, Now: uint64(w.o.Now.Unix())}))
		case mvcc.TTLCollectorName:
			out = append(out, mvcc.NewTTLCollector())
		case sst.NewBlobCollector().Name():
			out = append(out, sst.NewBlobCollector())
		}
	}
	return out
}
