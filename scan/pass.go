package scan

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// Pass caches the results of reading all rows of a store, so that check reads them only once. After
// that pass, check opens the store again to compare the replicas and to rehearse a repair.
// Store.KeepPass fills the cache, and these later steps read it with Store.Passed. A Pass exists
// only in memory, and its zero value is an empty cache.
//
// A later step can have another view of a damaged store. For example, it may keep the records after
// a hole in the write-ahead log. Store.Passed leaves out the replicas for which that matters.
type Pass struct {
	// GoodSSTs are the SSTs of the key-value database that were read completely, and have no fault.
	GoodSSTs map[uint64]bool
	// Replicas are those whose rows were all read, by the id of their region.
	Replicas map[uint64]PassedReplica
	// Rule is the rule by which the Sum of each replica was computed; nil: there are no sums.
	Rule *SumRule

	// ssts and logs identify the files and records that the pass has seen. Store.KeepPass sets them
	// and unlogged.
	ssts map[uint64]*manifest.FileMeta
	logs logView
	// unlogged are the Replicas without a record in the write-ahead logs. It is empty if the logs
	// are not damaged, because all views then have the same records.
	unlogged map[uint64]bool
}

// PassedReplica is one replica of a Pass.
type PassedReplica struct {
	keyrange.Span
	Sum Sum
	// Clean tells that all records of the replica decode and have their values, as Store.Checked
	// defines it.
	Clean bool
}

// logView says how a view has read the write-ahead logs: up to which sequence number, and whether
// it has salvaged records from damaged logs. Views with equal values have the same records.
type logView struct {
	lastSeq  uint64
	salvaged bool
}

func (s *Store) logView() logView { return logView{s.DB.LastSeq, s.DB.Salvaged} }

// dataSSTs returns the SSTs of the column families with rows, by their numbers.
func (s *Store) dataSSTs() map[uint64]*manifest.FileMeta {
	ssts := map[uint64]*manifest.FileMeta{}
	for _, cf := range dataFamilies {
		for _, f := range s.DB.CF(cf).Files() {
			ssts[f.Number] = f.FileMeta
		}
	}
	return ssts
}

// mayHaveLogged tells whether the write-ahead logs may have records of some rows.
func (s *Store) mayHaveLogged(lower, upper []byte) bool {
	return slices.ContainsFunc(dataFamilies, func(cf string) bool {
		found, err := s.DB.CF(cf).LogHolds(lower, upper)
		return found || err != nil
	})
}

// KeepPass writes a pass over the present view into Options.Pass, which must not be nil.
func (s *Store) KeepPass(p Pass) {
	p.ssts, p.logs = s.dataSSTs(), s.logView()
	if len(s.DB.Log.Problems) > 0 {
		p.unlogged = map[uint64]bool{}
		for id, r := range p.Replicas {
			p.unlogged[id] = !s.mayHaveLogged(Bounds(r.Span))
		}
	}
	*s.options.Pass = p
}

// Passed returns the results of the earlier pass, Options.Pass, that still hold for the present
// view. The result for a replica holds if the replica has the same range, the same faultless SSTs,
// and the same records from the write-ahead logs.
//
// A store that is open for writing (LockExclusive) gets an empty Pass. A repair trusts only its own
// reading, under its own lock.
func (s *Store) Passed() Pass {
	p := s.options.Pass
	// ssts is nil until KeepPass has run. TitanMended is damage in Titan's MANIFEST, which may
	// affect the value of any row.
	if p == nil || p.ssts == nil || s.options.Mode == fsys.LockExclusive || s.TitanMended != nil {
		return Pass{}
	}
	out := Pass{GoodSSTs: p.GoodSSTs, Replicas: map[uint64]PassedReplica{}, Rule: p.Rule}
	unsure := p.findUnsureRows(s.dataSSTs())
	for _, region := range s.Regions {
		r, found := p.Replicas[region.ID]
		current := region.State.Region
		sameRange := bytes.Equal(r.Start, current.StartKey) && bytes.Equal(r.End, current.EndKey)
		if !found || !region.Live() || !sameRange || keyrange.Touches(unsure, r.Span) {
			continue
		}
		// Both views must have the same records of the replica from the write-ahead logs. They do
		// if they read the logs alike, or if neither has such a record.
		sameRecords := p.logs == s.logView()
		if !sameRecords && p.unlogged[region.ID] {
			sameRecords = !s.mayHaveLogged(region.Bounds())
		}
		if sameRecords {
			out.Replicas[region.ID] = r
		}
	}
	return out
}

// PassedAll tells whether the store has live replicas, and Passed has all of them. Then all their
// values in blob files are good, because check keeps no Pass if it cannot read a blob.
func (s *Store) PassedAll() bool {
	n := len(s.Passed().Replicas)
	return n > 0 && n == len(s.LiveRegions())
}

// findUnsureRows returns the rows for which the pass says nothing about another view of the store.
// viewSSTs are the SSTs of that view. A row is unsure if it lies in the range of an SST with a
// fault, or of an SST that only one of the two views has.
func (p *Pass) findUnsureRows(viewSSTs map[uint64]*manifest.FileMeta) []keyrange.Span {
	all := maps.Clone(p.ssts)
	maps.Copy(all, viewSSTs)
	var rows RowSet
	for number, f := range all {
		if !p.GoodSSTs[number] || viewSSTs[number] == nil {
			rows.Add(f.Smallest.User, f.Largest.User)
		}
	}
	return rows.Spans()
}

// takePassedSums replaces the cached checksums of replicas, Options.Sums, by those of the earlier
// pass that are still valid. It does nothing if that pass has computed none.
func (s *Store) takePassedSums() {
	p := s.Passed()
	if p.Rule == nil {
		return
	}
	clear(s.options.Sums.known) // they are of another view
	for _, region := range s.Regions {
		if r, found := p.Replicas[region.ID]; found {
			s.options.Sums.Keep(region, *p.Rule, r.Sum)
		}
	}
}
