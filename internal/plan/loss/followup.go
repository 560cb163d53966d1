package loss

import "github.com/tikv-repair/tikv-repair/core/problem"

// --force lets a repair continue in spite of a problem. That rarely ends the matter. This file
// declares what must happen afterwards. Package restart has the step for each FollowUp.

// FollowUp is the work that an accepted problem leaves to the operator.
type FollowUp int

// The follow-ups, in the order of their steps.
const (
	// Nothing: the repair, or the usual steps of resume, settle the problem.
	Nothing FollowUp = iota + 1
	// KeepTiDBStopped: no TiDB may ever start on the cluster. dump saves the rows.
	KeepTiDBStopped
	// RemovePanicMark: TiKV does not start until the operator deletes its panic_mark_file.
	RemovePanicMark
	// CheckStores: the fault may still be there, and keep TiKV from serving.
	CheckStores
	// SaveExcludedRows: a store or a replica that the repair leaves out has rows of its own.
	SaveExcludedRows
	// CreateNoTable: a new table or index would begin with the rows of an old one.
	CreateNoTable
	// FinishJobs: a DDL job, an import or a flashback was cut.
	FinishJobs
	// RestoreRows: rows are missing, and only a backup or the applications have them.
	RestoreRows
	// CheckCollectedRows: GC may have deleted versions that the rewind needed.
	CheckCollectedRows
	// RemoveImportedRows: rows that arrived after the recovery point have stayed.
	RemoveImportedRows
	// CheckRawKeys: the rewind is not exact for RawKV.
	CheckRawKeys
	// CorrectTransactions: transactions stay partially committed.
	CorrectTransactions
	// CompareReplicas: the replicas of a region may differ.
	CompareReplicas
	// KeepCopy: the tool may have misread the files of a newer TiKV.
	KeepCopy
)

// problemsByFollowUp has each problem that can refuse a command until --force accepts it.
var problemsByFollowUp = map[FollowUp][]problem.Problem{
	Nothing: {
		// These two only protect against a mistyped recovery point.
		new(problem.MostRowsLost), new(problem.NothingLeft),
		// resume raises PD's timestamps, and enables the servers.
		new(problem.PDBehindStore), new(problem.RunningServers),
		// The operator has checked what the tool could not.
		new(problem.RowsNotCompared), new(problem.UnknownDirectory),
		// The repair restores the content of these files.
		new(problem.FoundFile), new(problem.UnlistedSST)},
	KeepTiDBStopped: {new(problem.LostSchema)},
	RemovePanicMark: {new(problem.PanicMark)},
	CheckStores: {new(problem.ClusterGap), new(problem.ClusterOverlap), new(problem.FileOwner),
		new(problem.IngestFile), new(problem.MovedKeys), new(problem.RaftEntries),
		new(problem.RegionGap), new(problem.RegionOverlap), new(problem.RegionStart),
		new(problem.RegionStartLine), new(problem.RegionState), new(problem.ReplicaKeptOut),
		new(problem.SnapshotFiles), new(problem.StaleLock), new(problem.StoreIdentity),
		new(problem.TimestampOrder), new(problem.VersionRule), new(problem.WrongProperties)},
	SaveExcludedRows: {new(problem.LivingStore), new(problem.ReturnedStore)},
	CreateNoTable:    {new(problem.ReusedIDs)},
	FinishJobs:       {new(problem.Flashback), new(problem.JobAtT)},
	RestoreRows: {new(problem.CertainLoss), new(problem.DamagedFile), new(problem.Hole),
		new(problem.LastReplica), new(problem.LostValue), new(problem.NoMajority),
		new(problem.RaftLogDamage), new(problem.RecreatedRegion), new(problem.RefusedCopy),
		new(problem.RewoundBefore), new(problem.RowsDeleted), new(problem.SkippedEntry),
		new(problem.StaleCopy), new(problem.UnappliedData), new(problem.UnreadableKeys),
		new(problem.UnreadablePart), new(problem.UnreadableRows), new(problem.UnreadableValue),
		new(problem.WALDamage)},
	CheckCollectedRows:  {new(problem.SafePointAboveT), new(problem.UnknownSafePoint)},
	RemoveImportedRows:  {new(problem.IngestedAfterT)},
	CheckRawKeys:        {new(problem.RawData)},
	CorrectTransactions: {new(problem.PartialTransactions), new(problem.UnresolvedLocks)},
	CompareReplicas: {new(problem.LogConflict), new(problem.MultiStore), new(problem.NotCommitted),
		new(problem.OddReplica), new(problem.PartialRewind), new(problem.RegionDisagree)},
	KeepCopy: {new(problem.NewerRelease)},
}

var followUpByName = func() map[string]FollowUp {
	byName := map[string]FollowUp{}
	for f, problems := range problemsByFollowUp {
		for _, p := range problems {
			byName[p.Name()] = f
		}
	}
	return byName
}()

// FollowUpOf returns what must happen after --force has accepted a problem. A name without a
// declaration comes from another release, and gets CheckStores.
func FollowUpOf(name string) (f FollowUp, isDeclared bool) {
	if f, isDeclared = followUpByName[name]; isDeclared {
		return f, true
	}
	return CheckStores, false
}

// Demanding returns the accepted problems that have a follow-up.
func (s *Summary) Demanding(f FollowUp) (names []string) {
	if s == nil {
		return nil
	}
	for _, name := range s.Accepted {
		if own, _ := FollowUpOf(name); own == f {
			names = append(names, name)
		}
	}
	return names
}

// ForbidsTiDB tells whether no TiDB may start on the cluster, now or later.
func (s *Summary) ForbidsTiDB() bool { return s.Demanding(KeepTiDBStopped) != nil }
