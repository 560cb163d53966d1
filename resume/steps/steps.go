// Package steps lists how a stopped cluster gets back to service.
package steps

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Restart is the result of ForPD.
type Restart struct {
	Route   restart.PDRoute    `json:"route"`
	Numbers []restart.PDNumber `json:"numbers"`
	Steps   []restart.Step     `json:"steps"`
}

// ForPD returns the steps until a stopped cluster serves again. It reads the directories of the
// remaining PD members and stores, in any order, and writes nothing. At least one directory is
// needed, and all must belong to one cluster.
func ForPD(r Reader, dirs []string) (*Restart, error) {
	in, _, err := Read(r, dirs)
	if err != nil {
		return nil, err
	}
	return &Restart{Route: in.Route(), Numbers: in.Numbers(), Steps: restart.Steps(in)}, nil
}

// Read returns the input from which restart.Steps works, and the plan of the last repair. The plan
// is nil if there was none, or if TiKV has run since. After edits of single stores alone, it has
// only an id and a cluster.
func Read(r Reader, dirs []string) (restart.Input, *repair.Outline, error) {
	in := restart.Input{Stores: []restart.KeptStore{}}
	all, err := r.ReadAll(dirs)
	if err != nil {
		return in, nil, err
	}
	cluster, from := uint64(0), ""
	one := func(id uint64, dir, otherwise string) error {
		if from != "" && id != cluster {
			return &base.Error{Class: base.ErrUsage, Op: "compute the steps for PD", Path: dir,
				Reason: fmt.Sprintf("it belongs to cluster %d, %s to cluster %d", id,
					from, cluster),
				Advice: advice.Words("name directories of one cluster" + otherwise)}
		}
		cluster, from = id, dir
		return nil
	}
	var pds []string
	var last Dir // has the newest plan: a repair leaves no backup on stores that it does not change
	var editID string
	for i, d := range all {
		if d.Store == nil {
			pds = append(pds, dirs[i])
			continue
		}
		if err := one(d.Store.ClusterID, dirs[i], ""); err != nil {
			return in, nil, err
		}
		d.Store.Destroyed = d.Destroyed
		if in.Stores = append(in.Stores, *d.Store); d.PlanID != "" && d.Started >= last.Started {
			last = d
		}
		editID = max(editID, d.EditID)
	}
	repaired, err := outline(r, last.PlanID, all, dirs)
	if err != nil {
		return in, nil, err
	}
	if len(pds) > 0 {
		p, err := readPD(r, pds)
		if err != nil {
			return in, nil, err
		}
		if !p.New && p.ClusterID != 0 {
			const lost = "; if the PD of these stores is lost, name no directory of PD"
			if err := one(p.ClusterID, pds[0], lost); err != nil {
				return in, nil, err
			}
		}
		for i, d := range all {
			if d.Store == nil {
				continue
			}
			err := scan.RefuseIfTiFlash(dirs[i], d.Store.StoreID, pdstate.TiFlashIDs(p.Stores))
			if err != nil {
				return in, nil, err
			}
		}
		in.PD = p
	}
	in.Backups = backups(last.RepairDirs, all, dirs)
	if repaired != nil {
		in = plan.Repaired(in, repaired.Plan)
	} else if editID != "" {
		in.Edited = true
		repaired = &repair.Outline{Plan: &plan.Plan{PlanID: editID, ClusterID: cluster}}
	}
	return in, repaired, nil
}

// outline reads a plan from the first backup in which it is intact. It returns nil for an empty id.
func outline(r Reader, id string, all []Dir, dirs []string) (o *repair.Outline, err error) {
	if id == "" {
		return nil, nil
	}
	for i, d := range all {
		if d.PlanID != id {
			continue
		}
		if o, err = r.Outline(dirs[i], id); !errors.Is(err, base.ErrPlanMismatch) {
			return o, err
		}
	}
	return nil, &base.Error{Class: base.ErrPlanMismatch, Op: "compute the steps for PD",
		Reason: "no backup has a readable plan of the repair " + id, Err: err,
		Advice: advice.Say("start no TiKV. Take the repair back with `undo %D`, and run it again",
			dirs)}
}

// backups returns the directories of a repair: all that it has recorded, unless the given stores
// have other names now.
func backups(recorded []string, all []Dir, dirs []string) []string {
	for _, d := range all {
		if d.Store != nil && !slices.Contains(recorded, d.Store.Dir) {
			return dirs
		}
	}
	return recorded
}

// readPD reads the members of PD. A lost member whose database is unreadable adds only its faults.
func readPD(r Reader, dirs []string) (*pdstate.Summary, error) {
	var members []*pd.Knowledge
	var lost []pdstate.Fault
	for _, dir := range dirs {
		k, err := r.ReadPD(dir)
		switch faults := pd.FaultsOf(err); {
		case err == nil:
			members = append(members, k)
		case pdstate.Lost(faults):
			lost = append(lost, faults...)
		default:
			return nil, err
		}
	}
	if len(members) == 0 {
		return &pdstate.Summary{Dead: true, Faults: lost}, nil
	}
	_, e, err := pd.Join(members)
	if err != nil {
		return nil, err
	}
	e.Faults = append(e.Faults, lost...)
	return &e.Summary, nil
}
