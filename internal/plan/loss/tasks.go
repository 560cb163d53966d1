package loss

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// ReplicationTask is a changefeed or a log backup. Its sink or its files can be the only copy of
// lost commits.
type ReplicationTask struct {
	// Program and Name are those of a pdstate.ReplicationTask.
	Program        string  `json:"program"`
	Name           string  `json:"name"`
	Checkpoint     mvcc.TS `json:"checkpoint_ts"`
	CheckpointTime string  `json:"checkpoint_time"`
	// IsTwoWay: the sink is a second primary. The loss then includes its commits.
	IsTwoWay bool `json:"two_way,omitempty"`
}

// Begin returns the time after which commits are deleted or missing; 0 if it is unknown.
func (s *Summary) Begin() (ts mvcc.TS) {
	if s != nil && s.Deleted != nil {
		ts = s.Deleted.T
	}
	if s != nil && s.Missing != nil && s.Missing.Since != 0 {
		ts = min(cmp.Or(ts, s.Missing.Since), s.Missing.Since)
	}
	return ts
}

// Overlaps tells whether one of the commits in (start, end] may be lost.
func (s *Summary) Overlaps(start, end mvcc.TS) bool {
	if s == nil || end <= start {
		return false
	}
	if r := s.Deleted; r != nil && end > r.T {
		return true
	}
	if p := s.Missing; p != nil && end > p.Since &&
		(p.Until == 0 || p.OnLostStores || start < p.Until) {
		return true
	}
	// No period limits the loss of old rows. Replication tasks do not copy TiDB's own tables.
	return slices.ContainsFunc(s.Tables, func(t Table) bool {
		return t.AnyAge && t.showsLoss() && !t.Owner.IsTiDB()
	})
}

// WithTasks returns s with more replication tasks.
func (s *Summary) WithTasks(tasks []ReplicationTask) *Summary {
	if len(tasks) == 0 {
		return s
	}
	out := *s
	out.Tasks = joinTasks(slices.Concat(s.Tasks, tasks))
	return &out
}

// joinTasks sorts replication tasks, and keeps the newest entry of each.
func joinTasks(tasks []ReplicationTask) []ReplicationTask {
	slices.SortFunc(tasks, func(a, b ReplicationTask) int {
		return cmp.Or(cmp.Compare(b.Checkpoint, a.Checkpoint), cmp.Compare(a.Program, b.Program),
			cmp.Compare(a.Name, b.Name))
	})
	seen := map[[2]string]bool{}
	return slices.DeleteFunc(tasks, func(f ReplicationTask) bool {
		id := [2]string{f.Program, f.Name}
		isRepeated := seen[id]
		seen[id] = true
		return isRepeated
	})
}

// LosesCommits tells whether the cluster is missing commits, or there is a sign of that.
func (s *Summary) LosesCommits() bool {
	return s != nil && (s.Deleted != nil || s.losesMoreThanRewind())
}

func (s *Summary) losesMoreThanRewind() bool {
	return s.Missing != nil || s.PartialTxns > 0 || s.MayBePartial || s.MayBeCollected ||
		slices.ContainsFunc(s.Tables, Table.showsLoss)
}

// showsLoss is false for rows that were not compared. The operator has stated that the cluster
// serves them, so deleting a replica pauses no replication task, and demands no full backup.
func (t Table) showsLoss() bool {
	return t.Certainty != Unlikely && t.Cause != string(replicastate.LossNotCompared)
}

// IsPlainRewind tells whether the only loss is the rows that one rewind has deleted. Its
// deleted-rows file then has all differences between a sink and the cluster.
func (s *Summary) IsPlainRewind() bool {
	if s == nil || s.Deleted == nil || !s.Deleted.OnlyRows || s.losesMoreThanRewind() ||
		len(s.Tables)+len(s.Unchecked) > 0 {
		return false
	}
	// Any other accepted problem may hide a difference that the file does not have.
	harmless := []string{new(problem.MostRowsLost).Name(), new(problem.NothingLeft).Name(),
		new(problem.RunningServers).Name()}
	return !slices.ContainsFunc(s.Accepted,
		func(name string) bool { return !slices.Contains(harmless, name) })
}
