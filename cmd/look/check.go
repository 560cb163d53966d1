package look

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/check"
)

func (a *App) checkCmd() *cobra.Command {
	var quick, checksums bool
	var safePoint, release, pd string
	cmd := console.Command("check", func(cmd *cobra.Command, args []string) error {
		if quick && checksums {
			return console.Usagef("--quick does not read the data, --checksums reads nothing " +
				"else: give one of them")
		}
		o := check.CheckOptions{Quick: quick || release != "", Checksums: checksums}
		switch {
		case release != "" && checksums:
			return console.Usagef("--checksums does not look at formats: leave out --for")
		case release == "" && pd != "":
			return console.Usagef("--pd needs --for RELEASE")
		case release != "":
			var err error
			if o.For, err = check.NewTarget(a.FS, release, a.Keys.Config, pd); err != nil {
				return err
			}
		}
		return a.check(cmd.Context(), args, o, safePoint)
	})
	cmd.Flags().BoolVar(&quick, "quick", false, "read only what TiKV needs for its start")
	cmd.Flags().BoolVar(&checksums, "checksums", false, "only verify the checksums of all files")
	cmd.Flags().StringVar(&safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	cmd.Flags().StringVar(&release, "for", "", "tell whether this `release` of TiKV would start")
	cmd.Flags().Var((*console.Directory)(&pd), "pd", "data `directory` of the stopped PD")
	a.StoreFlags(cmd.Flags())
	a.LookInFlag(cmd.Flags())
	return cmd
}

// checkedStore is the JSON form of one result.
type checkedStore struct {
	*check.CheckResult
	Worst    string         `json:"worst_severity,omitempty"` // absent without a problem
	Findings []problem.JSON `json:"findings"`
}

// checkedTogether is the JSON form of the problems that show when stores are compared.
type checkedTogether struct {
	Findings   []problem.JSON    `json:"findings"`
	More       map[string]uint64 `json:"more_findings"`
	NotChecked []string          `json:"not_checked"`
}

// checked is the result of check for all directories.
type checked struct {
	Stores   []checkedStore   `json:"stores"`
	PD       []checkedPD      `json:"pd,omitempty"`
	Together *checkedTogether `json:"together,omitempty"`
	failures

	given, stores, pds []string // directories
	options            check.CheckOptions
	together           check.Together
}

func (a *App) check(ctx context.Context, all []string, o check.CheckOptions,
	safePoint string) error {
	c := &checked{Stores: []checkedStore{}, failures: failures{Failed: []failedDir{}}, given: all}
	c.stores, c.pds = a.splitPD(all)
	if err := a.OneStore(c.stores); err != nil {
		return err
	}
	o.Open, o.Threads, o.Joined = a.ReadOptions(), a.Threads, len(c.stores) > 1
	a.holesAre = base.ErrProblems
	if safePoint != "" {
		var err error
		if o.SafePoint, err = ParseT("safe-point", safePoint); err != nil {
			return err
		}
	}
	c.options = o
	if err := a.checkAll(ctx, c); err != nil {
		return err
	}
	if c.first != nil && len(all) == 1 && !a.JSON {
		return c.first
	}
	next := c.next(a.lookIn)
	next.text = a.Fit(next.text)
	if len(a.rescue.Holes()) > 0 {
		next = nextStep{} // see failingDisk
	}
	if err := a.OutputDoc(c, c.doc(next)); err != nil {
		return err
	}
	switch mark, verdict := c.verdict(); {
	case c.first != nil && len(all) == 1:
		return c.first
	case c.first != nil:
		return a.Told(&base.Error{Class: console.ClassOf(c.first), Op: "check", Reason: verdict})
	case mark == console.Failed:
		return a.Told(&base.Error{Class: base.ErrProblems, Op: "check", Reason: verdict,
			Advice: next.text})
	}
	return nil
}

// checkAll checks each directory, then all of them together. It fails only if it is interrupted.
func (a *App) checkAll(ctx context.Context, c *checked) error {
	var results []*check.CheckResult
	for _, dir := range c.stores {
		r, err := a.checkStore(ctx, dir, c.options)
		switch {
		case errors.Is(err, base.ErrInterrupted):
			return err
		case err != nil:
			a.fail(&c.failures, dir, err, len(c.given) > 1)
		default:
			c.Stores, results = append(c.Stores, r), append(results, r.CheckResult)
		}
	}
	var members []*check.PDResult
	for _, dir := range c.pds {
		r, err := a.checkPD(dir)
		switch {
		case errors.Is(err, base.ErrInterrupted):
			return err
		case err != nil:
			a.fail(&c.failures, dir, err, len(c.given) > 1)
		default:
			c.PD, members = append(c.PD, r), append(members, r.PDResult)
		}
	}
	if len(c.given) == 1 || len(results) == 0 || c.options.Checksums {
		return nil
	}
	t := &check.Together{More: map[string]uint64{}, NotChecked: []string{}}
	if len(c.stores) > 1 {
		t = check.CheckTogether(results, len(c.stores)-len(results))
	}
	t.WithPD(members, results)
	c.together = *t
	c.Together = &checkedTogether{problem.Describe(t.Problems), t.More, t.NotChecked}
	a.Page.Problems(c.Together.Findings)
	return nil
}

func (a *App) checkStore(ctx context.Context, dir string, o check.CheckOptions) (checkedStore,
	error) {
	o.Meter = new(scan.Meter)
	stop := a.Watch("check", o.Meter)
	r, err := check.Check(ctx, a.FS, dir, o)
	stop()
	if err != nil {
		return checkedStore{}, err
	}
	r.Problems = a.copyFirst(r.Problems)
	c := checkedStore{CheckResult: r, Findings: problem.Describe(r.Problems)}
	if len(r.Problems) > 0 {
		c.Worst = r.Worst().String()
	}
	a.Page.Problems(c.Findings)
	return c, nil
}
