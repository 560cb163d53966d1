package rocks

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// Pass is a merging iterator over the user keys [lower, upper) of a column family. Unlike RocksDB's
// iterator, it also shows deletions and overwritten records, the newest of each key first. It
// merges the live SSTs with the family's Log, which stands in for RocksDB's memtables. The Log has
// the records of the WALs and of overlays.
//
// After each move Valid tells whether the pass is on a record. If it is not, Err tells why.
type Pass struct {
	lower, upper []byte
	dels         *tombstones // the range tombstones
	// sources are all sorted streams that the pass merges, also the exhausted ones.
	sources []*passSource
	// heap has the sources that are on a record, as a binary min-heap. heap[0] has the current
	// record.
	heap        []*passSource
	err         error // the read error that has ended the pass
	closedBytes int64 // bytes that were read from tables that are closed again

	// The other fields serve optional features. The merge does not depend on them.

	// aside are the sources of SSTs that the caller wants to read only for some keys (aside.go).
	aside []*passSource
	// touched counts, by file number, the records that the caller has marked (touch.go).
	touched map[uint64]uint64
	// watch and follow let the caller inspect SSTs without reading them again; both may be nil.
	// watch sees a batch of records when it is decoded, and follow when the pass has moved past it.
	watch  Watch
	follow Follow
	// groupParts is a buffer for reading all MVCC versions of a key in one step (group.go).
	groupParts []Part
}

// NewPass opens a pass. The caller must close it.
func (cf *CF) NewPass(lower, upper []byte) (*Pass, error) {
	return cf.newPass(lower, upper, nil, nil, nil)
}

func (cf *CF) newPass(lower, upper []byte, asideFiles map[uint64]bool, watch Watch,
	follow Follow) (*Pass, error) {
	ds, err := cf.RangeDels(lower, upper)
	if err != nil {
		return nil, err
	}
	p := &Pass{lower: lower, upper: upper, dels: newTombstones(ds), touched: map[uint64]uint64{},
		watch: watch, follow: follow}
	p.addLogSources(cf)
	p.addTableSources(cf, asideFiles)
	for _, s := range p.sources {
		if !s.isAside {
			ok, err := s.seek(lower, p)
			p.add(s, ok, err)
		}
	}
	return p, nil
}

// addLogSources adds a source for each chunk of the family's Log. A chunk is in memory, in an SST
// that an overlay has ingested, or in a temporary SST.
func (p *Pass) addLogSources(cf *CF) {
	p.sources = append(p.sources, &passSource{cf: cf, mem: &memIter{m: cf.log.mem}})
	for _, chunk := range cf.log.closed {
		switch {
		case chunk.isOutside(p.lower, p.upper):
		case chunk.mem != nil:
			p.sources = append(p.sources, &passSource{cf: cf, mem: &memIter{m: chunk.mem}})
		case chunk.ingested != nil:
			files := []*manifest.FileMeta{&chunk.ingested.Meta}
			p.sources = append(p.sources, &passSource{cf: cf, files: files, ingested: true})
		default:
			p.sources = append(p.sources, &passSource{cf: cf, spilled: chunk.r})
		}
	}
}

// addTableSources adds the live SSTs within the bounds. Those whose numbers are in asideFiles get
// sources of their own.
func (p *Pass) addTableSources(cf *CF, asideFiles map[uint64]bool) {
	for level, files := range cf.Meta.Levels {
		var always, onRequest []*manifest.FileMeta
		for _, f := range files {
			switch {
			case !overlaps(f, p.lower, p.upper):
			case asideFiles[f.Number]:
				onRequest = append(onRequest, f)
			default:
				always = append(always, f)
			}
		}
		p.sources = append(p.sources, passSources(cf, level, always)...)
		p.aside = append(p.aside, passSources(cf, level, onRequest)...)
	}
	for _, s := range p.aside {
		s.isAside = true
	}
	p.sources = append(p.sources, p.aside...)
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
// for the batch in belowUpper, so that most calls compare no keys.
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

// Level is the level of the current record; 0 for the Log.
func (p *Pass) Level() int { return p.heap[0].level }

// File is the file of the current record, nil for the Log.
func (p *Pass) File() *manifest.FileMeta {
	if s := p.heap[0]; !s.isLog() {
		return s.files[s.fileIndex]
	}
	return nil
}

// Read is the number of stored bytes that have been read, the Log's temporary SSTs included.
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
