package rocks

import (
	"slices"
)

// The caller of a Pass can mark ("touch") records, to learn afterwards which files have them. Each
// source counts the marks in its current file, and hands the count to the pass when it closes the
// file.

// Touch marks the current record as one that the caller cares about. Touched and LogTouched then
// tell which files have such records.
func (p *Pass) Touch() { p.heap[0].touched++ }

// LogTouched tells whether Touch was called on a record of the family's Log.
func (p *Pass) LogTouched() bool {
	return slices.ContainsFunc(p.sources, func(s *passSource) bool {
		return s.isLog() && s.touched > 0
	})
}

// Touched counts the calls of Touch by file number. It is complete once the pass is closed.
func (p *Pass) Touched() map[uint64]uint64 { return p.touched }
