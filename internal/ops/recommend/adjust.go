package recommend

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/repair"
)

// This file changes the recover that check will suggest, if its rehearsal is refused or fails. The
// command line has three sources: c.usable gives its directories, c.missing its --failed-stores,
// and the recoverRehearsal its other flags. After each change, check rehearses again.
//
// A given directory is usable until check gives it up. A store id is "unseen" if PD or a region
// lists it, but no usable directory has it. It is missing once the command declares it failed.

// adjust makes at most one kind of change to the command that r has rehearsed.
func (c *recommender) adjust(r *recoverRehearsal) (changed bool) {
	if r.LacksRaftDir() && !r.raftLost {
		r.raftLost = true
		return true
	}
	return c.dropPresentStores(r.Err) || c.addMissingIDs(r.MissingStores) ||
		r.Fails() && c.adjustForBadStore(r)
}

// dropPresentStores takes the stores off c.missing that the rehearsal has found after all, and
// returns whether there were any.
//
// check also reads damaged files that a repair leaves out, so the two can disagree. For example,
// check reads the id 7 in a directory, and so misses store 5. recover reads the id 5 there, and
// refuses --failed-stores 5. A silent or empty node (isGoneNode) has no directory, and stays
// missing.
func (c *recommender) dropPresentStores(err error) bool {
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

// addMissingIDs adds the stores that a rehearsal calls missing to c.missing.
func (c *recommender) addMissingIDs(ids []uint64) (added bool) {
	unseen := c.findUnseen() // they have the addresses that PD knows
	for _, id := range ids {
		store := MissingStore{ID: id}
		if i := slices.IndexFunc(unseen, func(m MissingStore) bool { return m.ID == id }); i >= 0 {
			store = unseen[i]
		}
		added = c.addMissing(store) || added
	}
	return added
}

// adjustForBadStore is adjust for a rehearsal that has failed. It can help only if the cause is one
// empty or damaged store.
func (c *recommender) adjustForBadStore(r *recoverRehearsal) (changed bool) {
	isEmpty := errors.Is(r.Err, errs.ErrNotStore)
	if !isEmpty && !errs.Unreadable(r.Err) {
		return false
	}
	i := slices.Index(c.usableDirs(), errs.StoreOf(r.Err))
	switch {
	case i < 0: // the error names no usable store
		return false
	case isEmpty:
		return c.giveUpUnlessLast(r, i, hasNoData)
	case c.lacksClusterID(): // the operator must supply it, so giving up the store does not help
		return false
	}
	store := c.usable[i]
	return store.StoreID == 0 && r.dirWithoutID == "" && c.guessIdentity(r, store.Dir) ||
		c.giveUpUnlessLast(r, i, cannotBeRead)
}

// giveUpUnlessLast moves c.usable[i] to the unusable directories, and updates c.missing. The last
// store cannot be given up, and gets one more try with its ids as flags.
func (c *recommender) giveUpUnlessLast(r *recoverRehearsal, i int,
	why unusableCause) (changed bool) {
	if len(c.usable) == 1 {
		return r.setIDFlags(c.usable[i])
	}
	dir := c.usable[i].Dir
	if dir == r.dirWithoutID { // the guess of its id has not helped
		c.missing = slices.DeleteFunc(c.missing, r.isPossibleIdentity)
		r.dirWithoutID, r.possibleIdentities = "", nil
	}
	c.unusable = append(c.unusable, unusableDir{dir: dir, why: why})
	c.usable = slices.Delete(c.usable, i, i+1)
	c.findMissing()
	return true
}

// setIDFlags sets --store-id and --cluster-id. check may have read these ids from a damaged block,
// which the repair does not use. The flags are not new if r has them already, or if the id is
// unknown.
func (r *recoverRehearsal) setIDFlags(store *check.CheckResult) (areNew bool) {
	areNew = r.storeID == 0 && store.StoreID != 0
	r.storeID, r.clusterID = store.StoreID, store.ClusterID
	return areNew
}

// lacksClusterID tells whether no directory knows the id of the cluster. Each repair needs it.
func (c *recommender) lacksClusterID() bool {
	// For a single store, check may have rehearsed mend. That repair salvages the records of a
	// truncated SST, and so can find an id that check has not found.
	if m := c.rehearsedMend; m != nil && m.Plan != nil && m.Plan.ClusterID != 0 {
		return false
	}
	return c.pdSummary == nil &&
		!slices.ContainsFunc(c.Stores, func(s *check.CheckResult) bool { return s.ClusterID != 0 })
}

// guessIdentity guesses the id of the store in dir, which has lost it. The candidates are the ids
// that PD or a region lists, and that are neither usable nor known to be missing.
//
// With the candidates 4, 5 and 6, it declares 4 and 5 missing, so that recover takes dir for store
// 6. The guess only serves the rehearsal: the advice has one command for each candidate. With fewer
// than two candidates there is nothing to guess, and it returns false.
func (c *recommender) guessIdentity(r *recoverRehearsal, dir string) bool {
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
func (c *recommender) missingAssumingIdentity(candidate MissingStore) []MissingStore {
	guessed := c.recovery.possibleIdentities[len(c.recovery.possibleIdentities)-1]
	return slices.DeleteFunc(append(slices.Clone(c.missing), guessed),
		func(m MissingStore) bool { return m.ID == candidate.ID })
}

// isPossibleIdentity tells whether the store without an id may be m.
func (r *recoverRehearsal) isPossibleIdentity(m MissingStore) bool {
	return slices.Contains(r.possibleIdentities, m)
}
