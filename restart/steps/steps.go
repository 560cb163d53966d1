// Package steps lists how a stopped cluster gets back to service.
package steps

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/restart"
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
func ForPD(fs base.FS, dirs []string, so scan.Options) (*Restart, error) {
	in, _, err := Read(fs, dirs, so)
	if err != nil {
		return nil, err
	}
	return &Restart{Route: in.Route(), Numbers: in.Numbers(), Steps: restart.Steps(in)}, nil
}

// Read returns the input from which restart.Steps works, and the plan of the last repair. The plan
// is nil if there was none, or if TiKV has run since. After edits of single stores alone, it has
// only an id and a cluster.
func Read(fs base.FS, dirs []string, so scan.Options) (restart.Input, *repair.Outline, error) {
	in := restart.Input{Stores: []restart.KeptStore{}}
	cluster, from := uint64(0), ""
	one := func(id uint64, dir, otherwise string) error {
		if from != "" && id != cluster {
			return &base.Error{Class: base.ErrUsage, Op: "compute the steps for PD", Path: dir,
				Reason: fmt.Sprintf("it belongs to cluster %d, %s to cluster %d", id,
					from, cluster),
				Next: "name directories of one cluster" + otherwise}
		}
		cluster, from = id, dir
		return nil
	}
	var pds, plans []string
	var editID string
	var repaired *repair.Outline
	for _, dir := range dirs {
		if pd.Is(fs, dir) || pd.Inside(fs, dir) {
			pds = append(pds, dir)
			continue
		}
		s, r, err := readRemaining(fs, dir, so)
		if err != nil {
			return in, nil, err
		}
		if err := one(s.ClusterID, dir, ""); err != nil {
			return in, nil, err
		}
		in.Stores = append(in.Stores, *s)
		if r.planFile != "" {
			plans = append(plans, r.planFile)
		}
		editID = max(editID, r.editID)
	}
	for _, file := range slices.Backward(plans) {
		var err error
		if repaired, err = repair.ReadOutline(fs, file); err == nil {
			break
		} else if !errors.Is(err, base.ErrPlanMismatch) { // an older version of this tool wrote it
			return in, nil, err
		}
	}
	if len(pds) > 0 {
		p, err := readPD(fs, pds)
		if err != nil {
			return in, nil, err
		}
		if !p.New && p.ClusterID != 0 {
			const lost = "; if the PD of these stores is lost, name no directory of PD"
			if err := one(p.ClusterID, pds[0], lost); err != nil {
				return in, nil, err
			}
		}
		in.PD = p
	}
	if repaired != nil {
		in = plan.Repaired(in, repaired.Plan)
	} else if editID != "" {
		in.Edited = true
		repaired = &repair.Outline{Plan: &plan.Plan{PlanID: editID, ClusterID: cluster}}
	}
	return in, repaired, nil
}

// readPD reads the members of PD. A lost member whose database is unreadable adds only its faults.
func readPD(fs base.FS, dirs []string) (*pdstate.Summary, error) {
	var members []*pd.Knowledge
	var lost []pdstate.Fault
	for _, dir := range dirs {
		k, err := pd.Read(fs, dir)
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

// readRemaining reads one store.
func readRemaining(fs base.FS, dir string, so scan.Options) (*restart.KeptStore, recent, error) {
	so.NoRaft = false
	s, err := scan.Open(fs, dir, so)
	if err != nil {
		return nil, recent{}, err
	}
	defer s.Close()
	m, err := s.Maxima()
	if err != nil {
		return nil, recent{}, err
	}
	out := &restart.KeptStore{Dir: dir, ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		MaxID: pdstate.IDFound{Value: m.ID, Where: m.IDWhere},
		MaxTS: pdstate.TSFound{Value: m.TS, Where: m.TSWhere}, Moved: s.Layout.StaleConfig()}
	r, err := readRepairs(s, out)
	if err != nil {
		return nil, r, err
	}
	return out, r, s.Close()
}
