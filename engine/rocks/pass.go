package rocks

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Pass is a merging iterator over the user keys [lower, upper) of a column family. Unlike RocksDB's
// iterator, it also shows deletions and overwritten records, the newest of each key first. It
// merges the live SSTs with "the logs": the records in no live SST, mainly those of the WALs.
//
// After each move Valid tells whether the pass is on a record. If it is not, Err tells why.
type Pass struct {
	lower, upper []byte
	dels         *tombstones // the range tombstones
	// heap has the sources that are on a record, as a binary min-heap. heap[0] has the current
	// record.
	heap []*passSource
	// sources are all streams of the pass, also the exhausted ones. newPass sets them.
	sources []*passSource
	// aside are the last of sources: the tables that are read only between Join and Leave.
	aside  []*passSource
	watch  Watch  // lets the caller see each batch of SST records that is decoded; may be nil
	follow Follow // like watch, but after the pass has left the batch; may be nil
	// err is the read error that has ended the pass.
	err error

	// touched counts the calls of Touch by file number. A source adds its count when it closes a
	// file.
	touched     map[uint64]uint64
	closedBytes int64 // bytes of tables that are closed again

	groupParts []Part // buffer that the method Groups reuses
}

// passSource is one sorted stream: a part of the logs, an L0 file, or all files of a deeper level
// in order.
type passSource struct {
	cf        *CF
	level     int
	files     []*manifest.FileMeta
	fileIndex int          // index of the current file
	table     *cachedTable // the current file; nil while none is open
	batch     *sst.Batches // decodes t or log, and holds the current batch
	pos       int          // index of the current record in the batch

	mem     *memIter    // instead of files: log records in memory
	spilled *sst.Reader // instead of files: log records that were moved to a temporary SST
	begun   bool        // the source has a position: seek only goes forward
	// ingested: the file is outside the database and counts as a part of the logs.
	ingested bool
	isAside  bool       // the source is read only between Pass.Join and Pass.Leave
	lastJump jumpResult // cache of the method jump; next and seek invalidate it

	// user and trailer are the internal key of the current record. Every move sets them.
	user       []byte
	trailer    uint64
	belowUpper int       // records of the batch before this index are below the upper bound
	touched    uint64    // calls of Touch for the current file
	groupCopy  sst.Batch // of mem: the records of the current group, see Groups
	// follow is the callback that Pass.follow has returned for the current file, or nil.
	follow func(*sst.Batches)
}

// NewPass opens a pass. The caller must close it.
func (cf *CF) NewPass(lower, upper []byte) (*Pass, error) {
	return cf.newPass(lower, upper, nil, nil, nil)
}

// NewPassWithout opens a pass that reads the tables in aside, by number, only between Join and
// Leave. Their range tombstones count all the time. follow may be nil.
//
// This saves reads. For example, a rewind sets aside the SSTs that are too old to change, and calls
// Join when it needs the old versions of a row.
func (cf *CF) NewPassWithout(aside map[uint64]bool, lower, upper []byte, follow Follow) (*Pass,
	error) {
	return cf.newPass(lower, upper, aside, nil, follow)
}

func (cf *CF) newPass(lower, upper []byte, aside map[uint64]bool, watch Watch, follow Follow) (
	*Pass, error) {
	ds, err := cf.RangeDels(lower, upper)
	if err != nil {
		return nil, err
	}
	p := &Pass{lower: lower, upper: upper, dels: newTombstones(ds), touched: map[uint64]uint64{},
		watch: watch, follow: follow}
	// Add the records that are in no live table. Each chunk of them is in memory, in an ingested
	// table, or in a spill file.
	p.sources = append(p.sources, &passSource{cf: cf, mem: &memIter{m: cf.log.mem}})
	for _, c := range cf.log.closed {
		switch {
		case c.isOutside(lower, upper):
		case c.mem != nil:
			p.sources = append(p.sources, &passSource{cf: cf, mem: &memIter{m: c.mem}})
		case c.ingested != nil:
			files := []*manifest.FileMeta{&c.ingested.Meta}
			p.sources = append(p.sources, &passSource{cf: cf, files: files, ingested: true})
		default:
			p.sources = append(p.sources, &passSource{cf: cf, spilled: c.r})
		}
	}
	// Add the live tables. Those in aside get their own sources, which are read only between Join
	// and Leave.
	for l, files := range cf.Meta.Levels {
		var in, out []*manifest.FileMeta
		for _, f := range files {
			switch {
			case !overlaps(f, lower, upper):
			case aside[f.Number]:
				out = append(out, f)
			default:
				in = append(in, f)
			}
		}
		p.sources = append(p.sources, passSources(cf, l, in)...)
		p.aside = append(p.aside, passSources(cf, l, out)...)
	}
	for _, s := range p.aside {
		s.isAside = true
	}
	p.sources = append(p.sources, p.aside...)
	// Position all sources that are not set aside.
	for _, s := range p.sources[:len(p.sources)-len(p.aside)] {
		ok, err := s.seek(lower, p)
		p.add(s, ok, err)
	}
	return p, nil
}

// passSources returns the sources for files of one level: one for each file of L0, because these
// overlap, and a single one for a deeper level.
func passSources(cf *CF, level int, files []*manifest.FileMeta) []*passSource {
	if len(files) == 0 {
		return nil
	}
	if level > 0 {
		return []*passSource{{cf: cf, level: level, files: files}}
	}
	var out []*passSource
	for i := range files {
		out = append(out, &passSource{cf: cf, files: files[i : i+1]})
	}
	return out
}

// add puts a source into the heap if it is on a record (ok) below the upper bound.
func (p *Pass) add(s *passSource, ok bool, err error) {
	if err != nil {
		p.err = err
		return
	}
	if !ok || p.isPastUpper(s) {
		return
	}
	p.heap = append(p.heap, s)
	for i := len(p.heap) - 1; i > 0; {
		up := (i - 1) / 2
		if !p.heap[i].before(p.heap[up]) {
			break
		}
		p.heap[i], p.heap[up] = p.heap[up], p.heap[i]
		i = up
	}
}

// Join adds the records of the tables that NewPassWithout has set aside, from a user key on. The
// keys must ascend from call to call.
func (p *Pass) Join(user []byte) {
	for _, s := range p.aside {
		if p.err != nil {
			return
		}
		ok, err := s.seek(user, p)
		p.add(s, ok, err)
	}
}

// Leave takes out the records that Join has added.
func (p *Pass) Leave() {
	if len(p.aside) == 0 {
		return
	}
	joined := p.heap
	p.heap = p.heap[:0]
	for _, s := range joined {
		if !s.isAside {
			const onRecord = true
			p.add(s, onRecord, nil)
		}
	}
}

// Whole tells whether the pass reads all tables without Join.
func (p *Pass) Whole() bool { return len(p.aside) == 0 }

func (s *passSource) before(o *passSource) bool {
	c := bytes.Compare(s.user, o.user)
	return c < 0 || c == 0 && s.trailer > o.trailer
}

// Valid tells whether the pass is on a record.
func (p *Pass) Valid() bool { return len(p.heap) > 0 && p.err == nil }

// Next goes to the next physical record.
func (p *Pass) Next() {
	ok, err := p.heap[0].next(p)
	p.fixHeap(ok, err)
}

// fixHeap restores the heap after its first source has moved. ok tells whether that source is on a
// record.
func (p *Pass) fixHeap(ok bool, err error) {
	if err != nil {
		p.err = err
		return
	}
	if !ok || p.isPastUpper(p.heap[0]) {
		n := len(p.heap) - 1
		p.heap[0] = p.heap[n]
		p.heap = p.heap[:n]
	}
	p.siftDown(0)
}

// isPastUpper tells whether a source has reached the upper bound of the pass. It caches the result
// for the batch in inside, so that most calls compare no keys.
func (p *Pass) isPastUpper(s *passSource) bool {
	if p.upper == nil {
		return false
	}
	if s.mem == nil && s.pos < s.belowUpper {
		return false
	}
	if bytes.Compare(s.user, p.upper) >= 0 {
		return true
	}
	if s.mem == nil {
		s.belowUpper = s.pos + 1
		if n := s.batch.Len(); bytes.Compare(s.batch.User(n-1), p.upper) < 0 {
			s.belowUpper = n
		}
	}
	return false
}

// siftDown moves source i of the heap down to its place.
func (p *Pass) siftDown(i int) {
	h := p.heap
	for {
		c := 2*i + 1
		if c >= len(h) {
			return
		}
		if c+1 < len(h) && h[c+1].before(h[c]) {
			c++
		}
		if !h[c].before(h[i]) {
			return
		}
		h[i], h[c] = h[c], h[i]
		i = c
	}
}

// User is the user key of the current record. User and Value are valid until the next move.
func (p *Pass) User() []byte { return p.heap[0].user }

// Kind is the kind of the current record.
func (p *Pass) Kind() ikey.Kind { return ikey.Kind(p.heap[0].trailer) }

// Seq is the sequence number of the current record.
func (p *Pass) Seq() uint64 { return p.heap[0].trailer >> 8 }

// Value is the value of the current record.
func (p *Pass) Value() []byte {
	s := p.heap[0]
	if s.mem != nil {
		return s.mem.Value()
	}
	return s.batch.Value(s.pos)
}

// Covered tells whether a range tombstone hides the current record.
func (p *Pass) Covered() bool {
	return p.dels != nil && p.dels.covers(p.heap[0].user, p.heap[0].trailer>>8)
}

// Level is the level of the current record; 0 for the logs.
func (p *Pass) Level() int { return p.heap[0].level }

// File is the file of the current record, nil for the logs.
func (p *Pass) File() *manifest.FileMeta {
	if s := p.heap[0]; !s.isLog() {
		return s.files[s.fileIndex]
	}
	return nil
}

// isLog tells whether the source is a part of the logs.
func (s *passSource) isLog() bool { return len(s.files) == 0 || s.ingested }

// Touch marks the current record as one that the caller cares about. Touched and LogTouched then
// tell which files have such records.
func (p *Pass) Touch() { p.heap[0].touched++ }

// LogTouched tells whether Touch was called on a record of the logs.
func (p *Pass) LogTouched() bool {
	for _, s := range p.sources {
		if s.isLog() && s.touched > 0 {
			return true
		}
	}
	return false
}

// Touched counts the calls of Touch by file number. It is complete once the pass is closed.
func (p *Pass) Touched() map[uint64]uint64 { return p.touched }

// Read is the number of stored bytes that have been read, spilled logs included.
func (p *Pass) Read() int64 {
	n := p.closedBytes
	for _, s := range p.sources {
		if s.batch != nil {
			n += s.batch.Loaded()
		}
	}
	return n
}

// Err is the error that ended the pass, nil at its normal end.
func (p *Pass) Err() error { return p.err }

// Close releases the tables and returns the first error of the pass.
func (p *Pass) Close() error {
	err := p.err
	for _, s := range p.sources {
		if e := s.close(p); err == nil {
			err = e
		}
	}
	p.heap = nil
	return err
}

// open opens file i and makes it the current file.
func (s *passSource) open(i int, p *Pass) error {
	t, err := s.cf.db.tables.acquire(s.cf.Meta.Name, s.files[i])
	if err != nil {
		return err
	}
	s.fileIndex, s.table, s.batch, s.pos, s.follow = i, t, t.r.NewBatches(), 0, nil
	s.batch.Until = p.upper
	if p.watch != nil && !s.ingested {
		s.batch.Watch = p.watch(s.files[i], t.r)
	}
	if p.follow != nil && !s.ingested {
		s.follow = p.follow(s.files[i], t.r)
	}
	return nil
}

func (s *passSource) close(p *Pass) error {
	if s.batch != nil {
		p.closedBytes += s.batch.Loaded()
	}
	if s.spilled != nil && s.batch != nil {
		s.batch.Close()
		s.batch = nil
	}
	if s.table == nil {
		return nil
	}
	if s.touched > 0 && !s.isLog() {
		p.touched[s.files[s.fileIndex].Number] += s.touched
		s.touched = 0
	}
	s.batch.Close()
	t := s.table
	s.table, s.batch = nil, nil
	return s.cf.db.tables.release(t)
}

// takeRecord copies key and trailer of the current batch record into the source.
func (s *passSource) takeRecord() {
	s.user, s.trailer = s.batch.User(s.pos), s.batch.Trailer(s.pos)
}

func (s *passSource) takeMemRecord(ok bool) (bool, error) {
	if ok {
		k := s.mem.Key()
		s.user, s.trailer = k.User, ikey.Pack(k.Seq, k.Kind)
	}
	return ok, nil
}

func (s *passSource) next(p *Pass) (bool, error) {
	s.lastJump.valid = false
	if s.mem != nil {
		return s.takeMemRecord(s.mem.Next())
	}
	s.pos++
	if s.pos < s.batch.Len() {
		s.takeRecord()
		return true, nil
	}
	s.belowUpper = 0
	for !s.nextBatch() { // the file has no further batch, so open the next file
		if err := s.batch.Err(); err != nil {
			return false, err
		}
		i := s.fileIndex + 1
		if i >= len(s.files) {
			return false, nil
		}
		if err := s.close(p); err != nil {
			return false, err
		}
		if err := s.open(i, p); err != nil {
			return false, err
		}
	}
	s.pos = 0
	s.takeRecord()
	return true, nil
}

// seek goes to the first record with a user key >= user. If begun is set, it never goes back.
func (s *passSource) seek(user []byte, p *Pass) (bool, error) {
	s.lastJump.valid = false
	if s.mem != nil {
		return s.takeMemRecord(s.mem.SeekGE(user))
	}
	// If the current batch reaches the key, nothing needs to be read.
	inBatch := s.begun && s.batch != nil && s.pos < s.batch.Len()
	if inBatch && bytes.Compare(s.batch.User(s.batch.Len()-1), user) >= 0 {
		s.pos = s.batch.Search(s.pos, user)
		s.takeRecord()
		return true, nil
	}
	first := 0 // the first file that may have the record
	if s.begun {
		first = s.fileIndex
	}
	s.begun, s.belowUpper = true, 0
	if s.spilled != nil {
		if s.batch == nil {
			s.batch = s.spilled.NewBatches()
		}
		if !s.batch.SeekGE(user) {
			return false, s.batch.Err()
		}
		s.pos = s.batch.Search(s.searchStart(user), user)
		s.takeRecord()
		return true, nil
	}
	first += sort.Search(len(s.files)-first, func(i int) bool {
		return bytes.Compare(s.files[first+i].Largest.User, user) >= 0
	})
	for i := first; i < len(s.files); i++ {
		if s.table == nil || s.fileIndex != i {
			if err := s.close(p); err != nil {
				return false, err
			}
			if err := s.open(i, p); err != nil {
				return false, err
			}
		}
		if s.batch.SeekGE(user) {
			s.pos = s.batch.Search(s.searchStart(user), user)
			s.takeRecord()
			return true, nil
		}
		if err := s.batch.Err(); err != nil {
			return false, err
		}
	}
	return false, nil
}

// searchStart is the index from which a search in the current batch may begin.
func (s *passSource) searchStart(user []byte) int {
	if s.pos < s.batch.Len() && bytes.Compare(s.batch.User(s.pos), user) < 0 {
		return s.pos
	}
	return 0
}
