package pdstate

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// ReplicationTask is a task that copies the commits of a cluster to another place: a log backup, a
// changefeed or a Drainer. It leaves out that place, because the URI can have passwords.
type ReplicationTask struct {
	Program TaskProgram `json:"program"`
	// Name begins with "CLUSTER/NAMESPACE/" if a changefeed has other ones than TiCDC's default.
	Name string `json:"name"`
	// The replication task has copied the commits from Start to Checkpoint, and perhaps some later
	// ones. Each is 0 if PD has no readable record of it.
	Start      mvcc.TS `json:"start_ts,omitempty"`
	Checkpoint mvcc.TS `json:"checkpoint_ts,omitempty"`
	// State is "" for a replication task that runs, or whose state is unknown. Otherwise it is
	// TiCDC's word: "stopped" (paused; a log backup, too), "failed", "finished" or "removed".
	State string `json:"state,omitempty"`
	// ToMySQL: the sink of the changefeed is MySQL, or compatible with it.
	ToMySQL bool `json:"to_mysql,omitempty"`
	// IsPlain: all settings of such a changefeed are known to make its sink a copy of the cluster.
	// Otherwise Setting names one that is not. Without both, the settings are unknown.
	IsPlain bool   `json:"plain,omitempty"`
	Setting string `json:"special_setting,omitempty"`
	// IsTwoWay: the sink is a second primary, whose own commits come to this cluster (bdr-mode).
	IsTwoWay bool `json:"two_way,omitempty"`
	// KeepsStart: Start does not change if the operator sets a new checkpoint.
	KeepsStart bool `json:"keeps_start,omitempty"`
}

// TaskProgram is the program that manages a replication task.
type TaskProgram string

// BR makes log backups, TiCDC and TiKV-CDC make changefeeds, and Drainer is a part of TiDB Binlog.
const (
	BR      TaskProgram = "BR"
	TiCDC   TaskProgram = "TiCDC"
	TiKVCDC TaskProgram = "TiKV-CDC"
	Drainer TaskProgram = "Drainer"
)

// KeyRange returns the range [start, end) of the program's keys in PD's etcd.
func (p TaskProgram) KeyRange() (start, end string) {
	switch p {
	case BR:
		return "/tidb/br-stream/", "/tidb/br-stream0"
	case TiKVCDC:
		return "/tikv/cdc/", "/tikv/cdc0"
	case Drainer:
		return "/tidb-binlog/v1/drainers/", "/tidb-binlog/v1/drainers0"
	}
	return "/tidb/cdc", "/tidb/cdd" // newer releases also use /tidb/cdc_new
}

// String names the replication task for people: `log backup "nightly"`.
func (f ReplicationTask) String() string {
	switch f.Program {
	case BR:
		return fmt.Sprintf("log backup %q", f.Name)
	case Drainer:
		return fmt.Sprintf("Drainer %q", f.Name)
	}
	return fmt.Sprintf("changefeed %q", f.Name)
}

// HasEnded tells whether the task can no longer be resumed.
func (f ReplicationTask) HasEnded() bool { return f.State == "finished" || f.State == "removed" }

// Same tells whether two records are of one task. A task that was started anew under its old name
// is another one.
func (f ReplicationTask) Same(other ReplicationTask) bool {
	return f.Program == other.Program && f.Name == other.Name && f.Start == other.Start
}

// LastCheckpoint returns the newest time that a replication task has reached; 0 if none has
// advanced. A checkpoint advances only while the stores work, but begins at a start that the
// operator chooses. That of a Drainer also follows PD's clock. p may be nil.
func (p *ClusterState) LastCheckpoint() (ts mvcc.TS) {
	if p == nil {
		return 0
	}
	for _, f := range p.Tasks {
		if f.Checkpoint > f.Start && f.Program != Drainer {
			ts = max(ts, f.Checkpoint)
		}
	}
	return ts
}

// KnowsTasks is false if the cluster may have had more replication tasks than p.Tasks. That is so
// if PD was not read (nil), is damaged, or knows no store because it replaces a lost PD.
func (p *ClusterState) KnowsTasks() bool { return p != nil && p.Damaged == "" && len(p.Stores) > 0 }
