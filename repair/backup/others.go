package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/remote"
)

// A repair has changed the stores 1, 2 and 3, and the operator gives undo only store 1. TiKV must
// not start while some stores are undone and others are not. So undo looks for the stores 2 and 3,
// in order to fence them. In a group, dirs are the given directories, and others the ones found
// here.
//
// The backup of a given store has the places of all stores: DIR or HOST:DIR. That store is not
// trusted, so undo writes only to a directory that has a backup of the same repair.

// recordedStores returns the places of the stores of a repair, from its backup t. It returns nil if
// the backup has no readable list of them.
func recordedStores(t *edit.Tx) []string {
	var r anyRecord
	if err := t.Plan(&r); err != nil || r.Preview == nil {
		return nil
	}
	return slices.DeleteFunc(r.Preview.Dirs,
		func(dir string) bool { return slices.Contains(r.Preview.PDDirs, dir) })
}

// otherPlaces returns the places of the repair's stores, as this machine reaches them. d.Places has
// them as the operator typed them for the repair, perhaps on another machine. For example, a repair
// on the host h has recorded /a and /b. If undo is now given h:/a, the places are h:/a and h:/b.
//
// It returns none if d is not at its own recorded place. Then d may be a copy, and the other stores
// belong to the original.
func (d *groupDir) otherPlaces() (places []string) {
	at := remote.Parse(d.Dir())
	if at.Remote() && slices.Contains(d.Places, d.Dir()) {
		// The repair has reached d by the same HOST:DIR, so take the other names unchanged, too.
		return d.Places
	}
	if !slices.Contains(d.Places, at.Dir) {
		return nil
	}
	for _, p := range d.Places { // the repair was typed on the machine of this store
		switch far := remote.Parse(p).Remote(); {
		case !far && at.Remote():
			places = append(places, at.Path(p))
		// A place on another host counts only if d is still on the machine on which it was
		// repaired.
		case !far || d.SameHost:
			places = append(places, p)
		}
	}
	return places
}

// findOthers locks the stores of the repair that were not given, as far as they can be reached. It
// refuses if one of them cannot be undone.
func (g *group) findOthers(ctx context.Context) error {
	// Find a given store that still needs the undo (not Unchanged), and whose backup names others.
	i := slices.IndexFunc(g.dirs, func(d *groupDir) bool {
		return !d.Backup.Unchanged && len(d.Backup.OtherStores) > 0
	})
	if i < 0 {
		return nil
	}
	// The backup of one given store lists the stores of the repair. Cross off the given ones: by
	// the id in their backup, or else through identify.
	first, missing := g.dirs[i], map[uint64]bool{}
	g.repairID = first.Backup.RepairID
	for _, id := range first.Backup.OtherStores {
		missing[id] = true
	}
	var places []string
	for _, d := range g.dirs {
		delete(missing, d.Backup.StoreID)
		places = append(places, d.otherPlaces()...)
	}
	for _, d := range g.dirs {
		if err := g.identify(ctx, d, first, missing); err != nil {
			return err
		}
	}
	// Look for the rest: Options.Others connects to the places. A place without a store is no
	// error.
	if len(missing) > 0 && g.options.Others != nil {
		for _, s := range g.options.Others(slices.Compact(slices.Sorted(slices.Values(places)))) {
			err := g.addOther(ctx, s, first, missing)
			if err != nil && !errors.Is(err, base.ErrNotStore) && !errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("%s is a store of the same repair: %w", s.Dir(), err)
			}
		}
	}
	g.missing = slices.Sorted(maps.Keys(missing))
	return nil
}

// addOther locks the directory s, adds it to g.others, and deletes its store id from missing. It
// skips a directory that was given, that is of PD, or whose backup shows a store that is not
// missing. first is a given store that has the backup.
func (g *group) addOther(ctx context.Context, s ask.Store, first *groupDir,
	missing map[uint64]bool) error {
	if len(missing) == 0 ||
		slices.ContainsFunc(g.dirs, func(d *groupDir) bool { return d.Dir() == s.Dir() }) {
		return nil
	}
	// Read the status before locking: s may be a given store under another name, whose lock this
	// run holds already. A backup has no State if its repair never began.
	status, err := askStatus.Of(ctx, s, ask.None{})
	if err != nil {
		return err
	}
	ofKnownStore := func(b *Backup) bool {
		return b.RepairID == g.repairID && b.State != "" && !missing[b.StoreID]
	}
	if status.PD || slices.ContainsFunc(status.Repairs, ofKnownStore) {
		return nil
	}
	// askChoose locks the directory, and selects the backup of this repair. The backup may be
	// absent (Optional), and the store must not touch directories of PD (LeavePD).
	d := &groupDir{Store: s, other: true,
		request: choice{RepairID: g.repairID, Optional: true, LeavePD: true}}
	d.Backup = &Backup{Unchanged: true}
	g.others = append(g.others, d) // before the lock, so that close unlocks it after an error, too
	c, err := askChoose.Of(ctx, d, d.request)
	if err != nil {
		return err
	}
	d.Chosen = *c
	delete(missing, d.Backup.StoreID)
	return g.identify(ctx, d, first, missing)
}

// identify finds out which store d is, if no backup tells its id. first is a store that has the
// backup. first.Before has the old fingerprint of each store that the plan changes.
//
// If d still has such a fingerprint, it needs no undo, and identify deletes its id from missing. It
// does the same if the plan leaves d unchanged, and notes in g.discarded that d cannot be fenced.
// If the repair has changed d, identify refuses: nothing can undo that without the backup.
func (g *group) identify(ctx context.Context, d, first *groupDir, missing map[uint64]bool) error {
	if len(missing) == 0 || d.Backup.StoreID != 0 || d.onlyPDCache {
		return nil
	}
	current, err := askFingerprint.Of(ctx, d, ask.None{})
	if err != nil {
		return err
	}
	for id, before := range first.Before { // a damaged store may have lost its identity
		if before == current.Fingerprint {
			delete(missing, id)
		}
	}
	if current.ClusterID != first.ClusterID || !missing[current.StoreID] {
		return nil
	}
	if _, changes := first.Before[current.StoreID]; !changes {
		delete(missing, current.StoreID)
		g.unfenceableDir = d.Dir()
		return nil
	}
	return &base.Error{Class: base.ErrPlanMismatch, Op: "undo " + g.repairID, Path: d.Dir(),
		Reason: fmt.Sprintf("the repair has also changed store %d, and its backup is gone; "+
			"nothing was written", current.StoreID),
		Advice: advice.Say("keep the repair, or restore that directory from a copy")}
}

// hasOthersToUndo tells whether a store that was not given has files to take back.
func (g *group) hasOthersToUndo() bool {
	return slices.ContainsFunc(g.others, func(d *groupDir) bool {
		// Before has only the stores that the plan changes. isInPlace: the change is not undone
		// yet.
		_, changed := d.Before[d.Backup.StoreID]
		return changed && d.Backup.isInPlace()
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
	return &base.Error{Class: base.ErrPlanMismatch, Op: "undo " + g.repairID,
		Path: g.unfenceableDir,
		Reason: "this store has no backup of the repair any more, so it cannot be fenced until the " +
			"others are undone; nothing was written",
		Advice: advice.Say("undo all stores at once: `undo %D`", all)}
}

// otherNotes says what became of the stores that were not given.
func (g *group) otherNotes() (notes []string) {
	var fenced, freed []string
	for _, d := range g.others {
		if d.Backup.Fenced {
			fenced = append(fenced, d.Dir())
		} else if !d.Backup.Unchanged && d.Backup.Undone() {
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
		notes = append(notes, "Not reached, and so not fenced: "+text.Stores(g.missing))
	}
	return notes
}
