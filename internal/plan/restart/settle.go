package restart

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file makes the steps that change the settings of PD after its start, while no TiKV runs. A
// method only appends a step, with its text and its HTTP requests. It sends nothing.
//
// The methods look at three states of PD, each of which may be nil:
//   - s.input.PD was read from the directories of the stopped PD.
//   - s.input.Live was read from the running PD.
//   - s.pd is the state that the steps start from: Live if PD runs, and otherwise PD.

// recoveringMarker is the path of the marker snapshot-recovering in PD's API.
const recoveringMarker = "admin/cluster/markers/snapshot-recovering"

// addRaiseIDs adds a step that lets PD continue at s.newID, far above all known ids, if PD could
// otherwise give out an id twice.
//
// PD accepts a new bound only while the marker snapshot-recovering is set. It does not check that
// the new bound is higher (tikv/pd release-8.5 server/api/admin.go recoverAllocID).
func (s *stepBuilder) addRaiseIDs() {
	why, needed := s.whyRaiseIDs()
	if !needed {
		return
	}
	why += ". Ids that are allocated twice corrupt data"
	if s.pd != nil && pdstate.Before(s.pd.ClusterVersion, 6, 3) {
		s.addRaiseIDsInEtcd(why)
		return
	}
	step := Step{What: fmt.Sprintf("Raise the ids that PD allocates to %d", s.newID), Why: why,
		Done: "after all three requests, " + s.curlGet(recoveringMarker) +
			` shows "marked": false. TiKV must not start before that`}
	unset := del(recoveringMarker)
	unset.Always = true // delete the marker even if PD refuses the id
	s.addRequests(&step, pdstate.Request{Method: "POST", Path: recoveringMarker},
		post("admin/base-alloc-id", map[string]string{"id": fmt.Sprint(s.newID)}), unset)
	s.add(step)
}

// whyRaiseIDs tells whether PD could give out an id twice, and gives the reason for the operator.
func (s *stepBuilder) whyRaiseIDs() (why string, needed bool) {
	if s.route == PDRouteRecover && s.input.Live == nil {
		return "", false // an earlier step makes a new PD with pd-recover, which sets the ids
	}
	if s.pd == nil { // nobody knows where PD would continue
		return fmt.Sprintf("the largest known id is %d", s.maxID.Value), true
	}
	next, used := s.pd.AllocID, s.largestUsedID()
	if next.Value < used.Value {
		return fmt.Sprintf("PD would continue at %d, and the largest known id is %d",
			next.Value, used.Value), true
	}
	if s.isFromMinority() && !s.hasRaisedIDs() {
		return fmt.Sprintf("PD would continue at %d, and its lost members may have allocated more",
			next.Value), true
	}
	return "", false
}

// largestUsedID returns the largest id in the records of the plan, the stores and PD. Unlike
// s.maxID, it leaves out ids that PD has only reserved (AllocID). s.pd must not be nil.
func (s *stepBuilder) largestUsedID() pdstate.IDFound {
	ids := []pdstate.IDFound{s.input.MaxID} // from the plan
	for _, st := range s.input.Stores {
		ids = append(ids, st.MaxID)
	}
	if stopped := s.input.PD; stopped != nil {
		ids = append(ids, stopped.MaxID)
	}
	ids = append(ids, s.pd.MaxID)
	return slices.MaxFunc(ids, func(a, b pdstate.IDFound) int {
		return cmp.Compare(a.Value, b.Value)
	})
}

// hasRaisedIDs tells whether an earlier run has done the step of addRaiseIDs. The sign is that the
// ids of the running PD have jumped by at least IDMargin since it was stopped.
func (s *stepBuilder) hasRaisedIDs() bool {
	running, stopped := s.input.Live, s.input.PD
	if running == nil {
		return false
	}
	if stopped == nil { // the largest known id is the best estimate of where it stopped
		return running.AllocID.Value >= s.maxID.Value+IDMargin
	}
	return running.AllocID.Value >= stopped.AllocID.Value+IDMargin
}

// addRaiseIDsInEtcd raises the ids of a PD that lacks the request (before 6.3): it writes their
// bound into PD's etcd. A new leader continues above it.
func (s *stepBuilder) addRaiseIDsInEtcd(why string) {
	key := fmt.Sprintf("/pd/%d/alloc_id", s.pd.ClusterID)
	step := Step{Kind: KindLeader, Why: why,
		What: fmt.Sprintf("Raise the ids that PD allocates to %d. Then restart PD", s.newID),
		Done: "after the restart " + s.curlGet("members") + " shows a leader"}
	put := post("/v3/kv/put", map[string][]byte{"key": []byte(key),
		"value": binary.BigEndian.AppendUint64(nil, s.newID)})
	s.addRequests(&step, put)
	s.add(step)
}

// TooFarAhead is a part of PD's answer if it refuses to raise its timestamps by 24 hours or more.
// The warning of that step says what to do.
const TooFarAhead = "too larger than now"

// addRaiseTimestamps adds a step that raises PD's timestamps above s.maxTS, the highest known one.
//
// PD continues after the end of its saved TSO window (Window). So no step is needed if that window
// covers s.maxTS. The exception is a PD of which only a minority is left: its lost members may have
// saved a later window.
func (s *stepBuilder) addRaiseTimestamps() {
	if s.maxTS.Value == 0 {
		return
	}
	windowCovers := s.input.PD != nil && s.input.PD.Window.Value >= s.maxTS.Value
	if windowCovers && !s.isFromMinority() {
		return
	}
	floor := timestampFloor(s.maxTS.Value)
	why := fmt.Sprintf("PD continues from its clock, and timestamps up to %s may have been "+
		"allocated. Timestamps that move backwards corrupt snapshots", s.maxTS.Value)
	if s.isFromMinority() || s.pd == nil {
		why += ". A lost member may have allocated later ones, up to the time at which it stopped"
	}
	step := Step{What: "Raise PD's timestamps to at least " + floor.RFC3339(), Why: why,
		Done: `the answer is "Reset ts successfully", or "the specified ts is smaller than now": ` +
			"then PD's timestamps are late enough",
		Warnings: []string{"PD refuses jumps of 24h or more (max-gap-reset-ts). If its clock is " +
			"wrong, correct it. If the clock is right, force the jump, " +
			"which cannot be reverted: " + taskSteps{s}.curlWithTools(post("admin/reset-ts",
			map[string]any{"tso": fmt.Sprint(uint64(floor)), "force-use-larger": true}))}}
	reset := post("admin/reset-ts", map[string]string{"tso": fmt.Sprint(uint64(floor))})
	const toleratedError = "smaller than now" // the timestamps are late enough already
	reset.Done = toleratedError
	s.addRequests(&step, reset)
	s.add(step)
}

// timestampFloor is one second above a timestamp.
func timestampFloor(ts mvcc.TS) mvcc.TS {
	const lastOfMillisecond = false
	return mvcc.FromTime(ts.Time().Add(time.Second), lastOfMillisecond)
}

// addDeleteRecoveringMarker adds the step that deletes the marker snapshot-recovering, if PD has
// it.
func (s *stepBuilder) addDeleteRecoveringMarker() {
	if s.pd != nil && slices.Contains(s.pd.Markers, "snapshot-recovering") {
		step := Step{What: "Delete the marker snapshot-recovering, unless you are restoring " +
			"volume snapshots with BR",
			Why: "while the marker is set, TiKV starts in snapshot-recovery mode and does not serve"}
		s.addRequests(&step, del(recoveringMarker))
		s.add(step)
	}
}

// The limits of PD's schedulers, with the values that PD has by default.
var scheduleLimits = []pdstate.Limit{replicaLimit,
	{Name: "leader-schedule-limit", Value: 4},
	{Name: "region-schedule-limit", Value: 2048},
	{Name: "merge-schedule-limit", Value: 8},
	{Name: "hot-region-schedule-limit", Value: 4}}

var replicaLimit = pdstate.Limit{Name: "replica-schedule-limit", Value: 64}

// addStopSchedulers adds the step that sets all schedule limits to 0. addCompleteReplicas and
// addResumeSchedulers raise them again.
func (s *stepBuilder) addStopSchedulers() {
	off := map[string]int{}
	for _, l := range scheduleLimits {
		off[l.Name] = 0
	}
	step := Step{What: "Stop PD's schedulers",
		Why: "PD must not move, merge or remove peers before every region has a leader"}
	s.addRequests(&step, post("config/schedule", off))
	s.add(step)
}

// addEndDRAutoSync ends DR Auto-Sync when one of its two sites is gone.
func (s *stepBuilder) addEndDRAutoSync() {
	if s.pd == nil || s.pd.Sites == nil || len(s.input.Stores) == 0 {
		return
	}
	d := s.pd.Sites
	for _, site := range []string{d.Primary, d.DR} {
		if slices.ContainsFunc(s.remainingStores(), func(st pdstate.Store) bool {
			return st.Labels[d.LabelKey] == site
		}) {
			continue
		}
		step := Step{What: "Switch PD from DR Auto-Sync to the replication mode majority",
			Why: fmt.Sprintf("DR Auto-Sync needs two sites, and no store with the label "+
				"%s=%s is left", d.LabelKey, site),
			Done:     s.curlGet("config/replication-mode") + " shows majority",
			Warnings: s.lostStoreWarnings(),
			Later:    "when the lost site is rebuilt, switch DR Auto-Sync on again",
			LaterCommand: s.curl(post("config/replication-mode",
				map[string]string{"replication-mode": "dr-auto-sync"}))}
		s.addRequests(&step, post("config/replication-mode",
			map[string]string{"replication-mode": "majority"}))
		s.add(step)
		return
	}
}

// addSetClusterVersion lets another release of TiKV register. It comes last: PD sets the version
// again with a new tombstone (tikv/pd release-8.5 server/cluster/cluster.go BuryStoreLocked).
func (s *stepBuilder) addSetClusterVersion() {
	alreadySet := s.pd != nil && s.pd.ClusterVersion == s.input.Release
	if s.input.Release == "" || alreadySet {
		return
	}
	step := Step{What: "Set PD's cluster version to " + s.input.Release,
		Why: "PD refuses TiKV of an older release. Do this directly before you start TiKV: PD " +
			"sets the version again when a lost store becomes a tombstone",
		Done: s.curlGet("config/cluster-version") + " shows " + s.input.Release}
	s.addRequests(&step, post("config/cluster-version",
		map[string]string{"cluster-version": s.input.Release}))
	s.add(step)
}
