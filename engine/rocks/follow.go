package rocks

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Follow is called for each table that a Pass opens. The function that it returns, unless nil, gets
// each batch of the table when the pass has left the last record of the batch. At the end of the
// table it gets nil. It must not keep the batch.
type Follow func(f *manifest.FileMeta, r *sst.Reader) func(*sst.Batches)

// nextBatch decodes the next batch of the current table.
func (s *passSource) nextBatch() bool {
	if s.follow == nil {
		return s.b.Next()
	}
	if s.b.Len() > 0 {
		s.follow(s.b)
	}
	ok := s.b.Next()
	if !ok && s.b.Err() == nil {
		s.follow(nil)
		s.follow = nil
	}
	return ok
}

// FollowRest gives Follow the rest of the tables that reach beyond the upper bound. The pass must
// be at its end. If a table cannot be read, it has no end for Follow.
func (p *Pass) FollowRest() {
	for _, s := range p.sources {
		if s.follow == nil || s.b == nil {
			continue
		}
		for s.b.Until = nil; s.follow != nil && s.b.Err() == nil; {
			s.nextBatch()
		}
	}
}
