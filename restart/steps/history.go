package steps

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/restart"
	"github.com/tikv-repair/tikv-repair/scan"
)

// recent names the repairs of a store since TiKV last ran.
type recent struct {
	planFile string // of the last repair with a plan; "": none
	editID   string // of the last mend, tombstone or other edit of this store alone; "": none
}

// readRepairs reads the backups of a store. It adds to kept what they tell about PD.
func readRepairs(s *scan.Store, kept *restart.KeptStore) (recent, error) {
	txs, err := edit.List(s.FS, s.Layout.Dir)
	if err != nil {
		return recent{}, err
	}
	var r recent
	var after plan.Fingerprint
	for _, t := range txs {
		var res struct {
			PlanHash string           `json:"plan_hash"`
			After    plan.Fingerprint `json:"fingerprint_after"`
			Newest   mvcc.TS          `json:"newest_commit_ts"`
			Rewind   struct {
				Newest mvcc.TS `json:"newest_commit_ts"`
			} `json:"rewind"` // of apply
		}
		if t.J.State == "" ||
			repair.SkimResult(s.FS, s.FS.PathJoin(t.Backup(), "result.json"), &res) != nil {
			continue
		}
		// A rewind deletes timestamps that PD has given out. PD must not give them out again.
		if newest := max(res.Newest, res.Rewind.Newest); newest > kept.MaxTS.Value {
			kept.MaxTS = pdstate.TSFound{Value: newest,
				Where: fmt.Sprintf("newest commit before %s, in the result of %s", t.J.Command,
					t.Backup())}
		}
		if t.J.State != edit.Done || res.After == (plan.Fingerprint{}) {
			continue
		}
		if res.PlanHash != "" {
			r.planFile = s.FS.PathJoin(t.Backup(), "plan.json")
		} else {
			var began commit.Record
			if t.Plan(&began) != nil ||
				!strings.HasPrefix(began.Fingerprint, hex.EncodeToString(after[:])) {
				r.planFile, kept.Destroyed = "", nil // TiKV has run before this edit
			}
			r.editID, kept.Destroyed = t.J.PlanID, append(kept.Destroyed, destroyedBy(t, s)...)
		}
		after = res.After
	}
	if r == (recent{}) {
		return r, nil
	}
	now, err := report.Fingerprint(s)
	if now != after {
		r, kept.Destroyed = recent{}, nil
	}
	return r, err
}

// destroyedBy returns the peers that an edit has destroyed, and that their regions still list.
func destroyedBy(t *edit.Tx, s *scan.Store) (peers []restart.DestroyedPeer) {
	var res struct {
		Lines []repair.Line `json:"regions"`
	}
	_ = t.Result(&res) // readRepairs has read the file
	for _, l := range res.Lines {
		p := restart.DestroyedPeer{Region: l.Region, Store: s.Ident.StoreID}
		r, known := s.Region(l.Region)
		if !l.Replaced || known && r.State.State != raftstate.Tombstone {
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
