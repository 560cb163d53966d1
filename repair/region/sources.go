package region

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// openSources opens, for reading, the other stores from which apply-tail may take entries. Each
// must be another stopped store of the same cluster, without an unfinished repair.
func (h *regionEdit) openSources() error {
	usage := func(dir, reason, next string) error {
		return &base.Error{Class: base.ErrUsage, Op: "take log entries from", Path: dir,
			Reason: reason, Next: next}
	}
	if h.args.To != 0 && len(h.args.Regions) != 1 {
		return usage(h.Store.Layout.Dir, "--to-index needs exactly one region",
			"name one region with --regions, or leave out --to-index")
	}
	for _, dir := range h.args.From {
		if h.Store.FS.PathJoin(dir) == h.Store.FS.PathJoin(h.Store.Layout.Dir) {
			return usage(dir, "this is the store that the command changes",
				"give the directory of another store of the cluster to --from")
		}
		s, err := scan.Open(h.Store.FS, dir, scan.Options{Mode: base.LockShared})
		if err != nil {
			return err
		}
		h.Others = append(h.Others, s)
		switch {
		case s.Ident.ClusterID != h.Store.Ident.ClusterID:
			return usage(dir, fmt.Sprintf("the store belongs to cluster %d, not %d",
				s.Ident.ClusterID,
				h.Store.Ident.ClusterID), "give a store of the same cluster to --from")
		case s.Ident.StoreID == h.Store.Ident.StoreID:
			return usage(dir,
				fmt.Sprintf("it is store %d, too: a copy of the store that the command changes",
					s.Ident.StoreID),
				"give the directory of another store of the cluster to --from")
		case s.Fenced():
			return &base.Error{Class: base.ErrUsage, Op: "take log entries", Path: dir,
				Reason: "a repair of this store is unfinished",
				Advice: advice.Say("`status %D`", dir)}
		}
		h.Problems = append(h.Problems, s.Damage()...)
		h.sources = append(h.sources, replay.StoreSource(s))
	}
	return h.absent()
}

// closeSources closes the other stores. They must stay open until the edit is done, because it may
// copy their files.
func (e *Edits) closeSources() {
	for _, s := range e.Others {
		s.Close() // read only
	}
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
