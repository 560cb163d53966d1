package undo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// A repair has changed the stores 1, 2 and 3, and the operator gives undo only store 1. TiKV must
// not start while some stores are undone and others are not. So undo looks for the stores 2 and 3,
// in order to fence them. In a group, dirs are the given directories, and others the ones found
// here.
//
// The undo files of a given store have the places of all stores: DIR or HOST:DIR. That store is not
// trusted, so undo writes only to a directory that has undo files of the same repair.

// findOthers locks the stores of the repair that were not given, as far as they can be reached. It
// refuses if one of them cannot be undone.
func (g *group) findOthers(ctx context.Context) error {
	i := slices.IndexFunc(g.dirs, (*groupDir).needsUndoWithOthers)
	if i < 0 {
		return nil
	}
	g.repairID = g.dirs[i].Repair.RepairID
	search := &storeSearch{group: g, reference: g.dirs[i], wanted: map[uint64]bool{}}
	for _, id := range g.dirs[i].Repair.OtherStores {
		search.wanted[id] = true
	}
	if err := search.crossOffGiven(ctx); err != nil {
		return err
	}
	if err := search.visitRecordedPlaces(ctx); err != nil {
		return err
	}
	g.missing = slices.Sorted(maps.Keys(search.wanted))
	return nil
}

// needsUndoWithOthers tells whether d still needs the undo, and its undo files name other stores.
func (d *groupDir) needsUndoWithOthers() bool {
	return !d.Repair.Unchanged && len(d.Repair.OtherStores) > 0
}

// storeSearch is a checklist of the stores of a repair. Each store that turns up is crossed off.
type storeSearch struct {
	group *group
	// reference is the given store whose undo files list the stores.
	reference *groupDir
	// wanted has the ids of the stores that are not crossed off yet.
	wanted map[uint64]bool
}

func (s *storeSearch) crossOff(storeID uint64) { delete(s.wanted, storeID) }
func (s *storeSearch) isComplete() bool        { return len(s.wanted) == 0 }

// crossOffGiven crosses off the given stores, first those whose undo files tell their id.
func (s *storeSearch) crossOffGiven(ctx context.Context) error {
	for _, d := range s.group.dirs {
		s.crossOff(d.Repair.StoreID)
	}
	for _, d := range s.group.dirs {
		if err := s.checkStoreWithoutUndoFiles(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// visitRecordedPlaces looks for the wanted stores. A place without a store is no error.
func (s *storeSearch) visitRecordedPlaces(ctx context.Context) error {
	connect := s.group.options.Others
	if s.isComplete() || connect == nil {
		return nil
	}
	var places []string
	for _, d := range s.group.dirs {
		places = append(places, d.otherPlaces()...)
	}
	slices.Sort(places)
	for _, store := range connect(slices.Compact(places)) {
		err := s.visit(ctx, store)
		if err != nil && !errors.Is(err, errs.ErrNotStore) && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s is a store of the same repair: %w", store.Dir(), err)
		}
	}
	return nil
}

// visit locks a store that may be wanted, and crosses it off.
func (s *storeSearch) visit(ctx context.Context, store rpc.Client) error {
	isStore := func(d *groupDir) bool { return d.Dir() == store.Dir() }
	if s.isComplete() || slices.ContainsFunc(s.group.dirs, isStore) {
		return nil
	}
	// Read the status before locking: this may be a given store under another name, whose lock this
	// run holds already.
	status, err := askStatus.Of(ctx, store, Brief)
	if err != nil {
		return err
	}
	if status.PD || slices.ContainsFunc(status.Repairs, s.showsUnwantedStore) {
		return nil
	}
	d, err := s.group.lockOther(ctx, store)
	if err != nil {
		return err
	}
	s.crossOff(d.Repair.StoreID)
	return s.checkStoreWithoutUndoFiles(ctx, d)
}

// showsUnwantedStore tells whether b describes this repair, from a store that is not wanted.
func (s *storeSearch) showsUnwantedStore(b *Repair) bool {
	repairBegan := b.State != ""
	return b.RepairID == s.group.repairID && repairBegan && !s.wanted[b.StoreID]
}

// lockOther adds a store to g.others, locks it, and selects its undo files of the repair. The undo
// files may be absent (Optional), and the store must not touch directories of PD (LeavePD).
func (g *group) lockOther(ctx context.Context, store rpc.Client) (*groupDir, error) {
	d := &groupDir{Client: store, other: true,
		request: choice{RepairID: g.repairID, Optional: true, LeavePD: true}}
	g.others = append(g.others, d) // before the lock, so that close unlocks it after an error, too
	chosen, err := askChoose.Of(ctx, d, d.request)
	if err != nil {
		d.Repair = &Repair{Unchanged: true} // so the later steps skip d
		return nil, err
	}
	d.Chosen = *chosen
	return d, nil
}

// checkStoreWithoutUndoFiles reads the data of a store whose id no undo files tell. It crosses the
// store off if it needs no undo, and refuses if the repair has changed it. It ignores other
// directories.
func (s *storeSearch) checkStoreWithoutUndoFiles(ctx context.Context, d *groupDir) error {
	hasUndoFiles, isPD := d.Repair.StoreID != 0, d.onlyPDCache
	if s.isComplete() || hasUndoFiles || isPD {
		return nil
	}
	current, err := askFingerprint.Of(ctx, d, rpc.Empty{})
	if err != nil {
		return err
	}
	// A store that is still as before the repair needs no undo. Look for the fingerprint, not for
	// the id: a damaged store may have lost its identity.
	oldFingerprints := s.reference.Before // only of the stores that the plan changes
	for id, old := range oldFingerprints {
		if old == current.Fingerprint {
			s.crossOff(id)
		}
	}
	if current.ClusterID != s.reference.ClusterID || !s.wanted[current.StoreID] {
		return nil
	}
	if _, changedByPlan := oldFingerprints[current.StoreID]; changedByPlan {
		return s.group.undoFilesGoneError(d, current.StoreID)
	}
	// The store is idle in the plan. It needs no undo, but cannot be fenced without undo files.
	s.crossOff(current.StoreID)
	s.group.unfenceableDir = d.Dir()
	return nil
}

func (g *group) undoFilesGoneError(d *groupDir, storeID uint64) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "undo " + g.repairID, Path: d.Dir(),
		Reason: fmt.Sprintf("the repair has also changed store %d, and its undo files are gone; "+
			"nothing was written", storeID),
		Advice: hint.Say("keep the repair, or restore that directory from a copy")}
}

// hasOthersToUndo tells whether a store that was not given has files to take back.
func (g *group) hasOthersToUndo() bool {
	return slices.ContainsFunc(g.others, func(d *groupDir) bool {
		// Before has only the stores that the plan changes. isInPlace: the change is not undone
		// yet.
		_, changed := d.Before[d.Repair.StoreID]
		return changed && d.Repair.isInPlace()
	})
}

// checkAllCanBeFenced refuses to undo only some stores while another one cannot be fenced: TiKV
// could start there before all stores are undone.
func (g *group) checkAllCanBeFenced() error {
	if g.unfenceableDir == "" || !g.hasOthersToUndo() {
		return nil
	}
	var all []string
	for _, d := range slices.Concat(g.dirs, g.others) {
		all = append(all, d.Dir())
	}
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "undo " + g.repairID,
		Path: g.unfenceableDir,
		Reason: "this store has no undo files of the repair any more, so it cannot be fenced " +
			"until the others are undone; nothing was written",
		Advice: hint.Say("undo all stores at once: `undo %D`", all)}
}

// otherNotes says what became of the stores that were not given.
func (g *group) otherNotes() (notes []string) {
	var fenced, freed []string
	for _, d := range g.others {
		if d.Repair.Fenced {
			fenced = append(fenced, d.Dir())
		} else if !d.Repair.Unchanged && d.Repair.Undone() {
			freed = append(freed, d.Dir())
		}
	}
	if len(fenced) > 0 {
		notes = append(notes, "Also fenced, until all are undone: "+strings.Join(fenced, ", "))
	}
	if len(freed) > 0 {
		notes = append(notes, "Also released: "+strings.Join(freed, ", "))
	}
	if len(g.missing) > 0 {
		notes = append(notes, "Not reached, and so not fenced: "+humanize.Stores(g.missing))
	}
	return notes
}
