package region

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// The commands of this package.
const (
	ApplyTail Command = "apply-tail"
	CutTail   Command = "cut-tail"
	Tombstone Command = "tombstone"
	SetPeers  Command = "set-peers"
)

// Args are the arguments of the commands of this package.
type Args struct {
	// Regions to change. For apply-tail and cut-tail, empty means all regions with unapplied
	// entries.
	Regions []uint64 `json:"regions,omitempty"`
	// Peers is the new list, for set-peers.
	Peers []raftstate.Peer `json:"peers,omitempty"`
	// KeepHistory keeps applied entries in the log, for cut-tail.
	KeepHistory bool `json:"keep_history,omitempty"`
	// From are the directories of other stores whose raft logs may be used, for apply-tail. To is
	// the last index to apply, and needs exactly one region.
	From []string `json:"from,omitempty"`
	To   uint64   `json:"to_index,omitempty"`
}

// Absolute implements Arguments.
func (a Args) Absolute() Arguments {
	a.From = slices.Clone(a.From)
	for i := range a.From {
		a.From[i] = Absolute(a.From[i])
	}
	return a
}

// Absolute returns path unchanged if it is empty, or if the current directory is not known.
func Absolute(path string) string {
	if abs, err := base.Abs(path); err == nil && !remote.Parse(path).Remote() {
		return abs
	}
	return path
}

// withoutHosts returns the arguments by which two runs are the same command. The sources of
// apply-tail have other names if a run on the store's own host continues one from another host.
func withoutHosts(a Arguments) Arguments {
	args, ok := a.(Args)
	if !ok {
		return a
	}
	args.From = slices.Clone(args.From)
	for i, place := range args.From {
		args.From[i] = remote.Parse(place).Dir
	}
	return args
}

// OpensDamaged implements Arguments.
func (a Args) OpensDamaged() bool { return false }

// regionEdit plans one run of a command of this package.
type regionEdit struct {
	*Edits
	args    Args
	sources []*Logs // of apply-tail
}

// Plan plans the change of every chosen region.
func (a Args) Plan(e *Edits) (bool, error) {
	h := &regionEdit{Edits: e, args: a}
	err := h.planEach()
	return len(h.Result.Lines) > 0, err
}

// planEach plans the change of every chosen region.
func (h *regionEdit) planEach() error {
	h.Problems = append(h.Problems, report.StoreProblems(h.Store)...)
	regions, err := h.chosen()
	if err != nil {
		return err
	}
	if err := h.openSources(regions); err != nil {
		return err
	}
	ph := progress.Begin(h.Store.FS, "planning the edits").Items(len(regions), "regions")
	defer ph.End()
	for _, r := range regions {
		if err := ph.Did(1); err != nil {
			return err
		}
		// The start problems of the old records do not count: each command checks the new ones.
		rp, _, err := replay.PlanRegion(h.Store, r, mvcc.MaxTS)
		if err != nil {
			return err
		}
		line, err := h.region(&rp)
		if err != nil {
			return err
		}
		if line != nil {
			h.Result.Lines = append(h.Result.Lines, *line)
		}
	}
	return nil
}

func (h *regionEdit) refuse(region uint64, reason string) error {
	return &base.Error{Class: base.ErrUsage, Op: string(h.Options.Command),
		Path: h.Store.Layout.Dir, Region: region, Reason: reason,
		Advice: advice.Say("`region %D`", h.Store.Layout.Dir)}
}

// chosen returns the regions to look at, in the order of ids.
func (h *regionEdit) chosen() ([]scan.Region, error) {
	var out []scan.Region
	all := len(h.args.Regions) == 0
	if all && h.Options.Command != ApplyTail && h.Options.Command != CutTail {
		return nil, h.refuse(0, "no region is named")
	}
	want := map[uint64]bool{}
	for _, id := range h.args.Regions {
		want[id] = true
	}
	for _, r := range h.Store.Regions {
		named := want[r.ID]
		delete(want, r.ID)
		switch {
		case all && r.Live(), named && r.Live():
			out = append(out, r)
		case named && h.Options.Command == Tombstone && r.State.State == raftstate.Tombstone:
			// Done before.
		case named:
			return nil, h.refuse(r.ID, "the region is "+r.State.State.String()+
				" or has no range on this store")
		}
	}
	for id := range want {
		return nil, h.refuse(id, "there is no such region on this store")
	}
	return out, nil
}
