package scan

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
)

// Held keeps a store open and locked for several readers, one after the other. check is the first
// of them, and the comparison of replicas and the dry run of a repair follow. Open lends the store
// to a reader that has Options.Held, and Store.Close gives it back. The zero value holds nothing.
//
// All readers see the same records in a sound store. In a damaged one they do not: check sees what
// TiKV would see, and a repair sees all that it can salvage. So each reader of a damaged store gets
// a new view, under the same lock.
//
// A store that is to be written is never lent: a repair trusts only its own reading.
type Held struct {
	store           *Store
	isLent, isSound bool
	first           firstView
}

// Hold keeps an opened store, instead of the one that h has. The caller still closes it. isSound
// means that the caller has found no damage. pass has the results of its reading, if any. Hold
// ignores a running store, whose files change.
func (h *Held) Hold(s *Store, isSound bool, pass Pass) {
	if h == nil || !s.AsOf.IsZero() {
		return
	}
	if h.store != s {
		_ = h.Release() // it was only read
	}
	*h = Held{store: s, isLent: true, isSound: isSound, first: s.describeView(pass, isSound)}
	s.held = h
}

// Release closes the store, or leaves that to the reader that has it.
func (h *Held) Release() error {
	if h == nil || h.store == nil {
		return nil
	}
	s, isLent := h.store, h.isLent
	s.held, *h = nil, Held{}
	if isLent {
		return nil
	}
	return s.Close()
}

// mayLend tells whether a reader gets the store. A dry run must meet the refusal of Layout.Lock for
// a store that shares files.
func (h *Held) mayLend(l *engine.Layout, o Options) bool {
	return h != nil && h.store != nil && !h.isLent &&
		(o.Mode == fsys.LockShared || o.Mode == fsys.LockPreview && len(l.Shared) == 0)
}

// hasViewFor tells whether opening the store with some options would give the view that it has.
func (h *Held) hasViewFor(o Options) bool {
	s := h.store
	return h.isSound && !s.Layout.Tablets && s.logView() == h.first.logs && !s.inSavepoint &&
		!s.Healed && !s.IdentLost && len(s.Damage()) == 0 && !s.DB.HasSalvaged() &&
		!o.NoRaft && o.Manifest != rocks.ManifestIgnored && o.Logs != rocks.LogsIntact
}

// lend prepares the store for its next reader, who must close it, also after an error.
func (h *Held) lend(fs fsys.FS, l *engine.Layout, o Options) (err error) {
	s := h.store
	o.Memo = s.options.Memo
	h.isLent, h.isSound = true, h.hasViewFor(o)
	defer func() { h.isSound = h.isSound && err == nil }()
	if h.isSound {
		return s.takeOptions(o)
	}
	_ = s.closeParts() // they were only read
	before := s.DB
	*s = Store{FS: fs, Layout: l, locks: s.locks, options: o, held: h}
	if !l.Tablets {
		s.dbBefore = before
		defer func() { s.dbBefore = nil }()
	}
	return s.open()
}

// takeOptions makes a sound store treat later damage as o says. It keeps the two databases and
// their replayed logs, and repeats the cheap steps of opening.
func (s *Store) takeOptions(o Options) error {
	o.Memory, o.TempDir = s.options.Memory, s.options.TempDir // they have chosen the spill files
	s.options, s.Regions, s.rowCheck, s.lookups = o, nil, nil, nil
	for _, db := range s.Databases() {
		if err := db.TreatDamage(o.SkipDamage, o.OnDamage); err != nil {
			return err
		}
	}
	if e, ok := s.Raft.(*raftlog.Engine); ok {
		e.ReportDamage(o.OnDamage)
	}
	if s.Titan != nil {
		if err := s.Titan.Close(); err != nil {
			return err
		}
		s.Titan = nil
	}
	return s.openRest()
}

// firstView describes the view of the reader that has called Hold.
type firstView struct {
	pass Pass
	ssts []uint64
	logs logView
	// logged are the rows with a record in the write-ahead logs, unless the store is sound.
	logged RowSet
}

// logView says how a view has read the write-ahead logs: up to which sequence number, and whether
// it has salvaged records from damaged logs. Views with equal values have the same records.
type logView struct {
	lastSeq  uint64
	salvaged bool
}

func (s *Store) logView() logView { return logView{s.DB.LastSeq, s.DB.Salvaged} }

func (s *Store) describeView(pass Pass, isSound bool) (v firstView) {
	if s.DB == nil {
		return v
	}
	v = firstView{pass: pass, ssts: s.listDataSSTs(), logs: s.logView()}
	if !isSound && len(pass.Replicas) > 0 {
		s.addLoggedRows(&v.logged)
	}
	return v
}

// listDataSSTs returns the sorted numbers of the SSTs with rows.
func (s *Store) listDataSSTs() (numbers []uint64) {
	for _, name := range dataFamilies {
		if cf := s.DB.CF(name); cf != nil {
			for _, f := range cf.Files() {
				numbers = append(numbers, f.Number)
			}
		}
	}
	slices.Sort(numbers)
	return numbers
}

func (s *Store) addLoggedRows(rows *RowSet) {
	viewPosition{gaps: len(s.DB.Gaps())}.addChanges(rows, s, anyRecord)
}
