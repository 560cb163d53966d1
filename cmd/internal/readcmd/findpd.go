package readcmd

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file is the one way of the readers to PD, and so to the GC safe point. Call findPD after the
// stores are opened: GC continues in a running cluster, so an earlier answer may be too low.

// readStores are the stores that a command reads.
type readStores struct {
	dirs      []string     // as the command has got them
	clusterID uint64       // 0: unknown
	running   []rpc.Client // those on which TiKV is known to run
}

func storesOf(c *cluster.Cluster, dirs []string) readStores {
	s := readStores{dirs: dirs, clusterID: c.ID}
	for _, m := range c.Members {
		if !m.AsOf.IsZero() {
			s.running = append(s.running, m)
		}
	}
	return s
}

// foundPD is the result of findPD.
type foundPD struct {
	// Evidence is from the running PD, or else from the stopped members; nil if there is none.
	*pd.Evidence
	// isSilent: the cluster runs, and its PD has not answered, although there was a way to it.
	isSilent bool
}

// findPD returns what the PD of some stores knows. It reads the directories pdDirs, except those of
// running members, and asks the running PD. An error is that of a directory, and the result is
// then valid without the directories.
func (a *App) findPD(ctx context.Context, s readStores, pdDirs []string) (foundPD, error) {
	stopped, memberRuns, err := a.readStoppedMembers(pdDirs)
	if stopped != nil && s.clusterID != 0 && stopped.ClusterID != s.clusterID {
		return foundPD{}, term.Usagef(
			"the stores belong to cluster %d, the PD directory to cluster %d",
			s.clusterID, stopped.ClusterID)
	}
	var live *pd.Evidence
	var isExpected bool
	// A directory that is no node of the deployment may be a copy, with a GC of its own.
	if t := a.Nodes.Cluster; t != nil && containsAll(a.Nodes.Stores, s.dirs) {
		var runs bool
		live, runs = t.AskPDNow(ctx)
		memberRuns, isExpected = memberRuns || runs, len(s.running) > 0
		if live == nil && len(pdDirs) == 0 {
			if e := t.ReadStoppedPD(ctx); s.match(e) {
				stopped = e
			}
		}
	} else {
		live, isExpected = a.askPDOfStores(ctx, s.running)
	}
	if live != nil && !s.match(live) {
		a.Warn("the running PD is not used: it belongs to cluster %d, the stores to cluster %d",
			live.ClusterID, s.clusterID)
		live = nil
	}
	if live != nil {
		if stopped != nil && stopped.SafePoint.TS > live.SafePoint.TS {
			live.SafePoint = stopped.SafePoint
		}
		return foundPD{Evidence: live}, err
	}
	if stopped != nil && memberRuns { // the other members may have continued
		stopped.SafePointKnown = false
	}
	return foundPD{Evidence: stopped, isSilent: memberRuns || isExpected}, err
}

func containsAll(all, some []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}

// match tells whether nothing speaks against e being the PD of the stores.
func (s readStores) match(e *pd.Evidence) bool {
	return e.ClusterID != 0 && (s.clusterID == 0 || e.ClusterID == s.clusterID)
}

// isServerRunning tells whether a directory could not be read because its server runs.
func isServerRunning(err error) bool {
	return errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun)
}

// readStoppedMembers is ReadPD without the members that run. someRun tells whether there are any.
func (a *App) readStoppedMembers(dirs []string) (_ *pd.Evidence, someRun bool, _ error) {
	members, err := a.readMembers(dirs, isServerRunning)
	someRun = err == nil && len(members) < len(dirs)
	if err != nil || len(members) == 0 {
		return nil, someRun, err
	}
	p, err := describe.JoinPD(members)
	if err != nil {
		return nil, someRun, err
	}
	a.warnOfPD(p)
	return p.Evidence, someRun, nil
}

// askPDOfStores asks the PD that running stores use. They usually have the same addresses, so the
// first store with any decides.
func (a *App) askPDOfStores(ctx context.Context, running []rpc.Client) (_ *pd.Evidence,
	hasAddress bool) {
	for _, store := range running {
		live, err := ops.AskPDOfStore.Of(ctx, store, rpc.Empty{})
		if err != nil {
			a.Warn("the PD of %s does not answer: %v", store.Dir(), err)
		}
		if live != nil || err != nil {
			return live, true
		}
	}
	return nil, false
}

// findSafePoint returns what PD knows of GC on the stores of c, which are those of dirs. The rows
// stay readable if a directory of PD is not.
func (a *App) findSafePoint(ctx context.Context, c *cluster.Cluster,
	dirs, pdDirs []string) (export.SafePoint, error) {
	found, err := a.findPD(ctx, storesOf(c, dirs), pdDirs)
	if errs.Unreadable(err) {
		a.Warn("a directory of PD is not used: %v", err)
		err = nil
	}
	return export.SafePointOfPD(found.Evidence, found.isSilent, c), err
}
