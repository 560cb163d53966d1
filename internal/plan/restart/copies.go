package restart

import "github.com/tikv-repair/tikv-repair/core/pdstate"

// TiFlash copies the writes of TiKV, so it may have rows that a repair has removed. This file has
// the steps that replace its copies. TiDB runs during them, and TiFlash is still stopped.

// addReplaceTiFlash adds the steps that give TiFlash new stores. PD accepts a new store at an old
// address only if the old one was deleted with force, or is a tombstone (tikv/pd release-8.5
// server/cluster/cluster.go putStoreImpl).
func (s *stepBuilder) addReplaceTiFlash() {
	if s.pd == nil {
		return
	}
	var deletions []string
	for _, store := range s.pd.Stores {
		if store.TiFlash() && store.State != pdstate.StoreTombstone {
			deletions = append(deletions, s.curl(del("store/%d?force", store.ID)))
		}
	}
	empty := s.input.EmptyTiFlash
	if len(deletions)+len(empty) == 0 { // a new PD knows no store of TiFlash
		return
	}
	s.add(Step{Kind: KindAfter,
		What: "Remove the TiFlash replicas: save the statements of the first query, and run " +
			"those of the second",
		Why:      "the repair does not change TiFlash, and its data may differ now",
		Commands: []string{listReplicaStatements(oldReplicas), listReplicaStatements("0")}})
	replace := Step{Kind: KindAfter, What: "Delete the TiFlash stores in PD, and empty their disks",
		Commands: append(deletions, empty...)}
	if len(empty) == 0 {
		replace.What = "Delete the TiFlash stores in PD. Then empty all their data directories"
	}
	s.add(replace)
	s.add(Step{Kind: KindAfter, NeedsClients: true,
		What: "When TiFlash runs again, run the statements that you have kept"})
}

// oldReplicas are the arguments of CONCAT for the present replicas of a table, with their labels.
const oldReplicas = `REPLICA_COUNT, IF(LOCATION_LABELS = '', '', CONCAT(' LOCATION LABELS ', ` +
	`REPLACE(QUOTE(LOCATION_LABELS), ',', QUOTE(','))))`

// listReplicaStatements returns a query with one ALTER TABLE for each table in TiFlash.
func listReplicaStatements(replicas string) string {
	return "SELECT CONCAT('ALTER TABLE `', REPLACE(TABLE_SCHEMA, '`', '``'), '`.`', " +
		"REPLACE(TABLE_NAME, '`', '``'), '` SET TIFLASH REPLICA ', " + replicas +
		", ';') FROM information_schema.tiflash_replica;"
}
