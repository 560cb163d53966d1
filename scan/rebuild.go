package scan

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
)

// If the MANIFEST is lost, package rebuild infers which SSTs are live, and their order. It returns
// a rebuild.Doubt for each SST about which it is not sure. This file turns these doubts into
// problems for Store.Damage.

// families are TiKV's column families, in the order in which it creates them: the index is the id.
var families = []string{CFDefault, CFLock, CFWrite, CFRaft}

// namedRegions is how many regions a problem names.
const namedRegions = 8

// sstOrderProblem returns the problem of two SSTs whose order is not known.
func (s *Store) sstOrderProblem(d rebuild.Doubt) problem.Problem {
	return s.doubtfulSSTsProblem(
		"it counts as newer than "+filepath.Base(d.Other)+", but it may be older: "+
			"then deleted rows or old values are back", d)
}

// unfinishedCompactionProblem returns one problem for all SSTs that a compaction was replacing when
// TiKV stopped.
func (s *Store) unfinishedCompactionProblem(all []rebuild.Doubt) problem.Problem {
	ssts, by := "this table", "a newer one"
	if n := len(all) - 1; n > 0 {
		ssts, by = fmt.Sprintf("this table and %d more", n), "newer ones"
	}
	return s.doubtfulSSTsProblem(fmt.Sprintf("TiKV was replacing %s by %s when it ended: rows that were deleted "+
		"just before may be back", ssts, by), all...)
}

// doubtfulSSTsProblem returns one problem for one or more SSTs. It names the first SST, and the
// live regions that overlap any of them.
func (s *Store) doubtfulSSTsProblem(reason string, ssts ...rebuild.Doubt) problem.Problem {
	p := &problem.DamagedFile{Store: s.Ident.StoreID, Path: ssts[0].Path, CF: ssts[0].CF,
		Reason: reason, Others: len(ssts) - 1, InTablet: s.Layout.Tablets}
	for _, r := range s.Regions {
		lower, upper := r.Bounds()
		overlaps := func(d rebuild.Doubt) bool {
			return string(d.First) < string(upper) && string(d.Last) >= string(lower)
		}
		if !r.Live() || !slices.ContainsFunc(ssts, overlaps) {
			continue
		}
		if len(p.Regions) < namedRegions {
			p.Regions = append(p.Regions, r.ID)
		} else {
			p.More++
		}
	}
	return p
}
