package clusterinfo

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A record or a log entry of an unknown type has a right checksum. So either a newer TiKV has
// written it, or bad memory has changed it before it got its checksum. One store cannot tell which.
// This file decides it from all reports: bad memory strikes once, and on one replica.

// findUnsupported returns what a newer TiKV may have written. With that there can be no plan.
func (f *Info) findUnsupported() (out []problem.Problem) {
	for _, find := range []func() *problem.UnsupportedFormat{f.findUnknownEntry,
		f.findUnknownRecords, f.findUnknownStates} {
		if p := find(); p != nil {
			out = append(out, p)
		}
	}
	return out
}

// findUnknownEntry returns the first unapplied log entry that is not understood, unless another
// replica has an understood entry in its place. A repair would delete the entry, or change the
// epoch that it needs.
func (f *Info) findUnknownEntry() *problem.UnsupportedFormat {
	for _, p := range f.input.Peers { // a log with such an entry is never packed
		for _, g := range p.EntriesAbove(p.Applied) {
			if !g.NotUnderstood() {
				continue
			}
			_, others := f.divideReplicas(p.RegionID, p.StoreID)
			if !slices.ContainsFunc(others, func(o *report.PeerReport) bool {
				same, ok := o.GroupAt(g.First)
				return ok && same.Term == g.Term && !same.NotUnderstood() && !same.Undecodable()
			}) {
				why := cmp.Or(g.Blocked, g.Command().WhyNotUnderstood())
				return unsupported(p.StoreID, p.RegionID, others, "log entry %d: %s", g.First, why)
			}
		}
	}
	return nil
}

// findUnknownRecords returns the first records of an unknown type, unless another replica has
// applied as much and has none. A single record in the entire cluster is damage, too, unless a
// newer release is in sight.
func (f *Info) findUnknownRecords() *problem.UnsupportedFormat {
	type recordType struct {
		cf     string
		letter byte
	}
	total := map[recordType]uint64{}
	for _, s := range f.input.Stores {
		for _, r := range s.UnknownRecords {
			total[recordType{r.CF, r.Type}] += r.Count
		}
	}
	for _, s := range f.input.Stores {
		for _, r := range s.UnknownRecords {
			if total[recordType{r.CF, r.Type}] == 1 && !f.hasNewerRelease() {
				continue
			}
			own, others := f.divideReplicas(r.Region, s.StoreID)
			disproves := func(o *report.PeerReport) bool {
				return o.Applied >= own.Applied && f.hasOnlyKnownRecords(o)
			}
			if own == nil || !slices.ContainsFunc(others, disproves) {
				return unsupported(s.StoreID, r.Region, others, "%s of type %q", humanize.Plural(
					r.Count, r.CF+" record", r.CF+" records"), r.Type)
			}
		}
	}
	return nil
}

// hasOnlyKnownRecords tells whether a replica has all its records, and a search of all of them has
// found no unknown type.
func (f *Info) hasOnlyKnownRecords(p *report.PeerReport) bool {
	s := f.stores[p.StoreID]
	hasUnknown := slices.ContainsFunc(s.UnknownRecords,
		func(r replicastate.UnknownRecords) bool { return r.Region == p.RegionID })
	own, _ := p.Region.PeerOn(p.StoreID)
	isWhole := p.Gaps == "" && p.State == raftstate.Normal && !own.IsWitness
	return isWhole && !s.Quick && !hasUnknown
}

// findUnknownStates returns a replica whose record has an unknown state or role, if there are two.
// Replicas need not agree on their states.
func (f *Info) findUnknownStates() *problem.UnsupportedFormat {
	var found []*problem.UnsupportedFormat
	for _, p := range f.input.Peers {
		if what := p.Region.UnknownPart(p.State); what != "" {
			found = append(found, &problem.UnsupportedFormat{Store: p.StoreID, Region: p.RegionID,
				Reason: "the region's record has " + what})
		}
	}
	if len(found) == 0 || len(found) == 1 && !f.hasNewerRelease() {
		return nil
	}
	return found[0]
}

func (f *Info) hasNewerRelease() bool {
	name := new(problem.NewerRelease).Name()
	return slices.ContainsFunc(f.problems(),
		func(p problem.Problem) bool { return p.Name() == name })
}

// divideReplicas returns the replica of a region on one store, which may be nil, and the others.
func (f *Info) divideReplicas(region, store uint64) (own *report.PeerReport,
	others []*report.PeerReport) {
	for _, p := range f.input.PeersOf()(region) {
		if p.StoreID == store {
			own = p
		} else {
			others = append(others, p)
		}
	}
	return own, others
}

func unsupported(store, region uint64, others []*report.PeerReport, format string,
	args ...any) *problem.UnsupportedFormat {
	return &problem.UnsupportedFormat{Store: store, Region: region, Uncompared: len(others) == 0,
		Reason: fmt.Sprintf(format, args...)}
}
