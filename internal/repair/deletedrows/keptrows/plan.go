package keptrows

import (
	"errors"
	"maps"
	"os"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Plan says how a store keeps its deleted rows, and what that costs. The zero value copies them.
type Plan struct {
	// linked is the effect of a rewind whose files are linked; nil if the rows are copied.
	linked *rewrite.Effect
	// HeldBytes is the size of the linked files that stay in use.
	HeldBytes int64
	// NewBytes estimates how much Write writes.
	NewBytes int64
}

// NewPlan returns the plan for a rewind. entryBytes is the size of the unapplied log entries.
func NewPlan(s *scan.Store, e *rewrite.Effect, entryBytes int64, mustCopy bool) (Plan, error) {
	// A region has a line in the index, and often a table in the schema.
	const regionBytes, lockBytes = 1024, 512
	p := Plan{NewBytes: entryBytes + regionBytes*int64(len(s.Regions)) +
		lockBytes*(e.LocksRemoved+e.LocksCommitted)}
	db := s.DB
	hasOwnFiles := len(s.Found.Files) == 0 && !db.Salvaged && db.Mended == nil &&
		db.Rebuilt == nil && db.Log.Err() == nil && s.TitanMended == nil
	if mustCopy || !hasOwnFiles || !e.IsLarge() {
		longBytes, err := e.EstimateLongBytes(s)
		p.NewBytes += 2 * (e.BytesRemoved + longBytes) // with the previous versions
		return p, err
	}
	p.linked = e
	isReplaced := replacedBy(e)
	for _, f := range e.RowFiles() {
		if f.IsBlob || !isReplaced(f.Number) {
			p.HeldBytes += f.Size
		}
	}
	return p, nil
}

// replacedBy returns a test for the SSTs that a rewind saves anyway.
func replacedBy(e *rewrite.Effect) func(number uint64) bool {
	replaced := e.ReplacedSSTs()
	return func(number uint64) bool {
		_, is := slices.BinarySearch(replaced, number)
		return is
	}
}

// nameFiles puts the files of all changed rows into the index.
func (x *index) nameFiles(e *rewrite.Effect) {
	x.Saved, x.Blobs = e.ReplacedSSTs(), map[uint64]uint64{}
	for _, f := range e.RowFiles() {
		if f.IsBlob {
			x.Blobs[f.Number] = uint64(f.Size)
		} else {
			x.Saved = append(x.Saved, f.Number)
		}
	}
	slices.Sort(x.Saved)
	x.Saved = slices.Compact(x.Saved)
}

// listLinks returns the paths of the files that the index names, and that stay in use.
func (x *index) listLinks(s *scan.Store, e *rewrite.Effect) (paths []string) {
	for _, number := range slices.DeleteFunc(slices.Clone(x.Saved), replacedBy(e)) {
		paths = append(paths, s.DB.TablePath(number))
	}
	for _, number := range slices.Sorted(maps.Keys(x.Blobs)) {
		paths = append(paths, s.Titan.Path(number))
	}
	return paths
}

// RecallLinks returns what Write has returned to the run that tx continues; nil if that has
// ended earlier.
func RecallLinks(s *scan.Store, tx *journal.Tx, e *rewrite.Effect) ([]string, error) {
	x, err := readIndex(s.FS, tx)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return x.listLinks(s, e), nil
}
