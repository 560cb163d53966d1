package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// Outline is a plan without the lists that grow with the cluster: the plan for a million regions
// has gigabytes. A store keeps its first action, so that Idle works. Regions has the new
// descriptors of the regions in AfterRepair.RemovePeers.
type Outline struct {
	*plan.Plan
	fs base.FS
	// path is the file that NewRegions reads again; "" if Plan is complete.
	path string
}

// ReadOutline reads the same files as ReadPlan, and refuses a plan that was edited.
func ReadOutline(fs base.FS, path string) (*Outline, error) {
	o := &Outline{fs: fs, path: path}
	b, hash, err := o.skim(func(json.RawMessage) bool { return true })
	if errors.Is(err, base.ErrPlanMismatch) {
		return readEntirePlan(fs, path)
	}
	if err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	err = d.Decode(&o.Plan)
	if err != nil || o.Plan == nil || o.Format != plan.PlanFormat || o.Hash != hash {
		return readEntirePlan(fs, path)
	}
	return o, o.loadRegionsOfRemovedPeers()
}

// readEntirePlan is the fallback for a file that is no valid plan of the current format.
// agent.ReadPlan reads older formats, and else says what is wrong.
func readEntirePlan(fs base.FS, path string) (*Outline, error) {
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
	return func(yield func(raftstate.Region, error) bool) {
		if o.path == "" { // the entire plan is in memory
			for _, r := range o.Regions {
				if r.New.ID != 0 && !yield(r.New, nil) {
					return
				}
			}
			return
		}
		var bad error
		_, _, err := o.skim(func(b json.RawMessage) bool {
			var r struct {
				New raftstate.Region `json:"new_region"`
			}
			if bad = json.Unmarshal(b, &r); bad != nil {
				return false
			}
			if r.New.ID == 0 { // the region has no new descriptor
				return true
			}
			return yield(r.New, nil)
		})
		if bad != nil {
			err = commit.NotOurs(o.path, "plan", bad)
		}
		if err != nil {
			yield(raftstate.Region{}, err)
		}
	}
}

// skim returns the plan without its long lists, and the hash of the entire plan. It calls region
// with each element of Plan.Regions, until that returns false.
func (o *Outline) skim(region func(json.RawMessage) bool) (kept []byte, sum string, err error) {
	st, err := o.fs.Stat(o.path)
	if err != nil {
		return nil, "", base.IO("open", o.path, err)
	}
	defer progress.Begin(o.fs, "reading "+o.path).Reads(st.Size()).End()
	const inBackup = ".cluster_plan" // the field that has the plan in the plan.json of a backup
	hash := sha256.New()
	enough := errors.New("enough") // ends the walk, and is no failure
	err = skimFile(o.fs, o.path, planFile, func(s *skimmer) error {
		// visit gets the JSON path of each value. enter descends into the value, keep copies it to
		// s.kept, and skip does not. All three also write the value to s.hashSink, here the hash.
		s.visit = func(path string, index int) error {
			switch strings.TrimPrefix(path, inBackup) {
			case "": // the plan begins: at the top of the file, or once more at inBackup
				hash.Reset()
				s.kept.Reset()
				s.hashSink = hash
				if err := s.enter(path); err != nil {
					return err
				}
				kept, sum = s.kept.Bytes(), hex.EncodeToString(hash.Sum(nil))
				return enough
			case ".stores", ".stores[]", ".stores[].actions", ".regions", ".transactions",
				".problems", ".questions", ".optional_questions":
				return s.enter(path)
			case ".stores[].actions[]":
				if index > 0 {
					return s.skip()
				}
			case ".regions[]":
				if err := s.skip(); err != nil {
					return err
				}
				if more := region(s.lastValue); !more {
					return enough
				}
				return nil
			case ".transactions[]", ".problems[]", ".questions[]", ".optional_questions[]":
				return s.skip()
			case ".hash": // Plan.Seal has computed the hash while this field was empty
				hash.Write([]byte(`""`))
				s.hashSink = io.Discard
				defer func() { s.hashSink = hash }()
			}
			return s.keep()
		}
		if err := s.visit("", 0); err != enough {
			return err
		}
		return nil
	})
	return kept, sum, err
}
