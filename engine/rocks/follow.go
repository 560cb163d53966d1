package rocks

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Follow lets a caller see the decoded batches of a Pass, table by table, without reading the
// tables again.
//
// The pass calls Follow for each table that it opens. Follow returns a callback, or nil to ignore
// the table. The callback gets each batch after the pass has left the batch's last record, and nil
// at the end of the table. It must not keep the batch.
type Follow func(f *manifest.FileMeta, r *sst.Reader) func(*sst.Batches)

// nextBatch hands the finished batch to the Follow callback, if there is one, and decodes the next
// batch of the current table.
func (s *passSource) nextBatch() bool {
	if s.follow == nil {
		return s.batch.Next()
	}
	if s.batch.Len() > 0 {
		s.follow(s.batch)
	}
	ok := s.batch.Next()
	if !ok && s.batch.Err() == nil { // the end of the table
		s.follow(nil)
		s.follow = nil
	}
	return ok
}

// FollowRest reads the open tables from the upper bound to their ends, only for the Follow
// callbacks. The pass must be at its end. If a read fails, that table's callback does not get the
// final nil.
func (p *Pass) FollowRest() {
	for _, s := range p.sources {
		if s.follow == nil || s.batch == nil {
			continue
		}
		s.batch.Until = nil // read ahead beyond the upper bound, too
		// At the end of the table, nextBatch sets s.follow to nil.
		for s.follow != nil && s.batch.Err() == nil {
			s.nextBatch()
		}
	}
}
