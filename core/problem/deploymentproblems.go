package problem

import "cmp"

// These problems show only if a deployment, tiup or tidb-operator, is compared with the disks.

// LivingStore: --failed-stores names a store that is not lost, or a repair has given up a store
// that is back.
type LivingStore struct {
	Node  string `json:"node"`
	Store uint64 `json:"store_id,omitempty"` // 0: unknown
	// Runs: TiKV runs on it. Otherwise it is stopped, and has its data.
	Runs bool `json:"runs,omitempty"`
	// Obstacle is set if its node answers, but nobody could look at the data. It says why.
	Obstacle string `json:"obstacle,omitempty"`
}

func (*LivingStore) Name() string       { return "living-store" }
func (*LivingStore) Severity() Severity { return Error }
func (p *LivingStore) Where() string    { return p.Node }

// RunningServers: a repair under tiup would stop servers, and cannot ask.
type RunningServers struct {
	Nodes []string `json:"nodes"`
}

func (*RunningServers) Name() string       { return "running-servers" }
func (*RunningServers) Severity() Severity { return Error }
func (*RunningServers) Where() string      { return "" }

// OtherDirectory: a server starts on another directory than the one that a command would use.
type OtherDirectory struct {
	Node string `json:"node"`
	// File is the start script or the configuration. Its Setting has the value StartsOn.
	File     string `json:"file"`
	Setting  string `json:"setting"`
	StartsOn string `json:"starts_on"`
	// Used is the directory of the command.
	Used string `json:"used"`
}

func (*OtherDirectory) Name() string       { return "other-directory" }
func (*OtherDirectory) Severity() Severity { return Fatal }
func (p *OtherDirectory) Where() string    { return p.Node }

// UnknownDirectory: only a shell could tell on which directory a server starts.
type UnknownDirectory struct {
	Node   string `json:"node"`
	Script string `json:"file"`
	// Used is the directory of the command.
	Used string `json:"used"`
}

func (*UnknownDirectory) Name() string       { return "unknown-directory" }
func (*UnknownDirectory) Severity() Severity { return Error }
func (p *UnknownDirectory) Where() string    { return p.Node }

// PendingPod: the pod of a TiKV or PD has its data, and the scheduler gives it no node.
type PendingPod struct {
	Pod    string `json:"pod"`
	Node   string `json:"node,omitempty"` // that has its volume; "": unknown
	Reason string `json:"reason"`         // of the scheduler
	// Cure is the caption of Command.
	Cure    string `json:"cure"`
	Command string `json:"command"`
}

func (*PendingPod) Name() string       { return "pending-pod" }
func (*PendingPod) Severity() Severity { return Error }
func (p *PendingPod) Where() string    { return p.Pod }

// NoSQL: TiKV serves, but no TiDB of the deployment does.
type NoSQL struct{}

func (*NoSQL) Name() string       { return "sql-unavailable" }
func (*NoSQL) Severity() Severity { return Error }
func (*NoSQL) Where() string      { return "" }

// PDMember has the facts of the problems about one member of PD.
type PDMember struct {
	// Node and DeployedURL are its id and its peer URL in the deployment; "": that lacks it.
	Node        string `json:"node,omitempty"`
	DeployedURL string `json:"deployed_peer_url,omitempty"`
	// ID and PeerURL are those in etcd's list of members; zero: that lacks it.
	ID      uint64 `json:"member_id,omitempty,string"`
	PeerURL string `json:"peer_url,omitempty"`
	// MayStart: the difference need not keep a server down.
	MayStart bool `json:"may_start,omitempty"`
}

func (p PDMember) Where() string { return cmp.Or(p.Node, p.PeerURL) }
func (p PDMember) Severity() Severity {
	if p.MayStart {
		return Warning
	}
	return Error
}

type (
	// PDMoved: the other members look for this one at another address than it has.
	PDMoved struct{ PDMember }
	// PDUnjoined: a member was added, and has never started.
	PDUnjoined struct{ PDMember }
	// PDEmptied: a node has none of PD's data, and cannot join by itself.
	PDEmptied struct{ PDMember }
	// PDRemoved: a node has the data of a member that PD has removed.
	PDRemoved struct{ PDMember }
	// PDUnlisted: PD has no majority without a member that the deployment lacks.
	PDUnlisted struct{ PDMember }
)

func (*PDMoved) Name() string    { return "pd-moved" }
func (*PDUnjoined) Name() string { return "pd-unjoined" }
func (*PDEmptied) Name() string  { return "pd-emptied" }
func (*PDRemoved) Name() string  { return "pd-removed" }
func (*PDUnlisted) Name() string { return "pd-unlisted" }

// These three always keep a server down.
func (*PDEmptied) Severity() Severity  { return Error }
func (*PDRemoved) Severity() Severity  { return Error }
func (*PDUnlisted) Severity() Severity { return Error }
