package repair

import (
	"context"
	"io"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Place is a data directory on some host.
type Place interface {
	// Dir names the directory for the operator: DIR, or HOST:DIR.
	Dir() string
	// Host is "" for this machine. The directories of one host share its threads and memory.
	Host() string
}

// Store is all that a cluster repair asks of a stopped store. Requests and answers are plain data,
// so the store may be on another host. Its files, keys, journal and lock stay there.
//
// An error says in which state it leaves the store. A store may use the context of a call until
// Close, and its messages go to the Say of that context.
type Store interface {
	Participant

	// Earlier looks for an earlier run of the same command. The store must not be open.
	Earlier(context.Context, EarlierRequest) (*Earlier, error)
	// Plan returns the plan that an earlier run has left in its backup.
	Plan(ctx context.Context, id string) (*plan.Plan, error)
	// Fenced tells whether a repair keeps TiKV from starting. It works after an interruption.
	Fenced(context.Context) (bool, error)

	// Open locks and opens the store. All methods below need that, and so does Participant.
	Open(context.Context, OpenRequest) (*Opened, error)
	// Close frees the lock, and keeps the fence. The store can be opened again.
	Close()

	// Regions returns the descriptors of the live replicas.
	Regions(context.Context) ([]raftstate.Region, error)
	// Identify gives a store its lost identity back, if only one id fits.
	Identify(context.Context, IdentifyRequest) (*Opened, error)
	// RestoreRegions takes lost region records from the given descriptors.
	RestoreRegions(context.Context, []raftstate.Region) error
	// Salvage takes all that cannot be read out of the store's view.
	Salvage(context.Context, SalvageRequest) (*Opened, error)
	// Fingerprint changes with each start of TiKV and each repair.
	Fingerprint(context.Context) (plan.Fingerprint, error)
	// Replicas returns the store for an examination: as it is before Prepare, or after Commit.
	Replicas(context.Context, *ask.Local) (ask.Store, error)
	// Report writes the report of the store, or its answers to the questions of a plan.
	Report(context.Context, report.Options, io.Writer) error

	// Prepare plans the store's changes of regions, or continues those of an interrupted run.
	Prepare(context.Context, PrepareRequest) (*Prepared, error)
	// The guard and the limits of T see the data after Prepare.
	guard.Store
	History(context.Context, *ask.Local) (ask.Store, error)
	// Preview reads the rows that the plan rewinds, and completes the change.
	Preview(context.Context, PreviewRequest) (*Prepared, error)
}

// Job is the command for which a store works.
type Job struct {
	Command string
	Version string // of the tool
	DryRun  bool
	Now     time.Time
	Threads int
	AtOnce  int   // so many stores of the host work side by side; 0: one
	Memory  int64 // the store's share of its host; 0: no limit
	Alone   bool  // the command names no other store
	// ReadsAll: the command looks for damage in all files. Rewinds: it has a T, or looks for one.
	// Quick is ClusterOptions.Quick. They only tell the store which work to expect.
	ReadsAll, Rewinds, Quick bool
	// Sums is the rule by which the pass over all rows sums up the replicas; nil: it does not.
	Sums *scan.SumRule
	// RaftLost: a raft directory that is missing is lost for good.
	RaftLost bool
	// StoreID and ClusterID are for a store that has lost its identity; 0: unknown.
	StoreID, ClusterID uint64
}

// Arguments are the decisions of the operator that make two runs the same command.
type Arguments struct {
	ToTS         mvcc.TS
	Consistent   bool
	ByHand       []plan.ByHand
	FailedStores []uint64 // sorted
}

// EarlierRequest is the request of Store.Earlier.
type EarlierRequest struct {
	Job
	Arguments
}

// Earlier names the run of the same command that a store remembers. PlanID is "" if there is none.
type Earlier struct {
	PlanID, PlanHash string
	// Unfinished: the run has fenced the store. Otherwise it has left the store with the
	// fingerprint After.
	Unfinished bool
	After      plan.Fingerprint
}

// OpenRequest is the request of Store.Open.
type OpenRequest struct {
	Job
	// Strict makes readers fail at damage: a rewind does not look for damage before it reads.
	Strict bool
	// PreviewsDamage: if Strict fails, the caller opens the store again for a preview. The error
	// then says why the rewind is refused.
	PreviewsDamage bool
}

// Opened is the state of an opened store.
type Opened struct {
	ClusterID, StoreID uint64 // 0: unknown
	APIVersion         int32  // a raftstate.APIVersion
	// Damaged: damage was met so far, or the identity is lost.
	Damaged bool
	// RegionsLost: PD may know regions whose records are lost. RecordsUnreadable: a damaged SST
	// has region records.
	RegionsLost, RecordsUnreadable bool
	Unrecorded                     []uint64 // see plan.StoreReport
	// Unread: Salvage has not read the SSTs. Salvaged: it has taken something out.
	Unread, Salvaged bool
	// Warnings are no reason to refuse. Notes are those that are usual after a restore.
	Warnings, Notes []string
	DroppedTails    []string // see scan.Store
}

// IdentifyRequest is the request of Store.Identify.
type IdentifyRequest struct {
	// ClusterID is 0 if the store has to find its id from its own regions, or else fail.
	ClusterID  uint64
	APIVersion int32
	Free       []uint64           // the ids that no other store has; nil: unknown
	Known      []raftstate.Region // to PD and the other stores
}

// SalvageRequest is the request of Store.Salvage.
type SalvageRequest struct {
	// Quick reads the SSTs only if the store is known to be damaged.
	Quick bool
	// Logs compares the data with the raft logs first: only they show that a write-ahead log has
	// lost its end. If it has, a strict store fails with ErrDamageMet.
	Logs bool
	// Strict does nothing but make a store without damage a strict one, see OpenRequest.
	Strict bool
}

// PrepareRequest is the request of Store.Prepare.
type PrepareRequest struct {
	Plan    *plan.Plan
	Quick   bool          // do not read the values at T
	PDDirs  []string      // see Result.PDDirs
	Dirs    []string      // see Result.RepairDirs
	Elapsed time.Duration // since the command began
}

// PreviewRequest is the request of Store.Preview.
type PreviewRequest struct {
	Force map[string]bool // accepted problems
	// Problems are those that the guard has found in this store.
	Problems []problem.JSON
	// Unasked: nobody waits for the preview, so a rewind may write SSTs while it reads.
	Unasked bool
}

// PD is all that a cluster repair asks of the data directory of a stopped PD member.
type PD interface {
	Place
	// HasRegionMeta tells whether there is a region-meta to set aside.
	HasRegionMeta(context.Context) (bool, error)
	// SetAside moves region-meta into the backup of a repair. A second call does nothing.
	SetAside(context.Context, SetAsideRequest) error
}

// SetAsideRequest is the request of PD.SetAside.
type SetAsideRequest struct {
	PlanID, Version string
	Now             time.Time
}
