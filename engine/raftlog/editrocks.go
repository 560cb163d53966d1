package raftlog

import (
	"errors"
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file handles raft logs that TiKV keeps in a RocksDB, and not in raft-engine. rockskv.go
// reads the records. rocksEdit implements Edit: it writes one new SST and a new MANIFEST.

// defaultCF is the one column family of a raft RocksDB.
const defaultCF = "default"

// dbStore is a raft RocksDB that can be changed.
type dbStore struct {
	rocksStore
	db *rocks.DB
	// ownsDB is set if this package has opened db. Then Close closes it.
	ownsDB bool
}

func (s *dbStore) Close() error {
	if k, ok := s.kv.(*dbKV); ok && k.stream != nil {
		_ = k.stream.Close() // its errors concerned single lookups
		k.stream = nil
	}
	if s.ownsDB {
		return s.db.Close()
	}
	return nil
}

// rocksEdit adds one L0 SST to a raft RocksDB. The SST has the content of the WALs and the
// changed records on top. The WALs must be removed in the same step: RocksDB reads replayed records
// first, whatever their sequence numbers are. All changes take effect when CURRENT is replaced.
type rocksEdit struct {
	s *dbStore
	b *Batch
	// outcomes are the expected states of the regions that b changes.
	outcomes []*outcome
	now      time.Time

	// rewriteAll: the new SST has every readable record of the store, and replaces all other SSTs.
	rewriteAll bool

	// run has the puts and deletions that b needs, and deleted counts the deletions. planRocks sets
	// both.
	run     *rocks.Run
	deleted int
	// sstPath and number name the new SST. The new MANIFEST gets number+1.
	sstPath string
	number  uint64
	// after is the version that the new MANIFEST describes. Stage sets it.
	after *manifest.State
}

// planRocks computes the records of the batch b, and writes nothing. outcomes are the states that
// the changed regions must have afterwards. With rewriteAll, the edit replaces all SSTs, and
// accepts damaged write-ahead logs.
func planRocks(s *dbStore, b *Batch, outcomes []*outcome, now time.Time, rewriteAll bool) (
	Edit, error) {
	p := &rocksEdit{s: s, b: b, outcomes: outcomes, now: now, run: &rocks.Run{},
		rewriteAll: rewriteAll}
	if p.Empty() {
		return p, nil
	}
	if err := s.db.Log.Err(); err != nil && !rewriteAll {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "plan raft edit", Path: s.db.WALDir,
			Err:    err,
			Reason: "the write-ahead logs of the raft database are damaged"}
	}
	for _, name := range s.db.Names() {
		if name != defaultCF && !s.db.CF(name).Log().Empty() {
			return nil, errs.Unsupportedf(s.db.Dir, "the raft database has the column family %q "+
				"with records in its write-ahead logs", name)
		}
	}
	// Collect the records of the new SST. Their sequence numbers follow all existing ones.
	for _, o := range outcomes {
		if err := p.addRecords(o); err != nil {
			return nil, err
		}
	}
	if end := p.run.Number(s.db.LastSeq + 1); end > ikey.MaxSeq {
		return nil, errs.Unsupportedf(s.db.Dir, "the sequence numbers are used up")
	}
	p.run.Sort()
	var err error
	if p.number, err = s.db.FreeNumber(); err != nil {
		return nil, err
	}
	p.sstPath = s.db.FS.PathJoin(s.db.Dir, manifest.TableName(p.number))
	return p, nil
}

// addRecords turns the outcome of one region into puts and deletions, one for each key that
// changes.
//
// The new log has the old entries [o.first, o.keepBelow), followed by o.added. For example, the log
// has 6 to 20, keepBelow is 15, and 15 and 16 are added. addRecords puts these two, and deletes 17
// to 20. The RaftLocalState is replaced if o.put has one, and otherwise deleted if o.cleaned is
// set.
func (p *rocksEdit) addRecords(o *outcome) error {
	put := func(key, value []byte) { p.run.Add(ikey.Key{User: key, Kind: ikey.KindPut}, value) }
	del := func(key []byte) {
		p.run.Add(ikey.Key{User: key, Kind: ikey.KindDelete}, nil)
		p.deleted++
	}
	for _, pair := range o.put {
		if k := pair.key; k != stateKey {
			return &errs.Error{Class: errs.ErrUnsupported, Op: "plan raft edit", Path: p.s.db.Dir,
				Region: o.region,
				Reason: fmt.Sprintf("a raft database has no place for the key %X", k)}
		}
	}
	// Delete every entry that is neither kept nor written again. Also delete entries that no reader
	// uses: a later conversion to raft-engine would fail on a gap.
	from := uint64(0)
	if o.keepBelow > o.first {
		from = o.keepBelow
	}
	var addFirst, addEnd uint64
	if n := len(o.added); n > 0 {
		addFirst, addEnd = o.added[0].Index, o.added[n-1].Index+1
	}
	// The key of a region's raft state sorts after the keys of all its entries.
	err := p.s.kv.Scan(raftstate.RaftLogKey(o.region, from), raftstate.RaftStateKey(o.region),
		func(key, _ []byte) error {
			kind, _, index, ok := raftstate.ParseLocalKey(key)
			if !ok || kind != raftstate.KeyRaftLog {
				return badKey(key)
			}
			if index < addFirst || index >= addEnd {
				del(key)
			}
			return nil
		})
	if err != nil {
		return err
	}
	for _, e := range o.added {
		put(raftstate.RaftLogKey(o.region, e.Index), e.Raw)
	}
	key := raftstate.RaftStateKey(o.region)
	if raw, ok := o.put.get(stateKey); ok {
		put(key, raw)
	} else if o.cleaned {
		if _, have, err := p.s.kv.Get(key); err != nil {
			return err
		} else if have {
			del(key)
		}
	}
	return nil
}

func (p *rocksEdit) Empty() bool { return p.b.Empty() && !p.rewriteAll }

func (p *rocksEdit) Dirs() []string {
	if p.Empty() {
		return nil
	}
	return []string{p.s.db.Dir}
}

func (p *rocksEdit) log() *rocks.Log { return p.s.db.CF(defaultCF).Log() }

func (p *rocksEdit) Bytes() int64 {
	if p.Empty() {
		return 0
	}
	n := p.log().Bytes() + p.run.Bytes()
	for _, r := range p.s.db.State.Records {
		n += int64(len(r))
	}
	for _, f := range p.replacedSSTs() {
		n += int64(f.Size)
	}
	return n
}

// replacedSSTs returns the SSTs that the new one replaces.
func (p *rocksEdit) replacedSSTs() []rocks.LevelFile {
	if !p.rewriteAll {
		return nil
	}
	return p.s.db.CF(defaultCF).Files()
}

func (p *rocksEdit) Summary() EditCounts {
	s := EditCounts{File: p.sstPath, Regions: len(p.outcomes), Deleted: p.deleted}
	for _, o := range p.outcomes {
		s.Entries += len(o.added)
	}
	if !p.Empty() {
		s.FoldedLog = p.log().Len()
	}
	return s
}

// Stage gives sink the new SST, a new MANIFEST that lists it, and a CURRENT that names this
// MANIFEST. It saves the superseded files in the undo files: CURRENT, the MANIFEST, the write-ahead
// logs, and any replaced SSTs.
func (p *rocksEdit) Stage(sink Sink) error {
	if p.Empty() {
		return nil
	}
	db := p.s.db
	change := rocks.Change{FoldLogs: true, LastSeq: db.LastSeq + uint64(p.run.Len()),
		NextNumber: p.number + 2}
	meta, err := p.writeSST(sink)
	if err != nil {
		return err
	}
	if meta != nil {
		change.Add = []rocks.Added{{CF: defaultCF, Level: 0,
			Meta: rocks.MetaOf(p.number, *meta, nil, p.now)}}
	}
	current := db.FS.PathJoin(db.Dir, "CURRENT")
	save := []string{current, db.State.Path}
	for _, f := range p.replacedSSTs() {
		change.Delete = append(change.Delete, rocks.Deleted{CF: defaultCF, LevelFile: f})
		save = append(save, db.TablePath(f.Number))
	}
	after, records, err := db.Draft(change, p.number+1)
	if err != nil {
		return err
	}
	name := manifest.ManifestName(p.number + 1)
	final := db.FS.PathJoin(db.Dir, name)
	f, err := sink.Create(final)
	if err != nil {
		return err
	}
	if err := manifest.WriteTo(f, final, records); err != nil {
		return err
	}
	// The new MANIFEST gets the owner and the mode of the file like.
	like, err := fsys.Like(db.FS, db.State.Path)
	if err != nil {
		return err
	}
	if err := sink.Add(final, like); err != nil {
		return err
	}
	if err := sink.Replace(current, []byte(name+"\n")); err != nil {
		return err
	}
	for _, l := range db.Log.Logs {
		save = append(save, l.Path)
	}
	if p.rewriteAll { // what is gone already cannot be saved
		if save, err = fsys.Existing(db.FS, save); err != nil {
			return err
		}
	}
	for _, f := range save {
		if err := sink.Save(f); err != nil {
			return err
		}
	}
	p.after = after
	return nil
}

// writeSST writes the L0 SST. Without any record it writes nothing, and returns nil.
func (p *rocksEdit) writeSST(sink Sink) (*sst.Meta, error) {
	// The SST has the records of the edit (p.run) and those of the write-ahead logs. With
	// rewriteAll, it has all visible records of the database instead of the logs' records.
	old, dels := p.log().Iter(), p.log().RangeDels()
	if p.rewriteAll {
		all, err := p.s.db.CF(defaultCF).NewStream(nil, nil, nil)
		if err != nil {
			return nil, err
		}
		old, dels = visibleIter{all}, nil
	}
	it := rocks.Newest(rocks.Merge(p.run.Iter(), old))
	defer it.Close()
	more := it.First()
	if !more && len(dels) == 0 {
		return nil, it.Err()
	}
	o, like, err := p.sstOptions()
	if err != nil {
		return nil, err
	}
	f, err := sink.Create(p.sstPath)
	if err != nil {
		return nil, err
	}
	writeRecords := func(w *sst.Writer) (sst.Meta, error) {
		for ; more; more = it.Next() {
			if err := w.Add(it.Key(), it.Value()); err != nil {
				return sst.Meta{}, err
			}
		}
		if err := it.Err(); err != nil {
			return sst.Meta{}, err
		}
		for _, d := range dels {
			if err := w.AddRangeDel(d); err != nil {
				return sst.Meta{}, err
			}
		}
		return w.Finish()
	}
	meta, err := writeRecords(sst.NewWriter(f, o))
	if err := fsys.Finish(f, err); err != nil {
		return nil, errs.IO("write", p.sstPath, err)
	}
	return &meta, sink.Add(p.sstPath, like)
}

// visibleIter shows the visible records of a database as an iterator that can be merged.
type visibleIter struct{ *rocks.Stream }

func (v visibleIter) Key() ikey.Key {
	return ikey.Key{User: v.User(), Seq: v.Seq(), Kind: v.Kind()}
}

// sstOptions returns the options of the newest live SST, without compression, as for a flush. like
// is the file whose owner and mode the new SST gets.
func (p *rocksEdit) sstOptions() (o sst.WriterOptions, like string, err error) {
	cf := p.s.db.CF(defaultCF)
	var newest *manifest.FileMeta
	for _, f := range cf.Files() {
		if newest == nil || f.Number > newest.Number {
			newest = f.FileMeta
		}
	}
	o = sst.WriterOptions{CFID: cf.Meta.ID, CFName: defaultCF}
	if newest == nil || p.rewriteAll { // the old tables may be damaged
		like, err = fsys.Like(p.s.db.FS, p.s.db.State.Path)
		if err != nil {
			return o, "", err
		}
	} else {
		r, done, err := cf.Table(newest)
		if err != nil {
			return o, "", err
		}
		o, like = sst.OptionsLike(r), r.Path()
		if err := done(); err != nil {
			return o, "", err
		}
	}
	now := uint64(p.now.Unix())
	o.Compression, o.FileNumber = sst.CompressionNone, p.number
	o.CreationTime, o.OldestKeyTime, o.FileCreationTime = now, now, now
	return o, like, nil
}

// Staged opens and verifies the database as it will be after publishing. The name of the new SST
// still ends with suffix.
func (p *rocksEdit) Staged(suffix string) (Store, error) {
	if p.Empty() {
		return p.s, nil
	}
	if p.after == nil {
		return nil, errors.New("the edit has not been staged")
	}
	return p.openAndVerify(rocks.Options{State: p.after, TablePath: func(n uint64) string {
		if n == p.number {
			return p.sstPath + suffix
		}
		return ""
	}})
}

func (p *rocksEdit) Published() (Store, error) {
	if p.Empty() {
		return p.s, nil
	}
	return p.openAndVerify(rocks.Options{})
}

func (p *rocksEdit) openAndVerify(o rocks.Options) (Store, error) {
	o.WALDir = p.s.db.WALDir
	db, err := rocks.Open(p.s.db.FS, p.s.db.Dir, o)
	if err != nil {
		return nil, err
	}
	s, err := p.check(db)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// check runs RocksDB's consistency rules on the edited database, and compares its regions with the
// expected outcomes. The returned store owns db.
func (p *rocksEdit) check(db *rocks.DB) (Store, error) {
	isNew := func(_ string, f rocks.LevelFile) bool { return f.Number == p.number }
	if found := db.SelfCheck(isNew); len(found) > 0 {
		return nil, readBackError(noRegion, "%s", found[0])
	}
	s, err := OpenDB(db)
	if err != nil {
		return nil, err
	}
	s.(*dbStore).ownsDB = true
	return s, verify(p.s, s, p.outcomes)
}
