// Package restart lists what PD and TiKV need before a cluster serves again: the steps of the
// operator, and the settings that TiKV took from last_tikv.toml, which a repair sets aside. It is
// pure: package steps reads its input, and package resume sends the steps to
// PD.
package restart

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// IDMargin is added to the largest id that was ever seen: lost stores may have seen larger ones.
// pd-recover -from-old-member adds the same (tikv/pd release-8.5 tools/pd-recover/main.go).
const IDMargin = 100_000_000

// Input is the knowledge about a stopped cluster from which Steps works.
type Input struct {
	// PD was read from the directories of the stopped PD; nil if none exists any more.
	// PDUnseen: nobody has looked for one.
	PD       *pdstate.ClusterState `json:"pd,omitempty"`
	PDUnseen bool                  `json:"pd_unseen,omitempty"`
	// Live is the state of a PD that runs, and URL its address. PD is then the PD that was stopped.
	Live *pdstate.ClusterState `json:"live,omitempty"`
	URL  string                `json:"url,omitempty"`
	// NoRegions: the running PD knows no region.
	NoRegions bool `json:"-"`
	// LeftStrict: PD's strictly-match-label is on because of an unfinished attempt at the steps,
	// and not by the operator's choice.
	LeftStrict bool `json:"-"`
	// ReviveAt names the member that resume makes the only one of PD. If it is empty, the operator
	// has to do that.
	ReviveAt string `json:"-"`
	// Launches: resume itself stops the clients of a deployment, sets a stale last_tikv.toml aside,
	// and starts the servers.
	Launches bool `json:"-"`
	// Location says whether the cluster is where it last ran.
	Location relocation.Status `json:"-"`
	// PDMoved: the members of PD have other peer URLs than their data say, so they would look for
	// each other in the cluster that they were copied from.
	PDMoved bool `json:"-"`
	// EmptyTiFlash are the commands of a deployment after which TiFlash starts without data.
	EmptyTiFlash []string `json:"-"`
	// Release is the release of TiKV that will start; empty: the same as before.
	Release string      `json:"release,omitempty"`
	Stores  []KeptStore `json:"stores"` // those that stay, TiFlash not included
	// Regions is how many regions the plan leaves; 0: unknown. It only shows progress, because TiKV
	// finishes splits and merges by itself.
	Regions int `json:"regions,omitempty"`
	// Repair is nil when these stores were not repaired since they last ran.
	Repair *AfterRepair `json:"repair,omitempty"`
	// Schema has the definitions that PD must fit; nil without a TiDB.
	Schema *placement.Schema `json:"-"`
	// Edited: no plan was applied, but mend or a command for single regions has changed a store.
	// The cluster may have more stores than Stores.
	Edited bool `json:"-"`
	// MayLose: a repair since TiKV last ran has rewound the data, or may have lost writes.
	MayLose bool `json:"-"`
	// Loss sums up the repairs since TiKV last ran, with the permanent effects of earlier ones.
	Loss *loss.Summary `json:"-"`
	// Tools spell the commands for log backups and changefeeds.
	Tools Tools `json:"-"`
	// PlanID is the id of the repair. UndoDirs are the directories with its undo files; none:
	// unknown.
	PlanID   string   `json:"plan_id,omitempty"`
	UndoDirs []string `json:"backups,omitempty"`
	// RewoundStores are UndoDirs without the directories of PD.
	RewoundStores []string `json:"-"`
	// MaxID and MaxTS come from the plan of the repair.
	MaxID pdstate.IDFound `json:"max_id,omitzero"`
	MaxTS pdstate.TSFound `json:"max_ts,omitzero"`
}

// DestroyedPeer names a peer that the repair destroyed.
type DestroyedPeer struct {
	Region uint64 `json:"region_id"`
	Store  uint64 `json:"store_id"`
	Peer   uint64 `json:"peer_id,omitempty"` // 0: unknown
}

// AfterRepair is what a repair leaves to PD.
type AfterRepair struct {
	// Learners counts the regions with one voter, whose learners PD has to promote.
	Learners int `json:"learners,omitempty"`
	// RemovePeers are destroyed, but a live region still lists them.
	RemovePeers []DestroyedPeer `json:"remove_peers,omitempty"`
	// FailedStores never come back. TombstoneStores are used by the plan, and PD has them as
	// Tombstone.
	FailedStores    []uint64 `json:"failed_stores,omitempty"`
	TombstoneStores []uint64 `json:"tombstone_stores,omitempty"`
	Replicas        int      `json:"replicas,omitempty"` // number of stores that stay
	ToTime          string   `json:"to_time,omitempty"`  // of a rewind
	// Tables are the ids of the tables that may lack writes.
	Tables []int64 `json:"table_ids,omitempty"`
	// TableNames are the names of Tables and InDoubt in SQL. Some may be unknown.
	TableNames map[int64]string `json:"table_names,omitempty"`
	MovedDirs  []string         `json:"moved_dirs,omitempty"` // last_tikv.toml names another directory
	// NoTiDB: the stores show that the cluster has no TiDB.
	NoTiDB bool `json:"no_tidb,omitempty"`
	// Schema has the definitions that PD must fit; nil without a TiDB, or if unknown.
	Schema *placement.Schema `json:"schema,omitempty"`
	// Quick: the repair has skipped old data of a store.
	Quick bool `json:"quick,omitempty"`
	// Counters are TiDB's id counters that may be lower than the ids in the repaired rows. They
	// come from the plan.
	Counters *Counters `json:"-"`
	// OpenJobs and the path of the deleted-rows file come from the plan, too.
	OpenJobs    []OpenJob `json:"-"`
	DeletedRows string    `json:"-"`
	// Unsaved is set if that file is yet to be written.
	Unsaved *Rewind `json:"-"`
	// InDoubt are the tables that the verdict on transactions names; nil without a verdict.
	InDoubt *[]int64 `json:"-"`
}

// Steps lists the steps until the cluster serves again, in this order
// (docs/internals/formats/pd-data.md sections 11 and 12). The input must be of one cluster. If PD
// runs, the steps before its start are left out.
func Steps(in Input) []Step {
	s := newStepBuilder(in)
	s.addAll()
	s.explainURL()
	return s.steps
}

func (s *stepBuilder) addAll() {
	in := s.input
	s.steps = in.Warning()
	s.addIsolateRunningPD()
	if in.Edited && in.Live != nil { // PD keeps its regions and its settings
		s.addSetConfigAside()
		s.addSetClusterVersion()
		taskSteps{s}.addPauseTasks()
		lossSteps{s}.addFollowUpsBeforeTiKV()
		s.addStartTiKV()
		lossSteps{s}.addFollowUpsAtStartOfTiDB()
		s.addRemovePeers()
		lossSteps{s}.addFollowUpsInService()
		s.addClosingSteps()
		return
	}
	s.addStopClients()
	if in.Live == nil {
		s.addAskForDirs()
		if s.route == PDRouteUnseen {
			return // the suggested inspect --pd-steps prints the remaining steps
		}
		s.addSetMetaAside()
	}
	s.addSetConfigAside()
	if in.Live == nil {
		s.addStartPD()
		s.addReplaceAbsentMembers()
	}
	s.addCancelScaleIn()
	s.addRaiseIDs()
	s.addRaiseTimestamps()
	s.addDeleteRecoveringMarker()
	laterForSchema := s.addFitSchema()
	s.addRemoveTombstones()
	s.addTombstoneLostStores()
	s.addRelaxPlacementRules()
	s.addEndDRAutoSync()
	s.addStopSchedulers()
	s.addSetClusterVersion()
	s.addRefuseLostStores()
	taskSteps{s}.addPauseTasks()
	lossSteps{s}.addFollowUpsBeforeTiKV()
	s.addStartTiKV()
	s.addStartClients()
	s.addAcceptAnyLabels()
	s.addSaveRows()
	s.addCompleteReplicas()
	s.addRemovePeers()
	s.addRestoreReplicas()
	s.addResumeSchedulers()
	lossSteps{s}.addFollowUpsInService()
	if !in.Loss.ForbidsTiDB() { // these steps need SQL
		s.steps = append(s.steps, laterForSchema...)
		s.addDataChecks()
	}
	s.addSkippedChecks()
	s.addSetPeerURL()
	s.addClosingSteps()
}

// addClosingSteps adds the steps for backups and sinks, and the deletion of the undo files. A
// cluster without its schema is only kept for the export, and its undo files record why.
func (s *stepBuilder) addClosingSteps() {
	if s.input.Loss.ForbidsTiDB() {
		taskSteps{s}.addCopySinks()
		return
	}
	taskSteps{s}.addBackupsAndSinks()
	s.addDiscard()
}

// stepBuilder makes the list of steps for one Input. A method such as addRaiseIDs or addStartTiKV
// does not touch the cluster: it only appends its steps, if the cluster needs them. newStepBuilder
// sets all fields but the last three.
type stepBuilder struct {
	input Input
	// pd is the state of PD that the steps start from: input.Live if PD runs, or else input.PD. It
	// is nil if PD was not read, or has yet to be made anew.
	pd *pdstate.ClusterState
	// If pd-recover makes a new PD, the old stores and settings no longer count. newStepBuilder
	// then moves input.PD to pdBeforeRecover, and sets input.PD to nil.
	pdBeforeRecover *pdstate.ClusterState
	// pdFaults are the faults in the directories of PD's members.
	pdFaults []pdstate.Fault
	// route says how PD gets a quorum again: by a normal start (PDRouteStart), by
	// --force-new-cluster on one member (PDRouteForce), or as a new PD (PDRouteRecover). It is
	// PDRouteUnseen if nobody has looked for PD's directories.
	route PDRoute
	// maxID and maxTS are the highest values in the plan, the stores and PD's directories.
	maxID pdstate.IDFound
	maxTS pdstate.TSFound
	newID uint64 // above every id that was ever given out
	// stays has the ids of the stores that stay in the cluster.
	stays map[uint64]bool
	// tombstones are the lost stores that a step removes from PD. addTombstoneStep sets them.
	tombstones []uint64
	// clientsRun: the cluster has not stopped, so no step starts TiCDC.
	clientsRun bool
	// steps is the result so far, in order.
	steps []Step
}

// newStepBuilder finds the highest known id and timestamp, and the PD that the steps are for: the
// running one (in.Live), or else the stopped one.
func newStepBuilder(in Input) *stepBuilder {
	s := &stepBuilder{input: in, pd: in.PD, route: in.Route(), maxID: in.MaxID, maxTS: in.MaxTS,
		stays: map[uint64]bool{}}
	for _, st := range in.Stores {
		s.stays[st.StoreID] = true
		s.noteUsed(st.MaxID, st.MaxTS)
	}
	if in.PD != nil {
		s.noteStoppedPD(in.PD)
	}
	s.newID = s.maxID.Value + IDMargin
	if in.Live != nil {
		s.pd = in.Live
	}
	return s
}

// noteStoppedPD takes over the faults, ids and timestamps from the directories of PD.
func (s *stepBuilder) noteStoppedPD(p *pdstate.ClusterState) {
	s.pdFaults = p.Faults
	// PD may have given out ids up to AllocID, and timestamps up to Window. Ignore an empty PD
	// with another cluster id: it has never served these stores.
	if !s.input.isNewPD() {
		s.noteUsed(p.MaxID, p.Window)
		s.noteUsed(p.AllocID, pdstate.TSFound{})
	}
	// pd-recover makes a new PD, which has none of the old one's stores and settings.
	if s.route == PDRouteRecover {
		s.pdBeforeRecover, s.pd, s.input.PD = p, nil, nil
	}
}

// noteUsed raises maxID and maxTS to an id and a timestamp that may be in use.
func (s *stepBuilder) noteUsed(id pdstate.IDFound, ts pdstate.TSFound) {
	if id.Value > s.maxID.Value {
		s.maxID = id
	}
	if ts.Value > s.maxTS.Value {
		s.maxTS = ts
	}
}

func (s *stepBuilder) add(p Step) { s.steps = append(s.steps, p) }

// isFromMinority tells that PD continues from less than a majority of its members. The lost members
// may have reserved more ids and timestamps.
func (s *stepBuilder) isFromMinority() bool {
	if s.input.Live == nil {
		return s.route == PDRouteForce
	}
	// If its old members are unknown, a PD that runs counts as a minority, unless its directories
	// have shown that it can start as usual.
	if s.input.PD == nil || len(s.input.PD.MemberIDs) == 0 {
		return s.route != PDRouteStart
	}
	// Count the members of the stopped PD that the running one still has.
	old := 0
	for _, id := range s.input.PD.MemberIDs {
		if slices.Contains(s.input.Live.MemberIDs, id) {
			old++
		}
	}
	return old <= len(s.input.PD.MemberIDs)/2
}

// addAskForDirs asks for directories of the cluster that were not read.
func (s *stepBuilder) addAskForDirs() {
	command := hint.Say("`inspect --pd-steps PD-DIR… DIR…`").String()
	switch {
	case s.route == PDRouteUnseen:
		s.add(Step{What: "Stop PD, and let tikv-repair read its directories. Follow the steps " +
			"that it prints",
			Why:      "the steps depend on PD's members, stores and rules",
			Commands: []string{command},
			Warnings: []string{"if every PD directory is lost, omit PD-DIR: the steps then " +
				"create a new PD"}})
	case len(s.input.Stores) == 0:
		s.add(Step{What: "Pass the directories of all stores, too",
			Why: "stores may have seen larger ids and later timestamps than PD, and these " +
				"corrupt data if PD allocates them again",
			Commands: []string{command}})
	}
}

// addSetMetaAside adds the step that moves region-meta, PD's stored regions, out of its
// directories.
func (s *stepBuilder) addSetMetaAside() {
	p := s.pd
	if p == nil || !p.HasMeta || s.input.isolatesStoppedPD() { // an isolation moves it, too
		return
	}
	dirs, machines := uniqueDirs(p.Dirs)
	s.addClean(dirs, Step{Kind: KindByHand,
		What: "Stop all PD members. Set region-meta of each one aside" + machines,
		Why:  "PD rejects every region whose epoch is older than the one it remembers"})
}

// addSetConfigAside adds the step that moves last_tikv.toml out of the stores whose path has
// changed.
func (s *stepBuilder) addSetConfigAside() {
	var stale []string
	if r := s.input.Repair; r != nil {
		stale = r.MovedDirs
	}
	if stale == nil && s.input.Location.HasMoved() {
		stale = s.input.Location.Names(relocation.Dir.HasStaleConfig)
	}
	if len(stale) > 0 && !s.input.Launches {
		dirs, machines := uniqueDirs(stale)
		s.addClean(dirs, Step{
			What: "If TiKV will run with these new paths, set last_tikv.toml aside" +
				machines + ". Skip this step if a container mounts the stores at their old paths, " +
				"or if you move them back",
			Why: "TiKV refuses to start when its data directory has changed"})
	}
}

// addClean adds a step whose command cleans some directories.
func (s *stepBuilder) addClean(dirs []string, step Step) {
	step.Run = hint.Say("`clean %D`", dirs)
	step.Commands = []string{step.Run.String()}
	s.add(step)
}
