package lossanalysis

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A kept replica may lack its last writes. That matters most for the tables that were active when
// the replica stopped receiving entries: they are possibly lost (FatePossible). The others get the
// milder FateIdle. This file tells the two apart.
//
// A table is active if its silence is not much longer than its usual pauses. For example, a table
// with pauses of up to 5 s is active for 20 s after its last write: see recoverypoint.BeingWritten.

// addByTable adds one doubt about missing writes for each table in the key range x, and for the
// keys between the tables.
func (df *doubtFinder) addByTable(x *decide.AssignedRange, missing plan.MissingWrites) {
	activity, receivedUntil := df.Activity(x), df.receivedUntil(x)
	// An import that runs on the replica may write to any of its tables.
	anyMayBeActive := df.activeTablesUnknown(x.Replica, activity, receivedUntil) ||
		activity.Importing
	df.catalog.Parts(x.Span(), func(part keyrange.Span, table int64) {
		writes, found := activityOfPart(activity, part, table)
		writes = df.jobs.withoutEnded(writes)
		active := found && df.isActive(writes, receivedUntil)
		lacksKnownWrite := df.TableLacksWrite[decide.RangeTable{Assigned: x, Table: table}] ||
			df.counterLags[x] != 0 && df.SchemaIn(part.Start, part.End)
		d := &doubt{
			Span: part, MissingWrites: missing, assigned: x,
			table:           table,
			importing:       activity.Importing || writes.Importing,
			hasRecentWrites: anyMayBeActive || active || lacksKnownWrite,
		}
		if !d.hasRecentWrites {
			d.Fate = plan.FateIdle
		}
		df.doubts = append(df.doubts, d)
	})
}

// isActive tells whether the writes to a table were still going on at a time. People change
// accounts, grants and settings now and then. The pause between two such changes is no rhythm, so
// these tables are active only for the seconds after a write.
func (df *doubtFinder) isActive(writes report.TableActivity, at mvcc.TS) bool {
	if loss.OwnerOf(df.Reports.Tables, writes.Table) == loss.System {
		writes.PauseMS = 0
	}
	return recoverypoint.BeingWritten(writes, at)
}

// receivedUntil returns until when the replica of x is believed to have received entries, at
// most T.
func (df *doubtFinder) receivedUntil(x *decide.AssignedRange) mvcc.TS {
	if end := df.endOf(x); end != nil {
		return min(end.Heard, df.LastTS()) // Heard: until when it probably got entries
	}
	return df.lastWriteOf(x.Replica.StoreID)
}

// lastWriteOf returns the time of the last write of a store, at most T.
func (df *doubtFinder) lastWriteOf(store uint64) mvcc.TS {
	return min(df.Stores[store].Last, df.LastTS())
}

// activeTablesUnknown tells whether the report cannot say which tables of a replica were active.
func (df *doubtFinder) activeTablesUnknown(p *report.PeerReport, activity report.Activity,
	receivedUntil mvcc.TS) bool {
	store := df.Store(p.StoreID)
	if !store.HasActivity() || p.HasSnapshot() || (store.RawData && !p.Quiet()) {
		return true // the activity covers neither unapplied snapshots nor writes of RawKV
	}
	writtenRecently := activity.Mark != 0 &&
		activity.Mark >= recoverypoint.Before(receivedUntil, recoverypoint.Window)
	return writtenRecently && activity.Tables == nil
}

// activityOfPart returns the writes to a part of a replica, if any are known. table is the table of
// that part; 0: none.
func activityOfPart(activity report.Activity, part keyrange.Span, table int64) (
	writes report.TableActivity, found bool) {
	i, found := slices.BinarySearchFunc(activity.Tables, table,
		func(t report.TableActivity, id int64) int { return cmp.Compare(t.Table, id) })
	// The activity of table 0 is about keys without a table prefix. It says nothing about the
	// unused table ids between two tables.
	betweenTables := table == 0 && keyrange.TableOf(part.Start) != 0 && len(part.End) > 0
	if !found || betweenTables {
		return report.TableActivity{}, false
	}
	return activity.Tables[i], true
}

// worsenIdlePartsOfActiveTables is for a table that is silent in one region, but active in another.
// Its next write can have come to the silent region, so those keys are possibly lost after all.
func (df *doubtFinder) worsenIdlePartsOfActiveTables() {
	active := df.activeTables()
	for i := range df.doubts {
		d := df.doubts[i]
		if d.Fate != plan.FateIdle || !active[d.table] {
			continue
		}
		d.Fate = plan.FatePossible
		// The replica is believed to have the earlier writes. So the doubt begins at most one
		// minute (Window) before it stopped receiving entries.
		d.Since = max(d.Since, recoverypoint.Before(df.receivedUntil(d.assigned),
			recoverypoint.Window))
	}
}

// activeTables returns the tables that were active anywhere in the cluster.
func (df *doubtFinder) activeTables() map[int64]bool {
	active := map[int64]bool{}
	for _, replica := range df.Reports.Activity {
		for _, writes := range replica.Tables {
			if df.isActive(df.jobs.withoutEnded(writes), df.lastWriteOf(replica.StoreID)) {
				active[writes.Table] = true
			}
		}
	}
	// A table can get frequent writes although each of its regions gets few. So also test the last
	// writes of all its replicas on a store, as if one replica had got them.
	for key, times := range df.LastWritesOfReplicas() {
		writes := report.TableActivity{Table: key.Table, Last: times.Mark(),
			PauseMS: times.Pause().Milliseconds()}
		if df.isActive(writes, df.lastWriteOf(key.Store)) {
			active[key.Table] = true
		}
	}
	for _, d := range df.doubts {
		if d.hasRecentWrites {
			active[d.table] = true
		}
	}
	delete(active, 0) // 0 is no table
	return active
}
