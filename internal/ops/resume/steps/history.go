package steps

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// readRepairs finds the repairs of a store after which TiKV has not run yet, because only these
// need resume. It reads the undo files, the oldest first, and sets:
//   - PlanID, RepairDirs and Started from the last repair of the cluster;
//   - EditID from the last edit of this store alone, such as mend or tombstone;
//   - Destroyed to the peers that such edits have destroyed;
//   - MayLose from all these repairs.
//
// Each result has the fingerprint that the store had afterwards. If the store has another one at
// the next edit, or now, TiKV has run in between. Then the earlier repairs no longer count.
//
// In any case, it raises Store.MaxTS to the newest commit before any rewind.
func (d *facts) readRepairs(s *scan.Store) error {
	txs, err := journal.List(s.FS, s.Layout.Dir)
	if err != nil {
		return err
	}
	var after replicastate.Fingerprint // of the store after the last finished repair so far
	for _, t := range txs {
		var res struct {
			PlanHash string                   `json:"plan_hash"`
			Dirs     []string                 `json:"repair_dirs"`
			Before   replicastate.Fingerprint `json:"fingerprint_before"`
			After    replicastate.Fingerprint `json:"fingerprint_after"`
			Newest   mvcc.TS                  `json:"newest_commit_ts"`
			Rewind   struct {
				ToTS   mvcc.TS `json:"to_ts"`
				Newest mvcc.TS `json:"newest_commit_ts"`
			} `json:"rewind"` // in a result of the command apply
		}
		if t.J.State == "" { // the repair never began
			continue
		}
		if err := t.Result(&res); err != nil {
			continue
		}
		// A rewind deletes timestamps that PD has given out. PD must not give them out again.
		if newest := max(res.Newest, res.Rewind.Newest); newest > d.Store.MaxTS.Value {
			d.Store.MaxTS = pdstate.TSFound{Value: newest,
				Where: fmt.Sprintf("newest commit before %s, in the result of %s", t.J.Command,
					t.UndoDir())}
		}
		if t.J.State != journal.Done || res.After == (replicastate.Fingerprint{}) {
			continue
		}
		// A repair of the cluster has a plan. mend has one, too, but changes only this store.
		if res.PlanHash != "" && t.J.Command != agent.CommandMend {
			d.PlanID, d.RepairDirs, d.Started = t.J.PlanID, res.Dirs, t.J.Started
			d.MayLose = d.MayLose && res.Before == after || res.Rewind.ToTS != 0
		} else {
			if !beganAt(t, after) {
				d.PlanID, d.Destroyed, d.MayLose = "", nil, false // TiKV has run before this edit
			}
			d.EditID, d.Destroyed = t.J.PlanID, append(d.Destroyed, destroyedPeers(t, s)...)
			d.MayLose = d.MayLose || mayHaveLostRows(t)
		}
		after = res.After
	}
	if d.PlanID == "" && d.EditID == "" {
		return nil
	}
	now, err := collect.Fingerprint(s)
	if now != after { // TiKV has run since
		*d = facts{Store: d.Store}
	}
	return err
}

// beganAt tells whether the store had the fingerprint f when an edit began.
func beganAt(t *journal.Tx, f replicastate.Fingerprint) bool {
	var began commit.Record
	if err := t.Plan(&began); err != nil {
		return false
	}
	return strings.HasPrefix(began.Fingerprint, hex.EncodeToString(f[:]))
}

// mayHaveLostRows tells whether an edit has stated a loss, or the operator has accepted one.
func mayHaveLostRows(t *journal.Tx) bool {
	var res struct {
		Losses   plan.Losses      `json:"losses"`
		Problems []problem.Record `json:"problems"`
	}
	_ = t.Result(&res) // readRepairs has read the file
	for _, p := range res.Problems {
		switch p.Name {
		case new(problem.LastReplica).Name(), new(problem.RowsDeleted).Name(),
			new(problem.NoMajority).Name(), new(problem.SkippedEntry).Name(),
			new(problem.UnappliedData).Name():
			return true
		}
	}
	return len(res.Losses.Tables) > 0
}

// destroyedPeers returns the peers that an edit has destroyed, and that their regions still list.
func destroyedPeers(t *journal.Tx, s *scan.Store) (peers []restart.DestroyedPeer) {
	var res struct {
		Lines []agent.RegionResult `json:"regions"`
	}
	_ = t.ResultWithLists(&res) // readRepairs has read the file
	for _, l := range res.Lines {
		p := restart.DestroyedPeer{Region: l.Region, Store: s.Ident.StoreID}
		r, known := s.Region(l.Region)
		// Replaced marks a peer that PD has to replace. Skip it if the store has a replica of the
		// region again. Without any record of the region, the id of the peer stays 0, for unknown.
		hasReplica := known && r.State.State != raftstate.Tombstone
		if !l.Replaced || hasReplica {
			continue
		}
		if known {
			own, _ := r.State.Region.PeerOn(p.Store)
			p.Peer = own.ID
		}
		peers = append(peers, p)
	}
	return peers
}
