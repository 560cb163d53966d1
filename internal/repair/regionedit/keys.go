package regionedit

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file implements mend --key. It deletes the records of given keys that TiKV cannot
// use, such as a version without its value. Damaged files are the job of repair.Mend.

// Mend is the name of the command.
const Mend Command = "mend"

// RawKeys is a word that KeyArgs.Keys can have in place of a key. It selects all stray raw keys:
// keys without a timestamp that a RawKV client has written into a store with transactional data.
const RawKeys = "raw"

// KeyArgs are the arguments of mend --key.
type KeyArgs struct {
	Keys []string `json:"keys,omitempty"` // user keys, in upper-case hex
}

func init() { Define[KeyArgs](Mend) }

// Absolute implements Arguments. KeyArgs has no paths to make absolute.
func (a KeyArgs) Absolute() Arguments { return a }

// namedKeys returns Keys without RawKeys.
func (a KeyArgs) namedKeys() []string {
	return slices.DeleteFunc(slices.Clone(a.Keys), func(k string) bool { return k == RawKeys })
}

// Plan implements Arguments. It plans two steps, and lists their losses in e.Result:
//   - Delete the broken versions and locks at the keys. If a raft log still has a lost value,
//     restore the value instead.
//   - Delete the stray raw keys among the keys, or all of them with RawKeys.
func (a KeyArgs) Plan(e *Edits) (changes bool, err error) {
	// With Collected, old versions whose values GC has deleted count as broken, too.
	h := &salvage.Plan{Store: e.Store, Collected: true, Verdicts: e.Verdicts,
		KeepsUndecided: !e.options.Force[new(problem.UnresolvedLocks).Name()]}
	// MultiStore reports a problem if a changed region has peers on other stores, because its
	// replicas will differ.
	noteChangedRegion := func(r scan.Region) { e.MultiStore(r.State.Region.Peers) }
	keys := a.namedKeys()
	var lost []problem.Problem
	if len(keys) > 0 { // without keys, FindBroken would search the entire store
		const lastReplica = false // another store may decide a lock that this one cannot
		if err := h.FindBroken(keys, lastReplica); err != nil {
			return false, err
		}
		skipNoRegion := func(uint64) bool { return false }
		lostVersions, err := h.DropBroken(skipNoRegion, noteChangedRegion)
		if err != nil {
			return false, err
		}
		refuseUndecided(e, h.Undecided)
		lost = h.BadRecords()
		if lostVersions != nil {
			lost = append(lost, lostVersions)
		}
	}
	if slices.Contains(a.Keys, RawKeys) {
		keys = nil // DropRaw then deletes all raw keys
	}
	lostRaw, err := h.DropRaw(keys, noteChangedRegion)
	if lostRaw != nil {
		lost = append(lost, lostRaw)
	}
	e.Result.Lost, e.Result.Locks, e.Result.Restored = problem.Describe(lost), h.Locks, h.Restored
	e.Result.Resolved = h.Resolved
	return h.Broken() > 0 || h.Restored > 0 || lostRaw != nil, err
}

// refuseUndecided adds a problem for locks without a verdict, unless Consult has named the cause.
func refuseUndecided(e *Edits, txns []mvcc.TxnKey) {
	p := &problem.UnresolvedLocks{Store: e.Store.Ident.StoreID, Keys: len(txns), Txns: txns}
	hasSameName := func(other problem.Problem) bool { return other.Name() == p.Name() }
	if len(txns) > 0 && !slices.ContainsFunc(e.Problems, hasSameName) {
		e.Problems = append(e.Problems, p)
	}
}
