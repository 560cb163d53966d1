package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// In raft, two log entries with the same index and term are equal. This file finds unapplied
// entries that break this rule, and chooses the one that counts.

// dispute is a log entry that no replica has applied, and that differs between replicas although it
// has the same term.
type dispute struct {
	index uint64
	// right has the entry that counts, and wrong are the replicas with another one.
	right    *report.PeerReport
	wrong    []*report.PeerReport
	chosenBy disputeRule
}

// disputeRule says why an entry counts as the right one.
type disputeRule int

const (
	chosenByLongestLog disputeRule = iota // there is no majority, and no --winner
	chosenByMajority                      // a majority has the entry
	chosenByOperator                      // --winner names a replica whose entry no majority has
)

// findDispute returns the first dispute of a region; nil if there is none. If a replica has applied
// an entry, the examination compares the rows instead. winner is a store; 0: none.
func findDispute(peers []*report.PeerReport, winner uint64) *dispute {
	applied := uint64(0)
	for _, p := range peers {
		applied = max(applied, p.Applied)
	}
	for _, p := range peers {
		// p.Sums has a checksum for each of the last entries of the log. Begin with the oldest.
		for n := p.Sums.Len(); n > 0; n-- {
			if at := p.Last + 1 - n; at > applied {
				if d := disputeAt(at, p, peers, winner); d != nil {
					return d
				}
			}
		}
	}
	return nil
}

// disputeAt compares an entry of p with those of the same term in the other logs.
func disputeAt(index uint64, p *report.PeerReport, peers []*report.PeerReport,
	winner uint64) *dispute {
	sum := func(o *report.PeerReport) string { return o.Sums.At(index, o.Last) }
	term, _ := p.TermAt(index)
	// holds tells whether o has a readable entry of this term, with a checksum. o does not count if
	// its descriptor contradicts that of p (areRivals): the two may have had different leaders in
	// one term.
	holds := func(o *report.PeerReport) bool {
		g, _ := o.GroupAt(index)
		return sum(o) != "" && g.Term == term && !g.Undecodable() && !areRivals(p, o)
	}
	if !slices.ContainsFunc(peers, func(o *report.PeerReport) bool {
		return sum(o) != sum(p) && holds(o) && holds(p)
	}) {
		return nil
	}
	holders := RegionReplicas{Peers: slices.DeleteFunc(slices.Clone(peers),
		func(o *report.PeerReport) bool { return !holds(o) })}
	// The longest log is right, unless a majority agrees on an entry. --winner overrules both.
	d := &dispute{index: index, right: slices.MaxFunc(holders.Peers, compareEnd),
		chosenBy: chosenByLongestLog}
	for _, o := range holders.Peers {
		if replicastate.Quorum(o.Region, func(q raftstate.Peer) bool {
			h := holders.PeerOn(q.StoreID)
			return h != nil && sum(h) == sum(o)
		}) {
			d.right, d.chosenBy = o, chosenByMajority
		}
	}
	if w := holders.PeerOn(winner); w != nil {
		if d.chosenBy != chosenByMajority || sum(w) != sum(d.right) {
			d.chosenBy = chosenByOperator
		}
		d.right = w
	}
	d.wrong = slices.DeleteFunc(holders.Peers,
		func(o *report.PeerReport) bool { return sum(o) == sum(d.right) })
	return d
}

// markDisputeLosers gives up the replicas with the wrong entry. If no majority backs that choice,
// the keys of the region count as possibly lost.
func (c *recordCheck) markDisputeLosers(d *dispute) {
	for _, p := range d.wrong {
		marked := c.markUnusable(p, "its log entry %d differs from that of store %d", d.index,
			d.right.StoreID)
		marked.Commit, marked.Log = min(p.Commit, d.index-1), withoutEntry(p.Log, d.index)
	}
	if d.chosenBy == chosenByLongestLog {
		c.notes.problems = append(c.notes.problems, d.problem(c.reports))
	}
	if d.chosenBy != chosenByMajority {
		c.notes.undecidedKeys = append(c.notes.undecidedKeys,
			undecidedKeys(spanOf(d.right.Region), d.chosenBy == chosenByOperator))
	}
}

func (d *dispute) problem(in report.Input) problem.Problem {
	p := &problem.NoMajority{Entry: d.index, Kept: d.right.StoreID,
		Region: d.right.RegionID, Stores: []uint64{d.right.StoreID}}
	for _, o := range d.wrong {
		p.Stores = append(p.Stores, o.StoreID)
	}
	slices.Sort(p.Stores)
	for _, s := range in.Stores {
		p.Dirs = append(p.Dirs, s.DataDir)
	}
	return p
}
