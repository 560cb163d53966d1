package repair

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file has the options and the result of Cluster, which repairs all stores of a cluster.

// ClusterOptions configures a repair of all stores. Nothing is written before Confirm returns.
type ClusterOptions struct {
	Command string // its name, for messages and undo files
	// Typed are the flags that the operator has typed. `status` repeats them in its advice.
	Typed []hint.Flag
	// Plan has the options for the planner.
	Plan plan.Options
	// Given is a finished plan, for `apply`. If it changes several stores, they stay fenced until
	// the operator runs `release`. If Given is nil, Cluster makes the plan.
	Given  *plan.Plan
	PD     []*report.PDReport
	PDDirs []rpc.Client // the repair sets their region-meta aside
	// Others is set for the mend of one store of a deployment.
	Others Others
	DryRun bool
	Quick  bool // skip old data: look for no damage there, and do not read the values at T
	// DeletedRows says where a rewind saves the rows that it deletes.
	DeletedRows deletedrows.Options
	// RaftLost means that a missing raft directory is lost for good.
	RaftLost bool
	// OnlyFence ends the run when all stores are fenced. To finish the repair, call Cluster
	// again without OnlyFence.
	OnlyFence bool
	// StoreID and ClusterID are for a store that has lost its identity; 0: unknown.
	StoreID, ClusterID uint64
	// Threads and Memory are limits that the stores of one host share. See rewrite.Options.
	//
	// If Threads is 1, the stores take turns in a fixed order. Each local store may start Threads
	// goroutines, so that the last busy store can use all threads. So the caller must enforce the
	// limit with GOMAXPROCS.
	Threads int
	Memory  int64
	Now     time.Time
	Version string
	// Silent is set for a dry run that the operator has not asked for.
	Silent *Silent
	// Foresee shows how long reading all data will take. It is called once, before that reading,
	// and never with Quick. It may be nil.
	Foresee func(Forecast)
	// Show shows the preview. It is called once, before anything is written.
	Show func(*Overview)
	// Confirm asks the operator, after Show. If it is nil, nobody is asked.
	Confirm func(*Overview) (bool, error)
	// Say prints messages about the cluster. Step prints progress messages, which each store
	// repeats. The default of Step is Say.
	Say, Step func(format string, args ...any)

	// onePart is set by Apply: only one store of the plan is given.
	onePart bool

	// hasMetDamage is set by repeat when it turns Quick off.
	hasMetDamage bool
	// hashesAllFirst is set by confirmUncompared.
	hashesAllFirst bool
	// expectsNoRewind is set if an attempt that has read strictly has found no need for a rewind.
	expectsNoRewind bool
	// reports is set for `plan`, which reaches no store. It has all reports and answers.
	reports *report.Input
	// reportFiles is set by Mend. It has the other stores that were given as report files. These
	// answer no questions.
	reportFiles *report.Input
}

// ClusterResult is the result of Cluster.
type ClusterResult struct {
	PlanID           string          `json:"plan_id"`
	State            string          `json:"state"` // done, unchanged, dry-run, refused, unfinished
	Plan             *plan.Plan      `json:"plan"`
	Stores           []*agent.Result `json:"stores"` // without those that stay as they are
	compare.Coverage                 // of the last examination
	// Loss counts the rows and versions that a rewind deletes. It is nil unless this run has
	// made the plan.
	Loss *RewindEffect `json:"loss,omitempty"`
	// LossSummary is that of the plan, with the problems that the stores have accepted since.
	LossSummary *loss.Summary `json:"loss_summary,omitempty"`
	// DeletedRows says where these versions are saved; nil if the repair deletes none.
	DeletedRows *deletedrows.FileStatus `json:"deleted_rows,omitempty"`
	// Losses is the loss statement of the plan, with the rows that the loss check has found since.
	Losses *plan.Losses `json:"losses,omitempty"`
	Dirs   []string     `json:"-"` // of all stores
	// Unread repeats Plan.LeavesOldDataUnread.
	Unread bool `json:"tables_not_read,omitempty"`
	// DoneBefore: an earlier run of the same command has done everything.
	DoneBefore    bool    `json:"done_before,omitempty"`
	Seconds       float64 `json:"seconds"`
	*agent.Totals         // of a rewind of one store
	// The caller sets the rest when it has finished with PD's directories: those whose damaged
	// LevelDBs it has set aside, the problems that are left, and the input of the next steps.
	PDCleaned  []string         `json:"pd_cleaned,omitempty"`
	PDProblems []problem.Record `json:"pd_problems,omitempty"`
	Restart    restart.Input    `json:"-"`
	// StartObstacles keep stores from serving that need no repair. The caller sets them, too.
	StartObstacles []problem.Record `json:"start_obstacles,omitempty"`

	dirsInPlanOrder []string // of the stores, for UndoDirs
}

// Spell adds hosts and flags to the commands that the problems suggest. It skips the problems in
// the plan, because the hash of the plan covers them.
func (r *ClusterResult) Spell(spell hint.Speller) {
	problem.Spell(spell, r.PDProblems, r.StartObstacles)
	for _, s := range r.Stores {
		s.Spell(spell)
	}
	if r.Loss != nil {
		problem.Spell(spell, r.Loss.Listed)
	}
	if r.Totals != nil {
		problem.Spell(spell, r.Totals.Problems)
	}
}

// UndoDirs returns the arguments of undo for a finished repair.
func (r *ClusterResult) UndoDirs() []string {
	var pds []string
	for _, s := range r.Stores {
		pds = s.PDDirs // each store records the list of the entire repair
	}
	return undoDirs(r.dirsInPlanOrder, pds)
}

// undoDirs returns the directories to name in an undo. If all are on this machine, it leaves out
// those of PD, because the stores have recorded them.
func undoDirs(stores, pds []string) []string {
	all := slices.Concat(stores, pds)
	if slices.ContainsFunc(all, func(dir string) bool { return transport.Parse(dir).Remote() }) {
		return all
	}
	return stores
}
