package rocks

import (
	"bytes"
	"cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Stream walks the records that a reader of the database sees: the newest record of each user key,
// unless it is a deletion or a range tombstone covers it. For a blob index, Value is the index, not
// the value in the blob file.
//
// Stream decodes entire blocks and can return many records in one step. It is for one goroutine and
// must be closed.
//
// The position is before the first record, on a visible record, or at the end.
type Stream struct {
	// p yields all physical records, hidden ones included, and Stream filters them. p merges sorted
	// sources: the parts of the write-ahead logs, each SST of level 0, and each deeper level. It
	// keeps them in a min-heap, so p.heap[0] is the source of the current record.
	p *Pass
	// last is the user key of the last record that skipHidden has looked at. Older records of the
	// same key are hidden.
	last    []byte
	hasLast bool
}

// Watch is called for each table that a Stream opens. The function that it returns, unless nil, is
// called for every decoded batch, also for those that a seek skips. Its arguments are the number of
// the block, whether the batch ends the block, and the batch. It must not keep the batch.
type Watch func(f *manifest.FileMeta, r *sst.Reader) func(block int, end bool, b *sst.Batch)

// NewStream opens the view of [lower, upper); watch may be nil.
func (cf *CF) NewStream(lower, upper []byte, watch Watch) (*Stream, error) {
	p, err := cf.newPass(lower, upper, nil, watch, nil)
	if err != nil {
		return nil, err
	}
	return &Stream{p: p}, nil
}

// NewStreamOfLogs opens a cheaper stream that is correct only at keys that the write-ahead logs
// have. It leaves out each SST whose records are all older than those of the logs, because such an
// SST cannot hide a logged record.
func (cf *CF) NewStreamOfLogs() (*Stream, error) {
	oldest := ikey.MaxSeq
	it := cf.log.Iter()
	for ok := it.First(); ok; ok = it.Next() {
		oldest = min(oldest, it.Key().Seq)
	}
	if err := cmp.Or(it.Err(), it.Close()); err != nil {
		return nil, err
	}
	older := map[uint64]bool{}
	for _, f := range cf.Files() {
		older[f.Number] = f.LargestSeq < oldest
	}
	return cf.NewStreamWithout(older, nil, nil)
}

// NewStreamWithout opens the view of [lower, upper) as if some tables had only their range
// tombstones.
func (cf *CF) NewStreamWithout(tables map[uint64]bool, lower, upper []byte) (*Stream, error) {
	p, err := cf.newPass(lower, upper, tables, nil, nil)
	if err != nil {
		return nil, err
	}
	// newPass has set these tables aside, at the end of sources. Drop them, so that Jump does
	// not read them either.
	p.sources, p.aside = p.sources[:len(p.sources)-len(p.aside)], nil
	return &Stream{p: p}, nil
}

// First goes to the first visible record; it must not be called after another move.
func (s *Stream) First() bool { return s.skipHidden() }

// Valid tells, after a move, whether the stream is on a visible record.
func (s *Stream) Valid() bool { return s.p.Valid() }

// Next goes to the next visible record.
func (s *Stream) Next() bool {
	if !s.p.Valid() {
		return false
	}
	s.p.Next()
	return s.skipHidden()
}

// SeekGE goes forward to the first visible record with a user key >= user. If the stream is already
// there or further, it does not move.
func (s *Stream) SeekGE(user []byte) bool {
	if s.hasLast && s.p.Valid() && bytes.Compare(s.p.User(), user) >= 0 {
		return true
	}
	s.p.SeekGE(user)
	return s.skipHidden()
}

// Jump is SeekGE in both directions, for lookups in any order. It also works after an error.
func (s *Stream) Jump(user []byte) bool {
	s.hasLast = false
	s.p.jump(user)
	return s.skipHidden()
}

// skipHidden goes to the next visible record, which may be the current one.
func (s *Stream) skipHidden() bool {
	for ; s.p.Valid(); s.p.Next() {
		u := s.p.User()
		if s.hasLast && bytes.Equal(u, s.last) {
			continue
		}
		s.last, s.hasLast = append(s.last[:0], u...), true
		if !s.p.isDeleted() {
			return true
		}
	}
	return false
}

// isDeleted tells whether the current record is a deletion, or a range tombstone covers it.
func (p *Pass) isDeleted() bool {
	k := p.Kind()
	return k == ikey.KindDelete || k == ikey.KindSingleDelete || p.Covered()
}

// User is the current user key. User and Value are valid until the next move.
func (s *Stream) User() []byte { return s.p.User() }

// Kind is ikey.KindPut or ikey.KindBlobIndex.
func (s *Stream) Kind() ikey.Kind { return s.p.Kind() }

// Seq is the sequence number of the current record.
func (s *Stream) Seq() uint64 { return s.p.Seq() }

// Value is the value of the current record.
func (s *Stream) Value() []byte { return s.p.Value() }

// Stretch lets a caller process many records without a call of Next for each. It returns the
// decoded batch b of the current SST, and the indexes [from, to) of a run of records in it. The run
// begins with the current record, and ends before the next key of any other source. For example, b
// has the keys a, b, c and f, and another SST has d. At a, the run is a, b, c.
//
// Stretch does not move the stream: call Skip(to) afterwards. b is nil if the current record is in
// memory, and not in an SST.
//
// The records are physical ones: some may be deletions, or hidden by the record before or by a
// range tombstone (see Covered).
//
// limit, unless nil, is an upper bound for the user keys. It must be above the current user key and
// not above the upper bound of the stream.
func (s *Stream) Stretch(limit []byte) (b *sst.Batch, from, to int) {
	src := s.p.heap[0]
	if src.mem != nil {
		return nil, 0, 0
	}
	b, from, to = &src.batch.Batch, src.pos, src.batch.Len()
	if limit == nil {
		limit = s.p.upper
	}
	next := s.p.nextKeyOfOthers()
	othersComeFirst := next != nil && bytes.Compare(next, limit) < 0
	if limit == nil || othersComeFirst {
		limit = next
	}
	if limit != nil && bytes.Compare(b.User(to-1), limit) >= 0 {
		to = max(b.Search(from, limit), from+1)
	}
	return b, from, to
}

// Skip goes to the first visible record at or after the index to of a stretch. The stretch must
// begin with the current record.
func (s *Stream) Skip(to int) bool {
	src := s.p.heap[0]
	if to == src.pos {
		return true
	}
	// Stand on the last skipped record, as if Next had reached it, and then take a normal step.
	s.last = append(s.last[:0], src.batch.User(to-1)...)
	src.pos = to - 1
	s.p.Next()
	return s.skipHidden()
}

// Covered tells whether a range tombstone hides a record.
func (s *Stream) Covered(user []byte, seq uint64) bool {
	return s.p.dels != nil && s.p.dels.covers(user, seq)
}

// Read is the number of stored bytes that have been read.
func (s *Stream) Read() int64 { return s.p.Read() }

// Err is the error that ended the stream, nil at its normal end.
func (s *Stream) Err() error { return s.p.Err() }

// Close releases the tables and returns the first error of the stream.
func (s *Stream) Close() error { return s.p.Close() }

// nextKeyOfOthers is the next user key of all sources but the current one, nil if there is none.
// In a binary min-heap, that is the smaller child of the root.
func (p *Pass) nextKeyOfOthers() []byte {
	switch {
	case len(p.heap) < 2:
		return nil
	case len(p.heap) == 2 || p.heap[1].before(p.heap[2]):
		return p.heap[1].user
	}
	return p.heap[2].user
}

// SeekGE goes forward to the first record with a user key >= user. If the pass is already there or
// further, it does not move.
func (p *Pass) SeekGE(user []byte) {
	for p.Valid() && bytes.Compare(p.heap[0].user, user) < 0 {
		ok, err := p.heap[0].seek(user, p)
		p.fixHeap(ok, err)
	}
}

// jump goes to the first record with a user key >= user, forward or back.
func (p *Pass) jump(user []byte) {
	if p.lower != nil && bytes.Compare(user, p.lower) < 0 {
		user = p.lower
	}
	p.heap, p.err = p.heap[:0], nil
	for _, src := range p.sources {
		p.jumpIn(src, user)
	}
}

// jumpIn moves a source to its first record with a user key >= user, and adds it to the heap.
func (p *Pass) jumpIn(src *passSource, user []byte) {
	// The last jump has shown that the source has no record from the sought key up to its current
	// one, or up to its end. If user lies in that range, the source is in place.
	prev := &src.lastJump
	forward := prev.valid && bytes.Compare(prev.sought, user) <= 0
	inPlace := forward && (!prev.found || bytes.Compare(user, src.user) <= 0)
	if inPlace {
		p.add(src, prev.found, nil)
		return
	}
	if src.batch != nil && src.batch.Err() != nil {
		_ = src.close(p) // at most an idle table fails to close; the new seek may succeed
	}
	src.begun = forward // false lets seek go back
	ok, err := src.seek(user, p)
	prev.sought, prev.found, prev.valid = append(prev.sought[:0], user...), ok, err == nil
	p.add(src, ok, err)
}

// jumpResult is the result of the last jump of a source. The source has no record between the
// sought key and its position, so a jump to a key between them need not read a block again.
type jumpResult struct {
	sought []byte // the user key that jump was called with
	found  bool   // false: the source has no later record
	valid  bool   // the source has not moved since
}

// Get reads one user key as the database would; ok is false if the key does not exist. The caller
// may keep and change the value.
func (cf *CF) Get(user []byte) (value []byte, kind ikey.Kind, ok bool, err error) {
	upper := append(bytes.Clone(user), 0)
	p, err := cf.NewPass(user, upper)
	if err != nil {
		return nil, 0, false, err
	}
	// The newest record decides. The lock of a hot row can have thousands of older ones.
	if p.Valid() && !p.isDeleted() {
		value, kind, ok = bytes.Clone(p.Value()), p.Kind(), true
	}
	// Close also returns the error of the read.
	if err := p.Close(); err != nil {
		return value, kind, ok, err
	}
	if !ok {
		return nil, 0, false, cf.GapAt(user) // damage may have hidden the key
	}
	return value, kind, true, nil
}
