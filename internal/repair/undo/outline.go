package undo

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"iter"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Outline is a plan without the lists that grow with the cluster: the plan for a million regions
// has gigabytes. Each store has only its first action, which shows that it is not idle. Regions has
// the new descriptors of the regions in AfterRepair.RemovePeers. Problems has one error of each
// name.
type Outline struct {
	*plan.Plan
	fs fsys.FS
	// path is the file that NewRegions reads again; "" if Plan is complete.
	path string
}

// ReadOutline reads the same files as ReadPlan, and refuses a plan that was edited.
func ReadOutline(fs fsys.FS, path string) (*Outline, error) {
	o := &Outline{fs: fs, path: path}
	ignoreRegion := func(json.RawMessage) bool { return true }
	skimmed, err := skimPlan(fs, path, ignoreRegion)
	if errors.Is(err, errs.ErrPlanMismatch) {
		return readEntirePlan(fs, path)
	}
	if err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(skimmed.shortJSON))
	d.DisallowUnknownFields()
	err = d.Decode(&o.Plan)
	if err != nil || o.Plan == nil || o.Format != plan.PlanFormat || o.Hash != skimmed.hash {
		return readEntirePlan(fs, path)
	}
	o.Hash = cmp.Or(o.RowsIn, o.Hash) // results refer to the plan with its rows
	return o, o.loadRegionsOfRemovedPeers()
}

// readEntirePlan is the fallback for a file that is no valid plan of the current format.
// agent.ReadPlan reads older formats, and else says what is wrong.
func readEntirePlan(fs fsys.FS, path string) (*Outline, error) {
	p, err := agent.ReadPlan(fs, path)
	if err != nil {
		return nil, err
	}
	return &Outline{Plan: p}, nil
}

// loadRegionsOfRemovedPeers fills o.Regions with the regions that AfterRepair.RemovePeers names.
func (o *Outline) loadRegionsOfRemovedPeers() error {
	if o.AfterRepair == nil || len(o.AfterRepair.RemovePeers) == 0 {
		return nil
	}
	wanted := map[uint64]bool{}
	for _, x := range o.AfterRepair.RemovePeers {
		wanted[x.Region] = true
	}
	for r, err := range o.NewRegions() {
		if err != nil {
			return err
		}
		if wanted[r.ID] {
			o.Regions = append(o.Regions, plan.RegionPlan{ID: r.ID, New: r})
		}
	}
	return nil
}

// NewRegions returns the descriptors of the regions that the plan changes and keeps, in the order
// of their keys. It reads the file again.
func (o *Outline) NewRegions() iter.Seq2[raftstate.Region, error] {
	if o.path == "" {
		return o.yieldRegionsFromMemory
	}
	return o.yieldRegionsFromFile
}

func (o *Outline) yieldRegionsFromMemory(yield func(raftstate.Region, error) bool) {
	for _, r := range o.Regions {
		if r.New.ID != 0 && !yield(r.New, nil) {
			return
		}
	}
}

func (o *Outline) yieldRegionsFromFile(yield func(raftstate.Region, error) bool) {
	var decodeErr error
	_, err := skimPlan(o.fs, o.path, func(regionJSON json.RawMessage) bool {
		var r struct {
			New raftstate.Region `json:"new_region"`
		}
		if decodeErr = json.Unmarshal(regionJSON, &r); decodeErr != nil {
			return false
		}
		return r.New.ID == 0 || yield(r.New, nil) // 0: the region has no new descriptor
	})
	if decodeErr != nil {
		yield(raftstate.Region{}, commit.NotOurs(o.path, "plan", decodeErr))
	} else if err != nil {
		yield(raftstate.Region{}, err)
	}
}
