package keptrows

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Plan says how a store keeps its deleted rows, and what that costs. The zero value copies them.
type Plan struct {
	// large is the effect of a large rewind; nil if the rows are copied.
	large *rewrite.Effect
	// Links are the files with the deleted long values. The repair must save them like those that
	// it replaces. HeldBytes is their size.
	Links     []string
	HeldBytes int64
	// NewBytes estimates from above how much Write writes.
	NewBytes int64
}

// NewPlan returns the plan for a rewind. entryBytes is the size of the unapplied log entries.
func NewPlan(s *scan.Store, e *rewrite.Effect, entryBytes int64, mustCopy bool) Plan {
	// A region has a line in the index, and often a table in the schema.
	const regionBytes, lockBytes = 1024, 512
	p := Plan{NewBytes: entryBytes + regionBytes*int64(len(s.Regions)) +
		lockBytes*(e.LocksRemoved+e.LocksCommitted)}
	db := s.DB
	hasOwnFiles := len(s.Found.Files) == 0 && !db.Salvaged && db.Mended == nil &&
		db.Rebuilt == nil && db.Log.Err() == nil && s.TitanMended == nil
	if mustCopy || !hasOwnFiles || !e.IsLarge() {
		p.NewBytes += 2*e.BytesRemoved + e.LongBytes // with the previous versions
		if e.IsLarge() {
			p.NewBytes += e.LongBytes // it lacks most previous values
		}
		return p
	}
	p.large, p.NewBytes = e, p.NewBytes+e.AbsentBytes()
	link := func(sizes map[uint64]uint64, pathOf func(uint64) string) {
		for _, number := range slices.Sorted(maps.Keys(sizes)) {
			p.Links, p.HeldBytes = append(p.Links, pathOf(number)), p.HeldBytes+int64(sizes[number])
		}
	}
	link(e.ValueSSTs, db.TablePath)
	link(e.ValueBlobs, s.Titan.Path)
	return p
}
