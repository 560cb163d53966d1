package look

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// This file keeps dump from printing the rows of a wrong replica. It compares the replicas first,
// and marks as suspects those that may have wrong or missing rows. The reader of the cluster then
// prefers other replicas.

// spanFinder returns the spans of the rows that a command prints. A nil spanFinder means all rows.
type spanFinder func(*cluster.Cluster) []cluster.Span

// withCompared opens the stores as a cluster that knows its suspects at t, and calls do.
func (a *App) withCompared(ctx context.Context, dirs []string, t mvcc.TS, findSpans spanFinder,
	do func(*cluster.Cluster) error) error {
	mode := allRowsAt(t)
	mode.Compared = len(dirs) > 1
	lags := a.surveyLags(ctx, dirs, mode)
	defer lags.close()
	return a.withStores(ctx, dirs, mode, func(stores []ask.Store) (err error) {
		if mode.Compared {
			if mode.Suspects, err = a.findSuspects(ctx, stores, t, findSpans); err != nil {
				return err
			}
		}
		c, err := a.openWithLags(ctx, stores, mode.Options, lags)
		if err != nil {
			return err
		}
		return do(c)
	})
}

// findSuspects compares the replicas at t, warns of the differences, and returns the suspects.
func (a *App) findSuspects(ctx context.Context, stores []ask.Store, t mvcc.TS,
	findSpans spanFinder) (map[plan.RegionStore]cluster.Suspect, error) {
	options := a.compareOptionsAt(t)
	spans, err := findSpansToCompare(ctx, stores, findSpans)
	if err != nil {
		return nil, err
	}
	options.Spans = spans
	examination, err := examine.Stores(ctx, stores, options)
	if err != nil {
		return nil, err
	}
	relevant := examination.Before(t) // without the differences that begin after t
	if relevant.Rewind != nil {
		a.reportPartialRewind(relevant.Rewind)
		return nil, nil
	}
	// Rivals are replicas with different raft logs, so their majority means nothing. The reader
	// ranks them by their logs instead.
	differences := slices.DeleteFunc(slices.Clone(relevant.Differences),
		func(d plan.Difference) bool { return d.Rivals })
	a.warnOfOddStores(differences)
	return suspectsOf(differences), nil
}

// compareOptionsAt returns options with which only the versions that are visible at t must be
// equal. A GC safe point has just that effect, so t serves as one.
func (a *App) compareOptionsAt(t mvcc.TS) compare.Options {
	o := compare.Options{
		SafePoint:    min(t, mvcc.MaxTS-1), // MaxTS would mean "unknown"
		Stale:        true,                 // the real GC may have gone beyond t
		NoStrayPairs: true,                 // ignore raw pairs beside transactional data
		Now:          a.Now(),
		Threads:      a.threads(),
	}
	if t != mvcc.MaxTS {
		o.At = t
	}
	return o
}

// findSpansToCompare calls findSpans on the cluster as it is, with no replica compared yet.
func findSpansToCompare(ctx context.Context, stores []ask.Store,
	findSpans spanFinder) ([]cluster.Span, error) {
	if findSpans == nil {
		return nil, nil
	}
	c, err := cluster.Open(ctx, stores, cluster.Options{})
	if err != nil {
		return nil, err
	}
	spans := cluster.Union(findSpans(c))
	// Open has applied log entries in memory. Take them back, so that it can be called again.
	return spans, cluster.Reset(ctx, stores)
}

// reportPartialRewind warns that an earlier rewind seems to have reached only some stores, and
// makes the run fail at its end.
func (a *App) reportPartialRewind(p *problem.PartialRewind) {
	a.Warn("%s: %s", p.Name(), problem.What(p))
	a.FailWith(&base.Error{Class: base.ErrCorrupt, Op: "read the rows",
		Reason: "the stores have different rows after " + p.T.RFC3339(),
		Advice: advice.Say("pass only the directories of %s, or read at %s",
			text.Stores(p.Others), p.T)})
}

// warnOfOddStores warns of each store that contradicts a trusted majority.
func (a *App) warnOfOddStores(differences []plan.Difference) {
	oddRegions := map[uint64]int{} // by store id
	for _, d := range differences {
		if whyDistrustMajority(d) != "" {
			continue
		}
		for _, id := range d.Stores {
			if slices.Contains(d.Odd, id) {
				oddRegions[id]++
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(oddRegions)) {
		a.Warn("store %d has wrong or missing rows in %s: they are read from other stores", id,
			text.Plural(oddRegions[id], "region", "regions"))
	}
}

// suspectsOf returns the replicas that differ from their majority, even if damage or GC explains
// that. If a region has no trusted majority, all its replicas are suspects.
func suspectsOf(differences []plan.Difference) map[plan.RegionStore]cluster.Suspect {
	suspects := map[plan.RegionStore]cluster.Suspect{}
	for _, d := range differences {
		distrust := whyDistrustMajority(d)
		for _, id := range d.Stores {
			fault, differs := d.Faults[id]
			if !differs && distrust == "" {
				continue
			}
			// An outvoted replica does not just lack records: the majority contradicts one that it
			// has. Any other replica is better.
			suspects[d.On(id)] = cluster.Suspect{Outvoted: fault.Wrong && !d.NoMajority,
				Why: cmp.Or(distrust, "it differs from the other replicas")}
		}
	}
	return suspects
}

// whyDistrustMajority returns the reason why no replica of a region can be trusted to have all
// rows. Either there is no majority, or a replica has committed rows that the majority lacks
// (Alone). It returns "" if the majority can be trusted.
func whyDistrustMajority(d plan.Difference) string {
	if d.NoMajority {
		return fmt.Sprintf("the replicas of region %d differ, and no majority shows which one is "+
			"right", d.Region)
	}
	for _, id := range d.Stores {
		if n := d.Faults[id].Alone; n > 0 {
			return fmt.Sprintf("store %d has %s of region %d that the majority does not have", id,
				text.Plural(n, "committed row", "committed rows"), d.Region)
		}
	}
	return ""
}
