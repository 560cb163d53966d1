package repair

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/clusterinfo"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// check is the first half of recover. It lets the driver open, heal and compare the stores once,
// and then plan each choice on them:
//
//	stores, found := Examine(ctx, clients, options)
//	stores.Plan(ctx, options)   // once for each choice, as far as the preview
//	stores.Close()
//
// Cluster takes the same steps for a single choice, and goes on to write.

// Examined are stores that stay open for silent dry runs.
type Examined struct {
	d *driver
	// err is the error of Examine.
	err error
}

// Found is what Examine has learnt about the stores of the cluster.
type Found struct {
	// IDs are those of the given stores, including the ones that had to be found by elimination.
	IDs []uint64
	// Missing are all other stores that may have data, even if the options call them failed.
	Missing []*problem.MissingReport
}

// Examine takes the steps of recover that come before the planner. o must have DryRun and Silent,
// and no rewind. Plan returns the error, if there is one.
func Examine(ctx context.Context, stores []rpc.Client, o ClusterOptions) (*Examined, Found) {
	d := newDriver(stores, o)
	d.staysOpen = true
	ctx = rpc.WithSay(ctx, d.options.Step)
	err := d.repeat(ctx, func() (err error) {
		if err := d.openAndExamine(ctx); err != nil {
			return err
		}
		d.firstReports, err = d.gatherReports(ctx)
		return err
	})
	var found Found
	for _, s := range d.stores {
		if s.StoreID != 0 {
			found.IDs = append(found.IDs, s.StoreID)
		}
	}
	if err == nil {
		_, problems := clusterinfo.New(*d.firstReports,
			plan.Options{TiFlashStores: o.Plan.TiFlashStores})
		for _, p := range problems {
			if m, ok := p.(*problem.MissingReport); ok {
				found.Missing = append(found.Missing, m)
			}
		}
	}
	return &Examined{d, d.adviseOnDamage(err)}, found
}

// Plan is Cluster for the examined stores. o may differ from the options of Examine only in Plan
// and Show. With Quick, it ends at a plan that has nothing to do.
func (e *Examined) Plan(ctx context.Context, o ClusterOptions) (*ClusterResult, error) {
	if e.err != nil {
		return nil, e.err
	}
	d := e.d
	o.Say, o.Step, o.hasMetDamage = d.options.Say, d.options.Step, d.options.hasMetDamage
	o.Quick = o.Quick && !o.hasMetDamage
	d.options, d.overview = o, nil
	return d.run(ctx)
}

// HasMetDamage tells whether a dry run with Quick has met damage, and has begun to read all data.
func (e *Examined) HasMetDamage() bool { return e.d.options.hasMetDamage }

// Forecast says how long the command of the last Plan would read.
func (e *Examined) Forecast() Forecast { return e.d.lastForecast }

// Close closes the stores.
func (e *Examined) Close() { e.d.close() }

// opening is what the driver knows as long as the stores are open. driver.close clears it.
type opening struct {
	// isOpen is set when all stores are open and healed.
	isOpen bool
	// recalls are the region descriptors that restoreLostRecords has offered to stores which have
	// lost their own. The plan keeps them, so that a run that continues it offers the same ones.
	recalls []report.Recall
	// droppedTails describe incomplete ends of files, which TiKV would drop, too. open collects
	// them for the overview.
	droppedTails []string
	// compared is the result of examineBeforePlan for the present rows; nil before that step.
	compared *comparison
	// firstReports are those of Examine, until the next plan has taken them.
	firstReports *report.Input
}

// comparison has the values that examineBeforePlan sets.
type comparison struct {
	// hasFailedStores is the only option of a choice on which they depend.
	hasFailedStores bool
	examination     plan.Examination
	equalReplicas   map[uint64]plan.EqualReplicas
	schema          compare.Schema
}

// restart makes the open stores forget the last choice.
func (d *driver) restart(ctx context.Context) error {
	return rpc.Each(ctx, d.stores, d.options.Threads,
		func(ctx context.Context, _ int, s *clusterStore) (err error) {
			if s.load, err = agent.Restart.Of(ctx, s, d.job(s)); err != nil {
				return err
			}
			return d.checkDamageAtOpen(&s.Opened)
		})
}

// examineOnce is examineBeforePlan, unless an earlier choice has made the same comparison.
func (d *driver) examineOnce(ctx context.Context) error {
	o := &d.options.Plan
	if !d.staysOpen || o.ToTS != 0 && d.mode.comparesAllRows {
		return d.examineBeforePlan(ctx)
	}
	hasFailedStores := len(o.FailedStores) > 0
	if c := d.compared; c != nil && c.hasFailedStores == hasFailedStores {
		o.Examination, d.equalReplicas, d.schema = c.examination, c.equalReplicas, c.schema
		return nil
	}
	if err := d.examineBeforePlan(ctx); err != nil {
		return err
	}
	d.compared = &comparison{hasFailedStores, o.Examination, d.equalReplicas, d.schema}
	return nil
}

// takeReports is gatherReports, unless Examine has got the same reports.
func (d *driver) takeReports(ctx context.Context) (*report.Input, error) {
	first := d.firstReports
	d.firstReports = nil
	if o := d.options.Plan; first != nil && o.ToTS == 0 && !o.Consistent {
		return first, nil
	}
	return d.gatherReports(ctx)
}
