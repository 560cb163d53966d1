package look

import (
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/plan"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/scan"
)

// readT reads the value of --at. It finds the time of the value "consistent" in the stores.
func (a *App) readT(ctx context.Context, text string, dirs []string) (t mvcc.TS, err error) {
	if text != console.Consistent {
		return ParseT("at", text)
	}
	c, err := a.findConsistent(ctx, dirs)
	if err != nil {
		return 0, err
	}
	if t = c.At(); c.TS == 0 {
		a.Say("no replica lags: the consistent time is that of the newest commit")
	} else {
		a.Say("the consistent time is %s; it leaves out %s", c.Time, consistent.Price(c))
	}
	a.Say("transactions: %s", strings.Join(consistent.Verdict(c), "; "))
	if c.Incomplete.Regions > 0 {
		a.FailWith(&base.Error{Class: base.ErrProblems, Op: "read at the consistent time",
			Reason: consistent.Lost(c),
			Next:   "give the directories of all stores that are left"})
	}
	return t, nil
}

func (a *App) findConsistent(ctx context.Context, dirs []string) (*plan.Consistency, error) {
	if err := a.OneStore(dirs); err != nil {
		return nil, err
	}
	var stores []*scan.Store
	for _, dir := range dirs {
		s, err := scan.Open(a.FS, dir, a.readAll())
		if err != nil {
			return nil, err
		}
		defer a.closeStore(s)
		stores = append(stores, s)
	}
	return repair.FindConsistent(ctx, stores)
}
