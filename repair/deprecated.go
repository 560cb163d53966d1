package repair

import (
	"io"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// Foresee returns the plan that recover --quick makes for some stores, if no file is damaged.
//
// Deprecated: use Cluster with a Rehearsal, which also finds the refusals after the plan.
func Foresee(reports Reports, pd []*plan.PDReport, failed []uint64) (*plan.Plan, error) {
	quick := Reports(func(o report.Options, w io.Writer) error {
		o.Consistent, o.Quick = false, true
		return reports(o, w)
	})
	in := plan.Input{PD: pd}
	if err := quick.collect(&in, report.Options{}); err != nil {
		return nil, err
	}
	o := plan.Options{PlanID: "read", FailedStores: failed}
	p, err := planWithAnswers(&in, o, quick.collect)
	if p != nil {
		p.Seal()
	}
	return p, err
}
