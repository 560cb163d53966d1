package repair

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// gatherReports returns the input of the planner: the reports of PD and of all stores.
func (d *driver) gatherReports(ctx context.Context) (*report.Input, error) {
	reports := d.startReports()
	if err := d.collect(ctx, reports, collect.Options{}); err != nil {
		return nil, err
	}
	if err := d.checkNoDamageMet(ctx, reports); err != nil {
		return nil, err
	}
	if d.mode.isMend {
		if err := d.setMendedStore(reports); err != nil {
			return nil, err
		}
	}
	d.addHostsToPaths(reports)
	return reports, nil
}

// startReports puts together the reports that exist before any store is asked.
func (d *driver) startReports() *report.Input {
	if d.options.reports != nil {
		return d.options.reports // `plan` has read all reports from files
	}
	reports := cmp.Or(d.options.reportFiles, &report.Input{}) // `mend` may have read some
	reports.PD = slices.Clone(d.options.PD)
	return reports
}

// collect adds the report of each store to reports; or its answers, if o has questions. The stores
// work in parallel, but a report.Input accepts only one report at a time. So only the first store
// writes directly, and the other reports wait in compressed buffers.
func (d *driver) collect(ctx context.Context, reports *report.Input, o collect.Options) error {
	o.ToTS, o.SafePoint = d.options.Plan.ToTS, d.options.Plan.SafePoint
	o.Now, o.Tool = d.options.Now, d.options.Version
	o.Consistent, o.Quick = d.options.Plan.Consistent, d.options.Quick
	// A store that is rewound alone decides its locks itself, so the planner does not need them.
	o.NoLocks = len(d.stores) == 1 && o.ToTS != 0 && len(d.options.Plan.FailedStores) == 0
	waiting := make([]bytes.Buffer, len(d.stores))
	err := rpc.Each(ctx, d.stores, d.options.Threads,
		func(ctx context.Context, i int, s *clusterStore) error {
			if i == 0 {
				_, err := agent.Report.To(ctx, s, o, &report.LineWriter{Add: reports.Add})
				return err
			}
			w := s2.NewWriter(&waiting[i], s2.WriterConcurrency(1), s2.WriterBlockSize(reportBlock))
			_, err := agent.Report.To(ctx, s, o, w)
			return cmp.Or(err, w.Close())
		})
	if err != nil {
		return err
	}
	for i := 1; i < len(waiting); i++ { // the first store has written directly
		_, err = io.Copy(&report.LineWriter{Add: reports.Add},
			s2.NewReader(&waiting[i], s2.ReaderMaxBlockSize(reportBlock)))
		if err != nil {
			return err
		}
		waiting[i] = bytes.Buffer{}
	}
	return reports.Close()
}

// reportBlock is the block size of the compressed reports in driver.collect.
const reportBlock = 64 << 10

// addHostsToPaths turns DIR into HOST:DIR for the operator. A remote store reports its local paths.
func (d *driver) addHostsToPaths(reports *report.Input) {
	for _, reported := range reports.Stores {
		if s := d.store(reported.StoreID); s != nil && s.Host() != "" {
			reported.DataDir = s.Dir()
			agent.LocateProblems(rpc.HostOf(s), reported.Problems)
		}
	}
}
