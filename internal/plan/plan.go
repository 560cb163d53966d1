// Package plan has the plan that says what a repair does to the stores of a cluster, and its file.
// Package planner makes it from the data of package report. None of them reads a file or a clock:
// the same reports always give the same plan.
package plan

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// PlanFormat is the version of a plan file. DecodePlan also reads older versions.
const PlanFormat = 3

// Plan lists the changes to all stores, and their reasons. It is a pure function of the reports and
// the options: the same input gives the same bytes.
type Plan struct {
	Format    int    `json:"format"` // PlanFormat
	PlanID    string `json:"plan_id"`
	Tool      string `json:"tool"`
	Made      string `json:"made"` // RFC 3339, as given by the caller
	ClusterID uint64 `json:"cluster_id"`
	// Final is true if apply may execute the plan. A plan with questions is not final: run collect
	// --answer on each store that the questions name, then plan again with the answers.
	Final bool `json:"final"`

	ToTS            mvcc.TS `json:"to_ts,omitempty"` // 0: no rewind
	ToTime          string  `json:"to_time,omitempty"`
	Consistent      bool    `json:"to_consistent,omitempty"`     // the planner has chosen ToTS
	SafePoint       mvcc.TS `json:"safe_point,omitempty"`        // the highest known one, with ToTS
	GCNeverRan      bool    `json:"gc_never_ran,omitempty"`      // PD proves that there is no safe point
	SafePointSource string  `json:"safe_point_source,omitempty"` // who states the safe point
	// Alone: the plan rewinds or mends one store without the rest of its cluster. It keeps the
	// descriptors of regions with replicas on other stores, and leaves the keys that only those
	// have.
	Alone        bool     `json:"alone,omitempty"`
	Mend         *Mended  `json:"mend,omitempty"` // the decisions of a mend; else nil
	FailedStores []uint64 `json:"failed_stores"`
	LostNodes    []string `json:"lost_nodes,omitempty"`  // from Options.LostNodes
	LivingNodes  []string `json:"living_nodes,omitzero"` // from Options.LivingNodes
	// ByHand are the operator's decisions about single regions.
	ByHand []ByHand `json:"by_hand,omitempty"`

	// Recalls are the lost records that damaged stores get back before their actions run.
	Recalls []report.Recall `json:"recalls,omitempty"`
	// Unchecked lists the checks whose missing answers can still change an action or the loss
	// statement. It is for the readers of the file.
	Unchecked []Check `json:"unchecked,omitempty"`
	Summary   Totals  `json:"summary"`
	// LossSummary sums up Losses, DeletedCommits, Consistency and the accepted Problems for the
	// operator.
	LossSummary *loss.Summary `json:"loss_summary,omitempty"`
	// Recoverable are the ids of dropped tables and partitions that GC has not reached. FLASHBACK
	// TABLE needs their rows.
	Recoverable []int64 `json:"recoverable_table_ids,omitempty"`
	// Garbage has keys of dropped tables that GC has reached. A rewind does not check their values.
	Garbage []keyrange.Span `json:"garbage_keys,omitempty"`
	// SameRows names the tables to hash when verifying that replicas are equal after a rewind. It
	// is set if a rewind changes a region with several replicas.
	SameRows *SameRows `json:"same_rows,omitempty"`
	// Consistency says whether transactions stay consistent.
	Consistency *report.Consistency `json:"consistency,omitempty"`
	// DeletedCommits is what the rewind deletes; nil if the stores have not previewed it.
	DeletedCommits *report.DeletedCommits `json:"price,omitempty"`
	// DeletedRows is the file of the control host in which the repair saves the deleted rows before
	// it fences the first store; "": none.
	DeletedRows string `json:"deleted_rows_file,omitempty"`
	// RowsNote is nil without a rewind.
	RowsNote *RowsNote `json:"deleted_rows_note,omitempty"`
	// OpenJobs may have too few or too many ingested rows after the repair.
	OpenJobs []restart.OpenJob `json:"open_jobs,omitempty"`
	// JobsTakenBack are the DDL jobs and the imports that began after ToTS, the oldest first.
	JobsTakenBack []tidb.Job `json:"jobs_taken_back,omitempty"`
	// SchemaChanges are the differences between the newest schema and that of ToTS. They do not
	// depend on the records of jobs, whose regions may lag.
	SchemaChanges []report.SchemaChange `json:"schema_changes_reverted,omitempty"`
	// Counters names TiDB's id counters that may be below ids in the repaired data; nil: none.
	Counters *restart.Counters `json:"counters,omitempty"`
	// KeptCounters are the exception to the rewind.
	KeptCounters []KeptCounter `json:"kept_counters,omitempty"`
	// Previewed: all stores have counted the loss of the rewind, and Problems has the verdict.
	Previewed bool `json:"previewed,omitempty"`
	// RowsCompared: the loss check has compared the rows of all stores, and Problems has its
	// results.
	RowsCompared bool     `json:"rows_compared,omitempty"`
	Forced       []string `json:"forced,omitempty"` // the problems accepted with --force
	// PD must allocate ids and timestamps above these.
	Floors replicastate.Floors `json:"floors"`

	// PD is nil when the plan was made without PD. restart.Steps(RestartOf(plan)) lists the steps
	// after the repair.
	PD          *pdstate.ClusterState `json:"pd,omitempty"`
	AfterRepair *restart.AfterRepair  `json:"after_repair,omitempty"`

	// Outdated is why this version cannot change a store by a plan of an older format. It is "" if
	// the plan can be applied.
	Outdated string `json:"outdated,omitempty"`
	// HasRows is set by Seal if an action carries rows or log entries between stores.
	HasRows bool `json:"carries_rows,omitempty"`
	// RowsIn is set only in a copy that lacks the rows, and ExcerptOf only in a Part or a Header.
	// Each is the hash of the entire plan.
	RowsIn    string `json:"rows_in_plan,omitempty"`
	ExcerptOf string `json:"excerpt_of,omitempty"`

	// Hash is the SHA-256, hex, of the plan's JSON with this field empty. A decoded copy or excerpt
	// has that of the entire plan, to which results refer.
	//
	// It ends the header of the file. writeLines must name each member that follows.
	Hash string `json:"hash"`

	Stores []StorePlan `json:"stores"`
	// Regions has every region that the plan changes, by start key.
	Regions   []RegionPlan     `json:"regions"`
	Txns      []txn.TxnVerdict `json:"transactions"`        // with ToTS: by start_ts, primary
	Questions []report.Request `json:"questions,omitempty"` // by id
	// Optional are questions that may stay unanswered. The plan is then final, but assumes the
	// worst, and may delete replicas that are intact.
	Optional []report.Request `json:"optional_questions,omitempty"`
	// Losses is the loss statement from the reports alone. The loss check may later find more lost
	// rows (Deleted), which gives a second statement (CheckedLosses). The method Loss returns the
	// current one.
	Losses   *Losses          `json:"losses,omitempty"`
	Problems []problem.Record `json:"problems"` // sorted; accepted ones included

	// Deleted are the rows that the result lacks, as far as the opened stores have shown it.
	Deleted []*problem.RowsDeleted `json:"-"`
	// CheckedLosses is Losses with these rows; nil if there are none.
	CheckedLosses *Losses `json:"-"`
	// CheckedConsistency is the same for Consistency.
	CheckedConsistency *report.Consistency `json:"-"`

	// source is the loaded file, perhaps packed: another release may encode the fields differently.
	source []byte
	// isOutline is set by DecodeOutline if source has more actions and regions than the fields.
	isOutline bool
}

// StorePlan lists the changes to one store. Actions has one action for each region that changes, in
// the order of execution. All other regions keep their records. If Rewind is set, the rewind
// changes their data, too.
type StorePlan struct {
	StoreID     uint64                   `json:"store_id"`
	Fingerprint replicastate.Fingerprint `json:"fingerprint"` // of the report; apply refuses another
	// Rewind deletes the versions newer than the plan's T, after the log entries of all actions are
	// applied.
	Rewind bool `json:"rewind"`
	// Salvage replaces a damaged WAL, with which TiKV does not open the store, by its readable
	// records.
	Salvage bool `json:"salvage,omitempty"`
	// Heal takes the unreadable parts out of damaged files.
	Heal bool `json:"heal,omitempty"`
	// HalfDestroyed: GC has stopped in a dropped table, whose versions now lack their values. That
	// is no damage. Heal deletes these versions only if the store changes anyway.
	HalfDestroyed bool     `json:"half_destroyed,omitempty"`
	Actions       []Action `json:"actions"`
}

// ActionKind is the kind of change to one region on one store.
type ActionKind string

const (
	// ActionRewrite keeps the peer, with the records of Action.New.
	ActionRewrite ActionKind = "rewrite"
	// ActionTombstone destroys the peer. Its region state becomes Tombstone, with the descriptor of
	// New. The repair deletes its merge state, apply state, raft state, snapshot raft state and
	// log. TiKV deletes its data when it starts.
	ActionTombstone ActionKind = "tombstone"
	// ActionCreate creates a region with the records of New and an empty log. The store has no
	// replica of it, or only a tombstone.
	ActionCreate ActionKind = "create"
)

// Action is the change to one region on one store. It is one edit, in this order: Apply, Join,
// DeleteData, Commits, then the records.
//
// apply executes the action if the peer's fingerprint is Old. If the records are New and the
// journal is that of this plan, the action is done already. In all other cases, apply refuses.
type Action struct {
	Kind     ActionKind               `json:"kind"`
	RegionID uint64                   `json:"region_id"`
	Old      replicastate.Fingerprint `json:"old_fingerprint"` // "": the store has no record of the region
	Reason   string                   `json:"reason"`

	// Apply lists the log entries to apply to the data first; nil: there are none.
	Apply *replicastate.ApplyLog `json:"apply_log,omitempty"`
	// Join adds rows that only other replicas have; nil: there are none.
	Join *report.JoinRows `json:"join_rows,omitempty"`
	// DeleteData deletes all records in the range of a new empty region from default, lock and
	// write.
	DeleteData bool `json:"delete_data,omitempty"`
	// Adopt: a new region takes rows that belong to no replica. Versions and locks among them that
	// have lost their values are deleted.
	Adopt bool `json:"adopt_rows,omitempty"`
	// Commits are keys of committed transactions that clients could not commit themselves.
	Commits []report.LockCommit `json:"commit_locks,omitempty"`
	// Strategy is for the unapplied entries, those above New.Applied. KeepWrites changes
	// neither the log nor its indexes.
	Strategy UnappliedStrategy `json:"tail,omitempty"`

	New NewState `json:"new"`
}

// UnappliedStrategy says what a plan does with the unapplied entries of a region.
type UnappliedStrategy string

const (
	// KeepWrites raises conf_ver: TiKV still applies the unapplied writes, and all other entries as
	// no-ops.
	KeepWrites UnappliedStrategy = "keep"
	// DropUnapplied truncates the log at the applied index.
	DropUnapplied UnappliedStrategy = "drop"
)

// NewState has the values of the records after the repair. The repair keeps all other fields of the
// records byte for byte.
type NewState struct {
	State  raftstate.PeerState `json:"state"`
	Region raftstate.Region    `json:"region"` // the entire descriptor, with the flashback flag
	// The other fields are not set for a tombstone. With a rewind and DropUnapplied, Applied may be
	// below the applied index of the report. All changes by the entries between the two are newer
	// than T, so the rewind deletes them.
	Applied     uint64                   `json:"applied,omitempty"`
	AppliedTerm uint64                   `json:"applied_term,omitempty"`
	Truncated   raftstate.TruncatedState `json:"truncated,omitzero"`
	Last        uint64                   `json:"last,omitempty"`
	LastTerm    uint64                   `json:"last_term,omitempty"`
	// Commit is hard_state.commit. If apply.commit_index has to grow or, with DropUnapplied, to
	// shrink, it becomes Applied, and commit_term becomes AppliedTerm.
	Commit uint64 `json:"commit,omitempty"`
	Term   uint64 `json:"hard_state_term,omitempty"`
	// Vote is 0 if the plan raises Term, because a vote belongs to its term.
	Vote uint64 `json:"hard_state_vote,omitempty"`
}

// Decision is the outcome of the plan for one region.
type Decision string

const (
	// DecisionHealthy: the region has its quorum, and the plan keeps it.
	DecisionHealthy Decision = "healthy"
	// DecisionRewind: the region has its quorum, and the plan makes its replicas equal for the
	// rewind.
	DecisionRewind Decision = "rewind"
	// DecisionRewrite: the region lost its quorum. The kept replicas become its only peers.
	DecisionRewrite Decision = "rewrite"
	// DecisionSuperseded: other regions with newer descriptors cover its range.
	DecisionSuperseded Decision = "superseded"
	// DecisionMerged: the region is merged into its neighbour.
	DecisionMerged Decision = "merged"
	// DecisionRemoved: a tombstone with a newer epoch shows that these peers had been removed, the
	// operator removes them, or none of them has usable data.
	DecisionRemoved Decision = "removed"
	// DecisionCreate: a new empty region covers keys that no survivor has.
	DecisionCreate Decision = "create"
	// DecisionSplitOff: the plan carries out a split that is in a surviving log and was not applied
	// there.
	DecisionSplitOff Decision = "split-off"
	// DecisionStale: an old replica covers keys that no newer replica has.
	DecisionStale Decision = "stale-copy"
	// DecisionWait: TiKV has to apply a snapshot first. The plan keeps the snapshot and the data.
	DecisionWait Decision = "wait"
)

// RegionPlan is the decision about one region, with the facts behind it.
type RegionPlan struct {
	ID       uint64   `json:"region_id"`
	Range    Range    `json:"range"` // after the repair; before it, if the plan deletes the region
	Decision Decision `json:"decision"`
	Reason   string   `json:"reason"`
	Cause    Cause    `json:"cause,omitzero"`
	// LostQuorum is true if TiKV would not serve the region without the repair, or would lose
	// writes.
	LostQuorum bool `json:"lost_quorum,omitempty"`
	// Old is the newest descriptor of the survivors.
	Old raftstate.Region `json:"old_region,omitzero"`
	New raftstate.Region `json:"new_region,omitzero"` // zero: the region is deleted

	WinnerStore uint64     `json:"winner_store,omitempty"`
	KeptStores  []uint64   `json:"kept_stores,omitempty"`
	Survivors   []Survivor `json:"survivors,omitempty"` // by store id
	Loss        RegionLoss `json:"loss"`
	// CopyBytes estimates how much data PD has to copy until the region has as many replicas as
	// before.
	CopyBytes uint64 `json:"copy_bytes,omitempty"`
	// Uncompared is set by a quick rewind that changes the same rows of each kept replica, or none.
	// It does not compare their other rows.
	Uncompared bool `json:"rows_not_compared,omitempty"`
}

// Survivor is one surviving peer with its indexes and terms.
type Survivor struct {
	StoreID uint64 `json:"store_id"`
	PeerID  uint64 `json:"peer_id,omitempty"`
	Role    string `json:"role,omitempty"`
	State   string `json:"state"`
	ConfVer uint64 `json:"conf_ver"`
	Version uint64 `json:"version"`
	report.RaftNumbers
	Kept bool   `json:"kept"`
	Why  string `json:"why,omitempty"` // why it is not kept
}

// RegionLoss describes the data that one region loses.
type RegionLoss struct {
	Certainty loss.Certainty `json:"certainty"`
	// Entries are the log entries that a survivor has applied or knows to be committed, and that
	// the result lacks.
	Entries []LostEntries `json:"entries,omitempty"`
	Notes   []string      `json:"notes,omitempty"`
}

// LostEntries is a range of lost log entries, and the reason for the loss.
type LostEntries struct {
	StoreID uint64 `json:"store_id"` // the store that has them; 0: none
	First   uint64 `json:"first"`
	Last    uint64 `json:"last"`
	// Applied is true if the store has applied them. If not, they are known to be committed.
	Applied bool `json:"applied"`
	// Versions counts the known Put and Delete records among them.
	Versions    uint64  `json:"versions,omitempty"`
	MinCommitTS mvcc.TS `json:"min_commit_ts,omitempty"`
	MaxCommitTS mvcc.TS `json:"max_commit_ts,omitempty"`
	Why         string  `json:"why"`
}

// Range is a part of the key space, as encoded keys and as text.
type Range struct {
	keyrange.Span
	StartText string `json:"start,omitempty"`
	EndText   string `json:"end,omitempty"`
}

// Totals counts the decisions, and sums up the losses.
type Totals struct {
	Healthy     int `json:"healthy_regions"` // not changed
	Rewound     int `json:"rewound_regions"`
	Rewritten   int `json:"rewritten_regions"`
	Tombstoned  int `json:"tombstoned_peers"`
	Created     int `json:"created_regions"`
	LossCertain int `json:"regions_with_certain_loss"`
	LossMaybe   int `json:"regions_with_possible_loss"`

	// Data names, for people, the tables that may lack writes. DataGone names the tables with
	// ranges of which no store has a replica. Window names the time from which writes may be
	// missing.
	Data           string   `json:"affected_data"`
	DataGone       string   `json:"lost_data,omitempty"`
	Window         string   `json:"missing_writes,omitempty"`
	AffectedTables []int64  `json:"affected_table_ids"`
	EmptyRegions   []uint64 `json:"newly_created_empty_regions"`
	CopyBytes      uint64   `json:"copy_bytes"`
}

// Order returns the position of an action in a store plan. A peer is destroyed before a new region
// takes its range.
func (k ActionKind) Order() int {
	return slices.Index([]ActionKind{ActionTombstone, ActionRewrite, ActionCreate}, k)
}

// SameRows is for the check that the replicas of a region have the same rows after a rewind. Each
// store hashes its replicas, and must leave out dropped tables and indexes, as the examination
// does. A store may lack the schema, so the plan carries the tables that exist.
type SameRows struct {
	Tables replicastate.LiveTables `json:"live_tables,omitempty"` // at the T of the rewind
}
