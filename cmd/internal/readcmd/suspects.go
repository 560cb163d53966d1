package readcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file keeps the readers from printing the rows of a wrong replica. It compares the replicas
// first, and marks as suspects those that may have wrong or missing rows. The reader of the cluster
// then prefers other replicas.

// spanFinder returns the spans of the rows that a command prints. A nil spanFinder means all rows.
type spanFinder func(*cluster.Cluster) []cluster.Span

// spanFinderOfKeys returns the spanFinder of a range of user keys. A nil key is no bound.
func spanFinderOfKeys(lower, upper []byte) spanFinder {
	if lower == nil && upper == nil {
		return nil
	}
	return func(c *cluster.Cluster) []cluster.Span { return []cluster.Span{c.Span(lower, upper)} }
}

// findSuspects compares the replicas that r needs, warns of the differences, and adds the
// suspects to o. If no replica can be preferred, it adds a doubt to known. It returns the
// differences of the regions whose records contradict each other.
func (a *App) findSuspects(ctx context.Context, stores []rpc.Client, r rowRequest,
	o *cluster.Options, known *export.Known) (ofRecords []plan.Difference, _ error) {
	options := a.compareOptionsFor(r)
	spans, err := findSpansToRead(ctx, stores, r)
	if err != nil {
		return nil, err
	}
	options.Spans = spans
	examination, err := compare.ExamineStores(ctx, stores, options)
	if err != nil {
		return nil, err
	}
	relevant := examination.Before(r.at) // without the differences that begin later
	if p := relevant.Rewind; p != nil {
		known.Doubts = append(known.Doubts, export.Doubt{Reason: export.PartialRewind, TS: p.T,
			What: p.Name() + ": " + problem.What(p),
			Next: hint.Say("pass only the directories of %s, or read at %s",
				humanize.Stores(p.Others), p.T)})
		return nil, nil
	}
	// Rivals are replicas with different raft logs, so their majority means nothing. The reader
	// ranks them by their logs instead.
	differences := slices.DeleteFunc(slices.Clone(relevant.Differences),
		func(d plan.Difference) bool { return d.Rivals })
	a.warnOfOddStores(differences)
	o.Suspects = suspectsOf(differences)
	for _, d := range differences {
		o.Unconfirmed = append(o.Unconfirmed, d.Unconfirmed...)
		if d.Record != "" && !d.NoMajority {
			ofRecords = append(ofRecords, d)
		}
	}
	return ofRecords, nil
}

// compareOptionsFor returns options with which only the versions that r reads must be equal: those
// that are visible at its earliest time, and the later ones of a period. A GC safe point has just
// that effect, so that time serves as one.
func (a *App) compareOptionsFor(r rowRequest) compare.Options {
	if r.isNewest {
		r.at = mvcc.MaxTS
	}
	o := compare.Options{
		SafePoint: min(cmp.Or(r.since, r.at), mvcc.MaxTS-1), // MaxTS would mean "unknown"
		// Without a period, only the newest version of a row counts.
		Stale:        r.since == 0,
		NoStrayPairs: true, // ignore raw pairs beside transactional data
		Now:          a.Now(),
		Threads:      a.Threads,
	}
	if r.at != mvcc.MaxTS {
		o.At = r.at
	}
	return o
}

// findSpansToRead looks at the cluster as it is, with no replica compared yet. It returns nil
// for all keys.
func findSpansToRead(ctx context.Context, stores []rpc.Client,
	r rowRequest) ([]cluster.Span, error) {
	if r.findSpans == nil && r.since == 0 {
		return nil, nil
	}
	var o cluster.Options
	if r.since == 0 { // then only the schema is read
		o.Unread = []cluster.Span{scan.SpanOf([]byte("t"), []byte("u"))}
	}
	c, err := cluster.Open(ctx, stores, o)
	if err != nil {
		return nil, err
	}
	var spans []cluster.Span
	if r.findSpans != nil {
		spans = r.findSpans(c)
	}
	if r.since != 0 && c.Raw.Versioned() {
		if spans, err = narrowToDisputed(ctx, c, r.since, spans); err != nil {
			return nil, err
		}
	}
	// Open has applied log entries in memory. Take them back, so that it can be called again.
	return keyrange.NonEmptyUnion(spans), cluster.Reset(ctx, stores)
}

// narrowToDisputed returns the parts of some spans in which the replicas must be compared for a
// read of the changes after since; nil spans are all keys. Such a read skips old SSTs, and so does
// this search. The result always has the schemas, because their old versions name the tables.
func narrowToDisputed(ctx context.Context, c *cluster.Cluster, since mvcc.TS,
	spans []cluster.Span) ([]cluster.Span, error) {
	if spans == nil {
		spans = []cluster.Span{c.Span(nil, nil)}
	}
	list, err := newer.Than(ctx, c, since)
	if err != nil {
		return spans, errs.IgnoreUnreadable(err)
	}
	disputed, err := list.FindDisputed(ctx, spans)
	if err != nil {
		return spans, errs.IgnoreUnreadable(err)
	}
	schemas, err := export.SchemaSpans(ctx, list.Snapshot)
	return append(disputed, schemas...), err
}

// warnOfOddStores warns of each store that contradicts a trusted majority.
func (a *App) warnOfOddStores(differences []plan.Difference) {
	oddRegions := map[uint64]int{} // by store id
	for _, d := range differences {
		if whyDistrustMajority(d) != "" || len(d.Unconfirmed) > 0 {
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
			humanize.Plural(oddRegions[id], "region", "regions"))
	}
}

// suspectsOf returns the replicas that differ from their majority, even if damage or GC explains
// that. If a region has no trusted majority, all its replicas are suspects.
func suspectsOf(differences []plan.Difference) map[report.RegionStore]cluster.Suspect {
	suspects := map[report.RegionStore]cluster.Suspect{}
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
				humanize.Plural(n, "committed row", "committed rows"), d.Region)
		}
	}
	return ""
}
