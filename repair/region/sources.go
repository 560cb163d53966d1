package region

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// openSources opens, for reading, the other stores from which apply-tail may take entries. Each
// must be another stopped store of the same cluster, without an unfinished repair.
func (h *regionEdit) openSources(regions []scan.Region) error {
	usage := func(dir, reason, next string) error {
		return &base.Error{Class: base.ErrUsage, Op: "take log entries from", Path: dir,
			Reason: reason, Advice: advice.Words(next)}
	}
	if h.args.To != 0 && len(h.args.Regions) != 1 {
		return usage(h.Store.Layout.Dir, "--to-index needs exactly one region",
			"name one region with --regions, or leave out --to-index")
	}
	starts, err := h.logStarts(regions)
	if err != nil {
		return err
	}
	for _, dir := range h.args.From {
		other, err := h.Other(dir)
		if err != nil {
			return err
		}
		if l, ok := other.(*localOther); ok &&
			h.Store.FS.PathJoin(l.path) == h.Store.FS.PathJoin(h.Store.Layout.Dir) {
			return usage(dir, "this is the store that the command changes",
				"give the directory of another store of the cluster to --from")
		}
		s, err := other.Logs(h.Ctx, starts)
		if err != nil {
			return err
		}
		switch {
		case s.ClusterID != h.Store.Ident.ClusterID:
			return usage(dir, fmt.Sprintf("the store belongs to cluster %d, not %d",
				s.ClusterID,
				h.Store.Ident.ClusterID), "give a store of the same cluster to --from")
		case s.StoreID == h.Store.Ident.StoreID:
			return usage(dir,
				fmt.Sprintf("it is store %d, too: a copy of the store that the command changes",
					s.StoreID),
				"give the directory of another store of the cluster to --from")
		case s.Fenced:
			return &base.Error{Class: base.ErrUsage, Op: "take log entries", Path: dir,
				Reason: "a repair of this store is unfinished",
				Advice: advice.Say("`status %D`", dir)}
		}
		h.Problems = append(h.Problems, s.Damage...)
		h.sources = append(h.sources, s)
	}
	return h.absent()
}

// logStarts returns the entries at which replay.BringTo begins to compare the logs.
func (h *regionEdit) logStarts(regions []scan.Region) (starts []LogStart, _ error) {
	if len(h.args.From) == 0 {
		return nil, nil
	}
	for _, r := range regions {
		raft, err := h.Store.RaftStateOf(r.ID)
		if err != nil {
			return nil, err
		}
		d := raftstate.Derive(raft, r.Apply)
		starts = append(starts, LogStart{r.ID, min(d.Applied, d.Last)})
	}
	return starts, nil
}

// absent refuses if no source has a log for a region that the operator named: the command could not
// change that region.
func (h *regionEdit) absent() error {
	for _, id := range h.args.Regions {
		var why string
		for _, src := range h.sources {
			_, absent, err := src.Log(id)
			if err != nil {
				return err
			}
			if absent == "" {
				why = ""
				break
			}
			why = src.Name() + ": " + absent
		}
		if why != "" {
			return &base.Error{Class: base.ErrUsage, Op: "take log entries",
				Path: h.Store.Layout.Dir, Region: id, Reason: why,
				Advice: advice.Say("`region %D`", h.sources[0].Name())}
		}
	}
	return nil
}
