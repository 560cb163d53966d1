package recommend

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
)

// This file deals with a store that recover cannot use. The command then gets its ids as flags, or
// goes without it. The stores must be examined anew after that, because each one helps to identify
// and to judge the others.

// workAround changes the command after an error of one empty or damaged store. It returns false for
// any other error, and if no change can help.
func (e *examiner) workAround(r *recovery, err error) (changed bool) {
	isEmpty := errors.Is(err, errs.ErrNotStore)
	i := slices.Index(e.usableDirs(), errs.StoreOf(err))
	switch {
	case i < 0, !isEmpty && !errs.Unreadable(err):
		return false
	case isEmpty:
		return e.giveUpUnlessLast(r, i, hasNoData)
	case e.lacksClusterID(): // the operator must supply it, so giving up the store does not help
		return false
	}
	store := e.usable[i]
	return store.StoreID == 0 && r.dirWithoutID == "" && e.guessIdentity(r, store.Dir) ||
		e.giveUpUnlessLast(r, i, cannotBeRead)
}

// giveUpUnlessLast moves e.usable[i] to the unusable directories, and updates e.missing. The last
// store cannot be given up, and gets one more try with its ids as flags.
func (e *examiner) giveUpUnlessLast(r *recovery, i int,
	why unusableCause) (changed bool) {
	if len(e.usable) == 1 {
		return r.setIDFlags(e.usable[i])
	}
	dir := e.usable[i].Dir
	if dir == r.dirWithoutID { // the guess of its id has not helped
		e.missing = slices.DeleteFunc(e.missing, r.isPossibleIdentity)
		r.dirWithoutID, r.possibleIdentities = "", nil
	}
	e.unusable = append(e.unusable, unusableDir{dir: dir, why: why})
	e.usable = slices.Delete(e.usable, i, i+1)
	r.raftLost = slices.ContainsFunc(e.usable, lacksRaftDir)
	e.findMissing()
	return true
}

// setIDFlags sets --store-id and --cluster-id. check may have read these ids from a damaged block,
// which the repair does not use. The flags are not new if r has them already, or if the id is
// unknown.
func (r *recovery) setIDFlags(store *check.CheckResult) (areNew bool) {
	areNew = r.storeID == 0 && store.StoreID != 0
	r.storeID, r.clusterID = store.StoreID, store.ClusterID
	return areNew
}

// lacksClusterID tells whether no directory knows the id of the cluster. Each repair needs it.
func (c *recommender) lacksClusterID() bool {
	// For a single store, check may have planned a mend. That repair salvages the records of a
	// truncated SST, and so can find an id that check has not found.
	if m := c.mending; m != nil && m.Plan != nil && m.Plan.ClusterID != 0 {
		return false
	}
	return c.pdSummary == nil &&
		!slices.ContainsFunc(c.Stores, func(s *check.CheckResult) bool { return s.ClusterID != 0 })
}

// guessIdentity guesses the id of the store in dir, which has lost it. The candidates are the ids
// that PD or a region lists, and that are neither usable nor known to be missing.
//
// With the candidates 4, 5 and 6, it declares 4 and 5 missing, so that recover takes dir for store
// 6. The guess only serves the dry run: the advice has one command for each candidate. With fewer
// than two candidates there is nothing to guess, and it returns false.
func (e *examiner) guessIdentity(r *recovery, dir string) bool {
	candidates := slices.DeleteFunc(e.findUnseen(), func(m MissingStore) bool {
		return slices.ContainsFunc(e.missing, func(o MissingStore) bool { return o.ID == m.ID })
	})
	if len(candidates) < 2 {
		return false
	}
	r.dirWithoutID, r.possibleIdentities = dir, candidates
	for _, m := range candidates[:len(candidates)-1] {
		e.addMissing(m)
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
func (r *recovery) isPossibleIdentity(m MissingStore) bool {
	return slices.Contains(r.possibleIdentities, m)
}
