package look

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
)

// This file changes the recover that check will suggest, if its rehearsal is refused or fails. The
// command line has three sources: c.usable gives its directories, c.missing its --failed-stores,
// and the recoverRehearsal its other flags. After each change, check rehearses again.

// adjust makes at most one kind of change to the command that r has rehearsed.
func (c *checkRun) adjust(r *recoverRehearsal) (changed bool) {
	if r.lacksRaftDir() && !r.raftLost {
		r.raftLost = true
		return true
	}
	if dropped := c.dropPresentStores(r.err); dropped {
		return true
	}
	if added := c.addMissingFrom(r.refusals); added {
		return true
	}
	if !r.fails() {
		return false
	}
	return c.adjustForBadStore(r)
}

// dropPresentStores takes the stores off c.missing that a failed rehearsal has found in a given
// directory, and returns whether there were any. check can have read another id there: it also
// reads damaged files that a repair leaves out. Gone nodes stay, because they have no directory.
func (c *checkRun) dropPresentStores(err error) bool {
	noPlan, ok := errors.AsType[*repair.NoPlanError](err)
	if !ok {
		return false
	}
	before := len(c.missing)
	for _, p := range noPlan.Problems {
		if mismatch, ok := p.(*problem.ReportMismatch); ok {
			c.missing = slices.DeleteFunc(c.missing,
				func(m MissingStore) bool { return !m.isGoneNode() && m.ID == mismatch.Store })
		}
	}
	return len(c.missing) < before
}

// addMissingFrom adds the stores that the refusals call missing to c.missing.
func (c *checkRun) addMissingFrom(refusals []problem.JSON) (added bool) {
	for _, id := range preview.MissingStores(refusals) {
		if isNew := c.addMissing(c.missingStoreOf(id)); isNew {
			added = true
		}
	}
	return added
}

// missingStoreOf returns a missing store with the address that PD knows.
func (c *checkRun) missingStoreOf(id uint64) MissingStore {
	for _, m := range c.findUnseen() {
		if m.ID == id {
			return m
		}
	}
	return MissingStore{ID: id}
}

// adjustForBadStore is adjust for a rehearsal that has failed. It can help only if the cause is one
// empty or damaged store.
func (c *checkRun) adjustForBadStore(r *recoverRehearsal) (changed bool) {
	isEmpty := errors.Is(r.err, base.ErrNotStore)
	if !isEmpty && !base.Unreadable(r.err) {
		return false
	}
	i := slices.Index(c.usableDirs(), base.StoreOf(r.err))
	if i < 0 { // the error names no usable store
		return false
	}
	// Giving up a damaged store does not help if the operator must supply the id of the cluster.
	if c.lacksClusterID() && !isEmpty {
		return false
	}
	s := c.usable[i]
	if s.StoreID == 0 && !isEmpty && r.dirWithoutID == "" {
		guessed := c.guessIdentity(r, s.Dir)
		if guessed {
			return true
		}
	}
	if len(c.usable) == 1 {
		// The last store cannot be given up. Try once more, with --store-id and --cluster-id. check
		// may have read these ids from a damaged block, which the repair does not use.
		untried := r.storeID == 0 && s.StoreID != 0
		r.storeID, r.clusterID = s.StoreID, s.ClusterID
		return untried
	}
	if isEmpty {
		c.giveUpStore(r, i, "has no data")
	} else {
		c.giveUpStore(r, i, "cannot be read")
	}
	return true
}

// giveUpStore moves c.usable[i] to the unusable directories, and updates c.missing.
func (c *checkRun) giveUpStore(r *recoverRehearsal, i int, why string) {
	dir := c.usable[i].Dir
	if dir == r.dirWithoutID { // the guess of its id has not helped
		c.missing = slices.DeleteFunc(c.missing, r.isPossibleIdentity)
		r.dirWithoutID, r.possibleIdentities = "", nil
	}
	c.unusable = append(c.unusable, unusableDir{dir: dir, why: why})
	c.usable = slices.Delete(c.usable, i, i+1)
	c.findMissing()
}

// lacksClusterID tells whether no directory knows the id of the cluster. Each repair needs it.
func (c *checkRun) lacksClusterID() bool {
	if m := c.rehearsedMend; m != nil && m.plan != nil && m.plan.ClusterID != 0 {
		return false // a repair also reads the rest of a cut SST
	}
	return c.pdSummary == nil &&
		!slices.ContainsFunc(c.Stores, func(s checkedStore) bool { return s.ClusterID != 0 })
}

// guessIdentity guesses the id of the store in dir, which has lost it. The candidates are the ids
// that PD or a region lists, and that are neither usable nor known to be missing.
//
// With the candidates 4, 5 and 6, it declares 4 and 5 missing, so that recover takes dir for store
// 6. The guess only serves the rehearsal: the advice has one command for each candidate. With fewer
// than two candidates there is nothing to guess, and it returns false.
func (c *checkRun) guessIdentity(r *recoverRehearsal, dir string) bool {
	candidates := slices.DeleteFunc(c.findUnseen(), func(m MissingStore) bool {
		return slices.ContainsFunc(c.missing, func(o MissingStore) bool { return o.ID == m.ID })
	})
	if len(candidates) < 2 {
		return false
	}
	r.dirWithoutID, r.possibleIdentities = dir, candidates
	for _, m := range candidates[:len(candidates)-1] {
		c.addMissing(m)
	}
	return true
}

// missingAssumingIdentity returns the stores that are missing if the directory without an id is
// candidate, instead of the store that guessIdentity has guessed.
func (c *checkRun) missingAssumingIdentity(candidate MissingStore) []MissingStore {
	guessed := c.recovery.possibleIdentities[len(c.recovery.possibleIdentities)-1]
	return slices.DeleteFunc(append(slices.Clone(c.missing), guessed),
		func(m MissingStore) bool { return m.ID == candidate.ID })
}

// isPossibleIdentity tells whether the store without an id may be this one.
func (r *recoverRehearsal) isPossibleIdentity(m MissingStore) bool {
	return r != nil && slices.Contains(r.possibleIdentities, m)
}
