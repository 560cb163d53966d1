package restart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// This file builds the later part of the checklist that brings a cluster back: start TiKV, let PD
// replace the lost replicas, and check the data. Each method only appends steps. The command resume
// sends their requests to PD, or the operator types their commands.
//
// Step.Done tells the operator how to see that a step is finished. Request.Done is different: if PD
// refuses a request with that text, there was nothing to do. s.input.Repair is nil without a
// repair.

// maxPeerCommands bounds the printed commands that remove peers.
const maxPeerCommands = 20

// How many replicas a minute PD adds to each store: by default, and while it replaces lost ones.
const (
	addPeerDefault = 15
	addPeerFast    = 200
)

func (s *stepBuilder) addStartTiKV() {
	step := Step{Kind: KindStart, What: "Start TiKV on all surviving stores",
		Why: "all steps above must be finished before the first store registers"}
	for _, st := range s.input.Stores {
		step.Stores = append(step.Stores, st.StoreID)
	}
	if s.input.Location.HasMoved() { // TiKV caches an address for that long
		step.Warnings = []string{"the stores can need a minute to learn their new addresses"}
	}
	// Check the count first: a PD that knows no region yet also reports no holes.
	step.Done = s.curlGet("regions/count") + " shows more than 0. After that, " +
		s.curlGet("regions/range-holes") + " shows []"
	s.add(step)
}

// addCompleteReplicas lets PD promote learners and add peers. With placement rules PD promotes a
// learner only when the rule has all its peers (tikv/pd release-8.5
// pkg/schedule/checker/rule_checker.go fixRulePeer): addRelaxPlacementRules has lowered the rules
// to the stores that stay.
func (s *stepBuilder) addCompleteReplicas() {
	// Keep PD's replica-schedule-limit. If it is 0, PD would add no replicas, so use the default.
	scheduleLimit := cmp.Or(limitOf(s.pd, replicaLimit), replicaLimit.Value)
	step := Step{Kind: KindComplete, What: "Let PD complete the replicas of all regions",
		Why: fmt.Sprintf("PD adds the replicas that were lost, up to %d a minute to each store",
			addPeerFast),
		Done: s.curlGet("regions/check/miss-peer") + ` shows "count": 0`}
	if r := s.input.Repair; r != nil && r.Learners > 0 {
		step.What = "Let PD promote the learners and complete the replicas"
		step.Why = fmt.Sprintf("the repair left one voter in %s. The other replicas are learners "+
			"until PD promotes them", humanize.Plural(r.Learners, "region", "regions"))
		step.Done += ", and so does " + s.curlGet("regions/check/learner-peer")
		step.Warnings = []string{"until then, each of these regions depends on a single store: " +
			"keep all stores running"}
	}
	if s.pd != nil && slices.ContainsFunc(s.pd.Stores, pdstate.Store.TiFlash) {
		step.Warnings = append(step.Warnings,
			"PD also counts the learners and the missing replicas of TiFlash: do not wait for them")
	}
	s.addRequests(&step, storesLimit("stores", addPeerFast),
		post("config/schedule", map[string]int{replicaLimit.Name: scheduleLimit}))
	s.add(step)
}

// storesLimit sets the speed at which PD adds replicas to "stores", or to one "store/ID". PD with
// version 2 of store limits has no such speed, and refuses.
func storesLimit(of string, rate float64) pdstate.Request {
	r := post(of+"/limit", map[string]any{"type": "add-peer", "rate": rate})
	r.Done = "store limit version"
	return r
}

// addRemovePeers adds the step that removes the peers of destroyed replicas from their regions. PD
// would not replace them by itself, because their stores are up (tikv/pd release-8.5
// pkg/schedule/checker/rule_checker.go fixRulePeer).
func (s *stepBuilder) addRemovePeers() {
	var peers []DestroyedPeer
	if s.input.Repair != nil {
		peers = slices.Clone(s.input.Repair.RemovePeers)
	}
	for _, st := range s.input.Stores {
		peers = append(peers, st.Destroyed...)
	}
	if len(peers) == 0 {
		return
	}
	step := Step{
		Kind:  KindReplace,
		Peers: peers,
		What: "Remove " + humanize.Plural(len(peers), "peer", "peers") +
			" that the repair destroyed",
		Why: "PD replaces a peer by itself only when the entire store is down",
		Done: fmt.Sprintf("%s shows no peer on store %d, or a new one",
			s.curlGet("region/id/%d", peers[0].Region), peers[0].Store),
	}
	for _, p := range peers {
		r := post("operators", map[string]any{"name": "remove-peer", "region_id": p.Region,
			"store_id": p.Store})
		r.Done = "no peer in store"
		s.addRequests(&step, r)
	}
	if more := len(peers) - maxPeerCommands; more > 0 {
		step.Commands = slices.Clone(step.Commands[:maxPeerCommands])
		step.Warnings = []string{fmt.Sprintf("do the same for %s: after_repair.remove_peers "+
			"in the plan lists them all", humanize.Plural(more, "more peer", "more peers"))}
	}
	s.add(step)
}

// addDataChecks lists what people do when TiKV serves again after a repair.
func (s *stepBuilder) addDataChecks() {
	r := s.input.Repair
	if r == nil {
		return
	}
	s.addReplaceTiFlash()
	inDoubt := lossSteps{s}.withoutTablesToRestore(*cmp.Or(r.InDoubt, &r.Tables))
	s.steps = append(s.steps, r.CheckSteps(inDoubt)...)
	if r.DeletedRows != "" {
		s.add(Step{Kind: KindAfter,
			What: "Re-enter the deleted transactions that you need from " + r.DeletedRows,
			Why: "the rewind has deleted them. Use tikv-repair reenter: " +
				"docs/runbooks/deleted-rows.md"})
	}
}

// IfCheckFails stands beside each ADMIN CHECK TABLE.
const IfCheckFails = "rebuild each index that fails the check: docs/runbooks/keep-commits.md"

// CheckSteps returns the steps that compare the rows and the index entries of some tables.
func (r *AfterRepair) CheckSteps(tables []int64) (steps []Step) {
	if r.NoTiDB {
		return nil
	}
	const why = "rows and index entries of these tables are in different regions, and the " +
		"repair may have lost some of them"
	var names []string
	var unnamed []int64
	seen := map[string]bool{}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(tables))) {
		if name := r.TableNames[id]; name == "" {
			unnamed = append(unnamed, id)
		} else if !seen[name] { // partitions have ids of their own
			names, seen[name] = append(names, name), true
		}
	}
	if len(names) > 0 {
		step := Step{Kind: KindAfter, What: "Check these tables", Why: why,
			Warnings: []string{IfCheckFails}}
		for _, system := range []bool{false, true} { // users' tables come first
			for _, name := range names {
				if strings.HasPrefix(name, "`mysql`.") == system {
					step.Commands = append(step.Commands, "ADMIN CHECK TABLE "+name+";")
				}
			}
		}
		steps = append(steps, step)
	}
	if len(unnamed) > 0 {
		ids := strings.ReplaceAll(humanize.IDs(unnamed), " ", "")
		steps = append(steps, Step{Kind: KindAfter, Why: why, Warnings: []string{IfCheckFails},
			What: "Run ADMIN CHECK TABLE on the tables that these statements list",
			Commands: []string{
				"SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.tables WHERE " +
					"TIDB_TABLE_ID IN (" + ids + ");",
				"SELECT DISTINCT TABLE_SCHEMA, TABLE_NAME FROM information_schema.partitions " +
					"WHERE TIDB_PARTITION_ID IN (" + ids + ");"}})
	}
	return steps
}
