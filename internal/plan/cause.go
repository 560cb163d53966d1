package plan

import (
	"fmt"
	"strings"
)

// CauseKind is the kind of reason for which a plan changes a region.
type CauseKind string

// The kinds of causes. Cause.String explains each.
const (
	CauseNoQuorum   CauseKind = "no-quorum"
	CauseBadReplica CauseKind = "bad-replica"
	CauseBadLog     CauseKind = "bad-raft-log"
	CauseAlike      CauseKind = "equal-damaged-replicas"
	CauseNoReplica  CauseKind = "no-replica"
	CauseOrphanRows CauseKind = "rows-without-replica"
	CauseOldReplica CauseKind = "old-replica"
	CauseLogs       CauseKind = "incomplete-logs"
	CauseRivals     CauseKind = "two-groups"
	CauseRecreated  CauseKind = "recreated"
	CauseSuperseded CauseKind = "superseded"
	CauseNoLeader   CauseKind = "no-leader"
	CauseUnfinished CauseKind = "unfinished-repair"
	CauseNeighbour  CauseKind = "split-or-merge"
	CauseCommit     CauseKind = "unfinished-transaction"
	CauseByHand     CauseKind = "by-hand"
	CauseRewind     CauseKind = "rewind"
)

var causeTexts = map[CauseKind]string{
	CauseNoQuorum:   "a majority of the replicas cannot vote",
	CauseBadReplica: "a replica is unusable",
	CauseBadLog:     "a replica starts with an empty raft log",
	CauseAlike:      "all replicas are damaged, and have the same rows",
	CauseNoReplica:  "no replica survives",
	CauseOrphanRows: "no replica survives, but a store still holds rows",
	CauseOldReplica: "only an outdated replica survives",
	CauseLogs:       "a majority is missing committed log entries",
	CauseRivals:     "the replicas form two raft groups",
	CauseRecreated:  "recreated empty, and an older replica has the rows",
	CauseSuperseded: "newer regions hold the keys",
	CauseNoLeader:   "no replica with data can be elected",
	CauseUnfinished: "an earlier repair is unfinished",
	CauseNeighbour:  "a split or a merge cannot finish without the repair",
	CauseCommit:     "clients cannot finish a committed transaction",
	CauseByHand:     "named on the command line",
	CauseRewind:     "the rewind needs equal replicas",
}

// KeepsAll tells whether a region with this cause keeps all its replicas.
func (k CauseKind) KeepsAll() bool { return k == CauseBadLog || k == CauseAlike }

// Cause is why a plan changes a region. It names no store and no log entry, so that regions with
// the same cause compare equal. RegionPlan.Reason and RegionPlan.Survivors have the details.
type Cause struct {
	Kind CauseKind `json:"kind"`
	// The counts are set for CauseNoQuorum and CauseBadReplica. Lost replicas are on stores that
	// the plan does not have. Absent ones are deleted, or have no data yet.
	Replicas int `json:"replicas,omitempty"`
	Lost     int `json:"lost,omitempty"`
	Damaged  int `json:"damaged,omitempty"`
	Absent   int `json:"absent,omitempty"`
}

// String gives the cause for people: "2 of 3 replicas are lost", "all 3 replicas are damaged". It
// is "" for the zero Cause.
func (c Cause) String() string {
	var parts []string
	for _, x := range []struct {
		n     int
		state string
	}{{c.Lost, "lost"}, {c.Damaged, "damaged"}, {c.Absent, "missing"}} {
		verb := "are"
		if x.n == 1 {
			verb = "is"
		}
		switch {
		case x.n == 0:
		case c.Replicas == 1:
			return "the only replica is " + x.state
		case x.n == 2 && c.Replicas == 2:
			return "both replicas are " + x.state
		case x.n == c.Replicas:
			return fmt.Sprintf("all %d replicas are %s", x.n, x.state)
		case len(parts) == 0:
			parts = append(parts, fmt.Sprintf("%d of %d replicas %s %s", x.n, c.Replicas, verb,
				x.state))
		default:
			parts = append(parts, fmt.Sprintf("%d %s %s", x.n, verb, x.state))
		}
	}
	if len(parts) == 0 {
		return causeTexts[c.Kind]
	}
	return strings.Join(parts, ", ")
}
