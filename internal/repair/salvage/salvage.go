// Package salvage saves the readable records of the damaged files of one store. It plans new
// files without the unreadable parts, and tells which replicas then have gaps. The planner decides
// what happens to these replicas.
//
// docs/faults.md has the model. wal.go proves replicas intact by their raft logs, and doubt.go
// chooses the records that a checksum must cover to prove the same.
package salvage

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Plan is the plan to take the unreadable parts out of the files of a store. All returns
// it, and Complete adds it to the change of the store. The store must have been opened with
// commit.OpenDamaged.
//
// A healing changes no file of the store. It adds and deletes records in the store's view: the
// files with an overlay of changes. Later reads see these changes.
//
// A healing has three phases. For an SST with a bad block, they work like this:
//  1. diagnose notes the SST. The key range of the block becomes a gap.
//  2. restore takes back the lost records that the raft logs still have.
//  3. cleanUp deletes "broken" records, such as a version whose value was in the block.
//
// Harms then tells the planner what each replica may still lack.
type Plan struct {
	Store *scan.Store

	// Options.

	// Collected is the option to also delete old versions whose values GC has collected. The
	// operator asks for that with Mend.Records.
	Collected bool
	// mend has the options of the command mend; it is zero for other commands.
	mend plan.Mend
	// planDecidesLocks means that a plan decides locked transactions with the other stores. So
	// FindBroken leaves half-finished async commits alone.
	planDecidesLocks bool

	// Results of phase 1, diagnose. The later phases revise some of them.

	// SSTs are the numbers of the SSTs to write again, without their unreadable parts.
	SSTs map[uint64]bool
	// Save are the files that RocksDB would delete, because the rebuilt MANIFEST lacks them. The
	// undo files keep them.
	Save []string
	// Remove are files that must not stay in the store.
	Remove []string
	// Stops has the reason for each region with which TiKV would not start.
	Stops map[uint64]string
	// Ingests has, by region, the first unapplied entry that ingests a missing file.
	Ingests map[uint64]*problem.IngestFile
	// renewsRaft means that files of the raft store are damaged, so Complete plans a new one.
	renewsRaft bool
	// damagedBlobs are the numbers of Titan's blob files that are damaged or missing. It is nil
	// without Titan, and until the blob files have been checked.
	damagedBlobs map[uint64]bool
	// blobRanges are the rows that may point into blob files that are damaged or not live.
	blobRanges []keyRange
	// badStates are the keys of the raft column family whose records do not decode.
	badStates [][]byte
	// hasBadRecords means that a record does not decode, or some rows could not be checked.
	// lacksValues means that a value is missing. Both are set only in a store without other damage
	// to its rows.
	hasBadRecords, lacksValues bool
	// mayHaveStaleLocks makes phase 3 search for stale locks. A lock is stale if its key has the
	// commit record of the same transaction.
	mayHaveStaleLocks bool

	// Results of phase 2, restore.

	// Restored counts the records taken from the raft logs, including values that phase 3 takes.
	// Store.Restored is different: it lists the regions whose descriptors came from PD or other
	// stores.
	Restored int64
	// CaughtUp are the regions that have applied compacted log entries again.
	CaughtUp []scan.Region
	// wal says, by region, how much of a damaged write-ahead log is restored. Read it through
	// walOf.
	wal map[uint64]walState
	// refilled are the spans in which all records of damaged SSTs are restored.
	refilled []keyrange.Span

	// Results of phase 3, cleanUp.

	// lostBlobs has, by region, the keys from the first to the last value that Titan has lost.
	lostBlobs map[uint64]keyrange.Span
	// broken are the records that TiKV cannot use. They stay listed after their deletion.
	broken []brokenRecord
	// brokenByRegion has the first indexedBroken of them. Read it through brokenIn.
	brokenByRegion map[uint64][]brokenRecord
	indexedBroken  int
	// searchedAll means that the search for broken records has covered the entire store.
	searchedAll bool
	// Locks counts the deleted broken locks.
	Locks int64
	// Resolved counts those among them that were resolved by their outcome.
	Resolved ResolvedLocks
	// Verdicts decide the locks if FindBroken is given keys.
	Verdicts []txn.TxnVerdict
	// KeepsUndecided makes FindBroken leave a lock with an unknown outcome, and list its
	// transaction in Undecided. Otherwise it is deleted, and counts as a lost version.
	KeepsUndecided bool
	Undecided      []mvcc.TxnKey
	// guessed has the regions whose lost apply state was replaced by a guess.
	guessed map[uint64]bool
	// StaleLocks counts the deleted stale locks.
	StaleLocks int64
	// lockedAt has, by region, a log index at or after the entries that wrote the stale locks.
	lockedAt map[uint64]uint64
	// droppedRaw describes the RawKV keys that a mend has deleted; nil: none. For each region that
	// had some, rawOtherStores lists the other stores with a peer.
	droppedRaw     *problem.StrayKeys
	rawOtherStores [][]uint64

	// gapLosses caches the results of lossOf, because one gap can touch many regions.
	gapLosses map[string]*gapLoss
}

// All searches a store for damage, and heals its view. It returns nil if there is nothing to heal.
// It loads all regions into memory only for a damaged store.
//
// mend has the options of the command mend, if this is the store that the command writes. Otherwise
// it is nil.
//
// A store without damage may still need a healing for its "leftovers". These are mainly the raft
// logs of replicas that the store no longer has. With leftovers, all phases run.
func All(s *scan.Store, threads int, mend *plan.Mend) (*Plan, error) {
	h := &Plan{Store: s}
	if mend != nil {
		h.mend, h.Collected = *mend, mend.Records
	}
	forMend := mend != nil
	if err := h.diagnose(threads, forMend); err != nil {
		return nil, err
	}
	needsRestore := h.needsRestore()
	leftovers, err := h.hasOnlyLeftovers(forMend)
	if err != nil {
		return nil, err
	}
	if !needsRestore && !leftovers {
		return nil, nil
	}
	if err := h.restore(threads); err != nil {
		return nil, err
	}
	if !h.needsCleanUp() && !leftovers {
		return nil, nil // regions stop TiKV, but the raft logs have cured none of them
	}
	if err := h.cleanUp(); err != nil {
		return nil, err
	}
	if !h.changesStore() && !leftovers {
		return nil, nil // the search that the operator has asked for has found nothing
	}
	s.Healed = true
	return h, nil
}

// needsRestore tells whether phase 2 must run. It precedes each clean-up. It also runs for regions
// that keep TiKV from starting, because compacted log entries may cure them.
func (h *Plan) needsRestore() bool {
	return h.needsCleanUp() || len(h.Stops) > 0
}

// needsCleanUp tells whether phase 3 must run. Phase 2 can make this true: if a region has applied
// compacted entries again, the store had lost writes, and counts as damaged.
func (h *Plan) needsCleanUp() bool {
	return h.Damaged() || h.Collected
}

// changesStore tells, after all phases, whether the healing has anything to write.
func (h *Plan) changesStore() bool {
	changesRecords := h.droppedRaw != nil || h.Broken() > 0 || h.Restored > 0
	return changesRecords || h.Damaged()
}

// stopsTiKV tells whether TiKV would not start with a region.
func (h *Plan) stopsTiKV(r scan.Region) bool { return h.Stops[r.ID] != "" }

// restore takes lost records back from the raft logs.
func (h *Plan) restore(threads int) error {
	if err := h.restoreFromLogs(); err != nil {
		return err
	}
	if len(h.CaughtUp) == 0 {
		return nil
	}
	return h.ReadRegions(threads) // regions have moved on, so check them again
}

// cleanUp deletes or replaces the records that the raft logs could not repair.
func (h *Plan) cleanUp() error {
	if err := h.dropUnusable(); err != nil {
		return err
	}
	if err := h.guessApplied(); err != nil {
		return err
	}
	if err := h.dropStaleLocks(); err != nil {
		return err
	}
	return h.dropRawIfAsked()
}

// hasOnlyLeftovers tells whether a store is undamaged, but has leftovers. These are:
//   - The raft log of a replica that the store has lost. The log does not count if an unapplied
//     split of a parent creates the region again.
//   - For a mend, also the remains of such a replica without a log, missing ingest files, and
//     region records that PD or another store has given back.
func (h *Plan) hasOnlyLeftovers(forMend bool) (bool, error) {
	if h.Damaged() {
		return false, nil
	}
	remains, err := FindRemains(h.Store)
	if err != nil {
		return false, err
	}
	for _, r := range remains {
		if r.Parent == 0 && (r.hasLog || forMend) {
			return true, nil
		}
	}
	return forMend && len(h.Ingests)+len(h.Store.Restored) > 0, nil
}

// dropUnusable deletes from the view the records that TiKV still cannot use after restoreFromLogs.
func (h *Plan) dropUnusable() error {
	s := h.Store
	if err := h.delete(scan.CFRaft, h.badStates); err != nil {
		return err
	}
	if err := s.ReadRegions(); err != nil {
		return err
	}
	if err := h.emptyBlobs(); err != nil {
		return err
	}
	// Look for versions without values, and for broken locks. A healthy store can have such
	// versions, too, because GC deletes the value first. So search only if the operator has asked
	// for it, or if damage may have taken values or rows.
	if h.Collected || h.blobsDamaged() || s.HidesRows() != nil {
		// Alone: a mend was given no other store. OthersLost: the operator has stated that all
		// other replicas are lost.
		h.planDecidesLocks = !h.mend.Alone && !h.Collected
		if err := h.FindBroken(nil, h.mend.Others == plan.OthersLost); err != nil {
			return err
		}
	}
	// Intact replicas keep their broken records, or they would differ from the other replicas.
	_, err := h.DropBroken(h.intactPredicate(), func(scan.Region) {})
	return err
}

// Broken returns the number of broken records.
func (h *Plan) Broken() int { return len(h.broken) }

// Solves tells whether the healing solves a problem of the store.
func Solves(p problem.Problem) bool {
	switch p.(type) {
	case *problem.UnreadableKeys, *problem.WALDamage, *problem.RaftLogDamage,
		*problem.DamagedFile, *problem.FoundFile, *problem.UnlistedSST:
		return true
	}
	return false
}
