package mend

import (
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// nameLosses says which rows the regions that stay may lack.
func (m *mending) nameLosses() error {
	var found []loss.Finding
	for _, r := range m.harmed {
		for _, d := range m.heal.Damage(r) {
			found = append(found, loss.OfDamage(d))
		}
		all := plan.Span{Start: r.State.Region.StartKey, End: r.State.Region.EndKey}
		if m.heal.Stops[r.ID] != "" || m.Store.LogCut() {
			found = append(found, loss.OfDamage(plan.Damage{Gap: plan.Gap{Span: all},
				Cause: plan.LossRaftLog}))
		} else if m.heal.Ingests[r.ID] != nil {
			found = append(found, loss.OfDamage(plan.Damage{Gap: plan.Gap{Span: all},
				Cause: plan.LossEntries}))
		}
	}
	if m.Result.Losses = new(loss.Catalog).Of(nil); len(found) == 0 {
		return nil
	}
	names := map[int64]plan.TableName{}
	err := report.EachTable(m.Ctx, m.Store, m.Store.RegionFinder(), func(t plan.TableName) error {
		names[t.ID] = t
		return nil
	})
	if err != nil {
		return err
	}
	var regions []raftstate.Region
	for _, r := range m.Store.LiveRegions() {
		regions = append(regions, r.State.Region)
	}
	facts := cluster.OfTables(names, regions)
	data := facts.Data()
	for _, f := range found {
		data.Add(f.Start, f.End)
	}
	m.Result.MayLack, m.Result.Losses = data.String(), facts.Catalog().Of(found)
	return nil
}
