package regionedit

import (
	"io"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// The commands of this package.
const (
	ApplyTail Command = "apply-tail" // applies the committed entries that are still unapplied
	CutTail   Command = "cut-tail"   // deletes the unapplied entries
	Tombstone Command = "tombstone"  // destroys a replica
	SetPeers  Command = "set-peers"  // replaces the peer list of a region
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
		a.From[i] = absolute(a.From[i])
	}
	return a
}

// absolute returns the absolute form of a path. It returns path unchanged if it is empty or on
// another host, or if the current directory is not known.
func absolute(path string) string {
	if abs, err := fsys.Abs(path); err == nil && !transport.Parse(path).Remote() {
		return abs
	}
	return path
}

// withoutHosts strips the hosts from Args.From, for the test of whether a run continues an earlier
// one. The same store is HOST:DIR from another host, and DIR on its own.
func withoutHosts(a Arguments) Arguments {
	args, ok := a.(Args)
	if !ok {
		return a
	}
	args.From = slices.Clone(args.From)
	for i, place := range args.From {
		args.From[i] = transport.Parse(place).Dir
	}
	return args
}

// Register Args as the type of the arguments of these commands.
func init() { Define[Args](ApplyTail, CutTail, Tombstone, SetPeers) }

// regionPlanner plans one run of a command of this package, beside the data of the store:
//
//  1. choose selects the regions.
//  2. For apply-tail with Args.From, the control host sends the raft logs of those stores in
//     batches. After each batch, planNext plans the regions of the batch.
//  3. Args.Plan plans all regions that are left.
type regionPlanner struct {
	*Edits
	args Args
	// pending are the regions that are not planned yet. choose sets them, and planNext takes them
	// from the front.
	pending []scan.Region

	// sources has the last batch of logs that apply-tail has received from the stores of Args.From.
	// take replaces it.
	sources []*source
	// temp is the directory for copies of the sources' SSTs. copying is the copy that appendTo is
	// writing; nil if all are complete.
	temp    string
	copying io.WriteCloser
}

// Plan plans the change of the chosen regions that are left. It returns true if any region changes.
func (a Args) Plan(e *Edits) (bool, error) {
	err := e.planner.planNext(len(e.planner.pending))
	return len(e.Result.Lines) > 0, err
}

// choose finds the regions to change. For each, it returns the log entries that the stores of
// Args.From must send. They begin at the applied index, or at the last index if that is lower, so
// that the logs overlap and can be compared.
func (h *regionPlanner) choose() (wanted []cluster.LogRange, err error) {
	h.Problems = append(h.Problems, collect.StoreProblems(h.Store)...)
	if h.pending, err = h.chosenRegions(); err != nil {
		return nil, err
	}
	if h.args.To != 0 && len(h.args.Regions) != 1 {
		return nil, badSource(h.Store.Layout.Dir, "--to-index needs exactly one region",
			"name one region with --regions, or omit --to-index")
	}
	if len(h.args.From) == 0 {
		return nil, nil
	}
	for _, r := range h.pending {
		raft, err := h.Store.RaftStateOf(r.ID)
		if err != nil {
			return nil, err
		}
		d := raftstate.Derive(raft, r.Apply)
		wanted = append(wanted,
			cluster.LogRange{Region: r.ID, First: min(d.Applied, d.Last), Last: math.MaxUint64})
	}
	return wanted, nil
}

// planNext plans the change of the next n regions.
func (h *regionPlanner) planNext(n int) error {
	regions := h.pending[:n]
	h.pending = h.pending[n:]
	ph := progress.Begin(h.Store.FS, "planning the edits").Items(len(regions), "regions")
	defer ph.End()
	for _, r := range regions {
		if err := ph.Did(1); err != nil {
			return err
		}
		// Read the raft state and the unapplied entries; MaxTS means no rewind. Ignore the problems
		// that keep TiKV from starting with the old records: each command checks its new records.
		rp, _, err := replay.PlanRegion(h.Store, r, mvcc.MaxTS)
		if err != nil {
			return err
		}
		line, err := h.planRegion(&rp)
		if err != nil {
			return err
		}
		if line != nil {
			h.Result.Lines = append(h.Result.Lines, *line)
		}
	}
	return nil
}

// refuse returns a usage error that suggests `tikv-repair region`.
func (h *regionPlanner) refuse(region uint64, reason string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: string(h.command),
		Path: h.Store.Layout.Dir, Region: region, Reason: reason,
		Advice: hint.Say("`region %D`", h.Store.Layout.Dir)}
}

// chosenRegions returns the regions to look at, in the order of ids.
func (h *regionPlanner) chosenRegions() ([]scan.Region, error) {
	var out []scan.Region
	all := len(h.args.Regions) == 0
	if all && h.command != ApplyTail && h.command != CutTail {
		const noRegion = 0
		return nil, h.refuse(noRegion, "no region is named")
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
		case named && h.command == Tombstone && r.State.State == raftstate.Tombstone:
			// Done before.
		case named:
			return nil, h.refuse(r.ID, "the region is "+r.State.State.String()+
				" or has no range on this store")
		}
	}
	for id := range want { // the store lacks these regions; the error names any one
		return nil, h.refuse(id, "there is no such region on this store")
	}
	return out, nil
}
