package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// If a table is written only every few seconds, its logs often end with a CompactLog. A store that
// is cut off at such a moment looks idle. This file tells it from a store that is idle:
//
//	write . . write . . write . . write . CompactLog    sporadic: another write was due
//	write write write write write write . CompactLog    a batch has ended
//	                           snapshot . CompactLog    a new replica of a region without writes

type tableOnStore struct {
	Table int64
	Store uint64
}

// LastWritesOfReplicas returns, for each table and store, when each replica last wrote the table.
func (in *Input) LastWritesOfReplicas() map[tableOnStore]*recoverypoint.Recent {
	times := map[tableOnStore]*recoverypoint.Recent{}
	for _, replica := range in.Reports.Activity {
		for _, writes := range replica.Tables {
			key := tableOnStore{writes.Table, replica.StoreID}
			if times[key] == nil {
				times[key] = new(recoverypoint.Recent)
			}
			times[key].Add(writes.Last)
		}
	}
	return times
}

// findSporadicTables returns the user's tables that a store has got sporadic writes for: in one
// region, or spread over several. TiDB writes its own tables like that in any idle cluster.
func (in *Input) findSporadicTables() map[tableOnStore]bool {
	found := map[tableOnStore]bool{}
	lastWrites := in.LastWritesOfReplicas()
	for _, replica := range in.Reports.Activity {
		for _, writes := range replica.Tables {
			key := tableOnStore{writes.Table, replica.StoreID}
			if (writes.Sporadic || lastWrites[key].Sporadic()) && !in.isOwnedByTiDB(writes.Table) {
				found[key] = true
			}
		}
	}
	return found
}

// isOwnedByTiDB tells whether a table is one of TiDB's own. Table 0 has the keys outside of all
// tables: TiDB's schema, or all data of a cluster without TiDB.
func (in *Input) isOwnedByTiDB(table int64) bool {
	if table == 0 {
		return len(in.Reports.Tables) > 0
	}
	return report.SystemDB(in.Reports.Tables[table].DB)
}

// endsAmidSporadicWrites tells whether a replica was receiving sporadic writes in the minute before
// its mark. A CompactLog leaves the last write in the log. A log without any write is that of a
// replica which has heard from its leader well after the last one, for example by a snapshot.
func (le *logEnds) endsAmidSporadicWrites(p *report.PeerReport, a report.Activity) bool {
	hasWrite := slices.ContainsFunc(p.Log, func(g report.LogGroup) bool { return g.Write != nil })
	return hasWrite && slices.ContainsFunc(a.Tables, func(t report.TableActivity) bool {
		return le.sporadicTables[tableOnStore{t.Table, p.StoreID}] &&
			t.Last >= recoverypoint.Before(a.Mark, recoverypoint.Window)
	})
}
