package tsbounds

import (
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// These are the calls that Find makes to a store. TakeSurvey comes first, and returns an overview.
// LookUp then fetches details as often as needed, such as whether the transaction of a lock has
// committed. The questions and their answers hold no value of a row.
var (
	TakeSurvey = rpc.New("limits/survey", Local.Survey).Checked(rpc.NotNil)
	LookUp     = rpc.New("limits/look-up", Local.LookUp).Checked(Questions.Answered)
)

// SurveyRequest has the fields of Options that a store needs. Memory is the share of one store.
type SurveyRequest struct {
	NoLogs bool
	Memory int64
}

// Survey is the first answer of a store. Its locks and logged writes name the transactions that a
// rewind could leave torn.
type Survey struct {
	ClusterID uint64
	StoreLimits
	Replicas []Replica // those with data, by start key
	// Locks has the locks in the data. If they do not fit into memory, it has only those of
	// transactions that started before Cut. Otherwise Cut is 0.
	Locks []txn.LockAt
	Cut   mvcc.TS
	// Logged are the prewrites in the raft logs, of transactions from LogFloor on.
	Logged     []LoggedLock
	LogFloor   mvcc.TS
	Pending    []Pending
	PeerStores []uint64 // the stores that the descriptors of the replicas name
	Unreadable []string // a sentence for each part of a log that could not be read
}

// Locate implements rpc.Located.
func (s *Survey) Locate(h rpc.Host) { s.Dir = h.String() }

// Replica is a region without its peers, and its applied index on one store.
type Replica struct {
	Region  raftstate.Region
	Applied uint64
}

// Pending is a write record in an unapplied log entry.
type Pending struct {
	txn.AtKey
	PendingWrite
}
