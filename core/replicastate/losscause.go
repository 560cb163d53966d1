package replicastate

// LossCause says why keys are not proven to be complete.
type LossCause string

func (c LossCause) String() string { return lossCauses[c] }

// The causes of a loss. String explains each.
const (
	LossNoReplica   LossCause = "no-replica"
	LossSST         LossCause = "damaged-sst"
	LossWAL         LossCause = "damaged-wal"
	LossGaps        LossCause = "damaged-replicas"
	LossEntries     LossCause = "lost-log-entries"
	LossRaftLog     LossCause = "damaged-raft-log"
	LossStores      LossCause = "lost-stores"
	LossOldReplica  LossCause = "old-replica"
	LossRecreated   LossCause = "recreated-region"
	LossDeleted     LossCause = "deleted-replica"
	LossDisputed    LossCause = "replicas-differ"
	LossChosen      LossCause = "chosen-replica"
	LossUnconfirmed LossCause = "unconfirmed-value"
	LossNotCompared LossCause = "not-compared"
	LossEarlier     LossCause = "earlier-repair"
	LossSkewed      LossCause = "stores-of-different-times"
	LossPartialTxn  LossCause = "torn-transaction"
	LossOutcome     LossCause = "lost-commit-record"
	LossCollected   LossCause = "garbage-collected"
	LossDefinition  LossCause = "lost-definition"
	LossUnexplained LossCause = "unexplained"
)

var lossCauses = map[LossCause]string{
	LossNoReplica:   "no replica survives",
	LossSST:         "an SST or blob file is damaged or missing",
	LossWAL:         "the write-ahead log is damaged",
	LossGaps:        "no replica is intact",
	LossEntries:     "committed log entries are lost",
	LossRaftLog:     "raft logs have lost entries",
	LossStores:      "most replicas are lost",
	LossOldReplica:  "only an outdated replica survives",
	LossRecreated:   "the region was recreated empty",
	LossDeleted:     "a deleted replica has writes of its own",
	LossDisputed:    "replicas differ, and no majority shows which one is right",
	LossChosen:      "replicas differ, and only your --winner says which one is right",
	LossUnconfirmed: "replicas differ, and the raft logs do not confirm the kept value",
	LossNotCompared: "no other replica was seen",
	LossEarlier:     "an earlier repair has continued with one replica",
	LossSkewed:      "the stores stopped at different times",
	LossPartialTxn:  "committed transactions are missing these keys",
	LossOutcome:     "the commit records of locked rows may be lost",
	LossCollected:   "GC has deleted records after T",
	LossDefinition:  "it has rows, and has lost its definition",
	LossUnexplained: "the check of the plan has found writes that are missing in the result",
}
