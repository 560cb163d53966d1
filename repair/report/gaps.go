package report

import (
	"bytes"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// mended finds the regions that an earlier mend has kept although records of them were lost. If a
// later plan has kept such a copy, the other replicas are made from it, and lack the same records.
func (c *collector) mended(repairs []*edit.Tx) error {
	c.gaps, c.gapKeys = map[uint64]string{}, map[uint64][]plan.Gap{}
	for _, tx := range repairs {
		var err error
		switch lost := tx.J.State == edit.Unreadable; {
		case lost && strings.HasPrefix(tx.J.PlanID, "mend-"),
			tx.J.State == edit.Done && tx.J.Command == "mend":
			err = c.keptByMend(tx)
		case tx.J.State == edit.Done && len(c.gaps) > 0:
			err = c.keptByPlan(tx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unreadable finds the regions that may have rows in a part of a table that cannot be read.
func (c *collector) unreadable() {
	for _, g := range c.s.DB.Gaps() {
		if !slices.Contains(dataFamilies, g.CF) {
			continue
		}
		gap := plan.Gap{Span: rows.SpanOf(g.First, g.Last)}
		if g.CF != scan.CFDefault { // nobody has looked which records have lost their values
			gap.CF = g.CF
		}
		for _, id := range c.finder.Touching(ikey.Key{User: g.First}, ikey.Key{User: g.Last}) {
			if c.gaps[id] == "" || len(c.gapKeys[id]) > 0 {
				c.gapKeys[id] = append(c.gapKeys[id], gap)
			}
			c.gaps[id] = "some of its rows cannot be read: " + base.Reason(g.Err)
		}
	}
}

// Harm is what damaged files have taken from a region.
type Harm struct {
	Lacks string     // why its data may lack records; "": they are whole
	Keys  []plan.Gap // the rows that may lack records; nil with Lacks: any row
	Stops string     // why TiKV would not start it
}

// harm adds what damaged files have taken from a region.
func (c *collector) harm(p *plan.PeerReport, r scan.Region) {
	h := c.o.Harm(r)
	if h.Lacks != "" {
		if c.gaps[r.ID] == "" {
			c.gapKeys[r.ID] = h.Keys
		}
		c.gaps[r.ID] = h.Lacks
	}
	if h.Stops != "" && p.Stops() == "" {
		p.StartRules = append(p.StartRules, plan.StartRule{
			Consequence: raftstate.StopsStart.String(), Message: h.Stops})
	}
}

// Gap names a replica that mend has kept although records of it were lost.
type Gap struct {
	RegionID uint64        `json:"region_id"`
	PeerID   uint64        `json:"peer_id"`
	Start    raftstate.Key `json:"start_key"`
	End      raftstate.Key `json:"end_key"`
}

// GapOf returns the gap of a region on a store.
func GapOf(r scan.Region, store uint64) Gap {
	d := r.State.Region
	own, _ := d.PeerOn(store)
	return Gap{RegionID: r.ID, PeerID: own.ID, Start: d.StartKey, End: d.EndKey}
}

// in tells whether a region of the same store may have the gap. A split leaves it in both halves. A
// replica with another id was made from a snapshot.
func (g Gap) in(r scan.Region, store uint64) bool {
	d := r.State.Region
	own, _ := d.PeerOn(store)
	if r.ID == g.RegionID {
		return own.ID == g.PeerID
	}
	return plan.Overlaps(d.StartKey, d.EndKey, g.Start, g.End)
}

// keptByMend adds the gaps that a mend has left.
func (c *collector) keptByMend(tx *edit.Tx) error {
	var m struct {
		Kept bool  `json:"kept_with_gaps"`
		Gaps []Gap `json:"gaps"`
		// After is the state of the store after mend. Released versions did not keep it.
		After plan.Fingerprint `json:"fingerprint_after"`
		// Lines are the regions that it changed.
		Lines []struct {
			Replaced bool `json:"replaced"`
		} `json:"regions"`
	}
	switch err := tx.Result(&m); {
	case errors.Is(err, base.ErrCorrupt):
		m.Kept = true // perhaps
	case err != nil && tx.J.State == edit.Unreadable && base.Unreadable(err):
		return nil // it did not end
	case err != nil:
		return err
	}
	undoable := m.After == (plan.Fingerprint{}) || m.After == c.head.Fingerprint
	for _, l := range m.Lines {
		c.head.MendDeleted = c.head.MendDeleted || l.Replaced && undoable
	}
	if !m.Kept {
		return nil
	}
	store := c.s.Ident.StoreID
	slices.SortFunc(m.Gaps, func(a, b Gap) int { return bytes.Compare(a.Start, b.Start) })
	return c.s.EachRegion(func(r scan.Region) error {
		// A replica that is alone has nobody to differ from.
		if !r.Live() || len(r.State.Region.Peers) < 2 {
			return nil
		}
		// Released versions did not say which regions they had kept.
		hit := len(m.Gaps) == 0
		i := sort.Search(len(m.Gaps), func(i int) bool {
			return plan.StartBeforeEnd(r.State.Region.StartKey, m.Gaps[i].End)
		})
		for ; i < len(m.Gaps) && !hit &&
			plan.StartBeforeEnd(m.Gaps[i].Start, r.State.Region.EndKey); i++ {
			hit = m.Gaps[i].in(r, store)
		}
		if hit {
			c.gaps[r.ID] = "mend has kept it with gaps (" + tx.J.PlanID + ")"
		}
		return nil
	})
}

// keptByPlan drops the gaps of the regions that a plan has changed on this store.
func (c *collector) keptByPlan(tx *edit.Tx) error {
	var p struct {
		Cluster struct {
			Stores []struct {
				StoreID uint64 `json:"store_id"`
				Actions []struct {
					Kind     plan.ActionKind `json:"kind"`
					RegionID uint64          `json:"region_id"`
				} `json:"actions"`
			} `json:"stores"`
		} `json:"cluster_plan"`
	}
	if err := tx.Plan(&p); err != nil && !base.Unreadable(err) {
		return err
	}
	for _, s := range p.Cluster.Stores {
		if s.StoreID != c.s.Ident.StoreID {
			continue
		}
		for _, a := range s.Actions {
			delete(c.gaps, a.RegionID)
		}
	}
	return nil
}
