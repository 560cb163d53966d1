package readcmd

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file has the silent, quick checks: before a long one, and at the end of other commands.

// estimateReading sets ReadTime and LongRead for a check that reads all data of a cluster.
func (a *App) estimateReading(ctx context.Context, c *checkRun) {
	if !c.IsCluster() || c.Quick || c.Checksums {
		return
	}
	hosts := map[string][]agent.Load{}
	for _, load := range datadir.AskLoad.Try(ctx, c.stores, rpc.Empty{}) {
		hosts[load.Host()] = append(hosts[load.Host()], load.Answer)
	}
	c.ReadTime, c.LongRead = repair.ForecastOf(hosts).All, 5*a.patience()
}

// adviseEarly saves the operator the wait for a long check. It first runs a quick check, on its own
// copy of the run. If that shows that the cluster needs recover, it prints the command at once. It
// fails only if it is interrupted.
func (a *App) adviseEarly(ctx context.Context, c checkRun) error {
	if c.ReadTime <= a.patience() {
		return nil
	}
	a.Nodes.Cluster.SayGone() // the result may take hours
	c.IsEarly, c.Quick, c.options.Quick, c.silent = true, true, true, true
	v, err := a.judge(ctx, &c)
	if err != nil || v.Next.Kind != recommend.Recover {
		return err
	}
	if !slices.ContainsFunc(c.Stores, func(s *check.CheckResult) bool { return !s.Running }) {
		return nil // check reads no rows of running stores, so its own advice comes as soon
	}
	var d term.Doc
	render.AddAction(d.Section("The cluster needs recover, which does its own checks. To save time, press "+
		"Ctrl-C, and continue with these steps:"), v.Next)
	d.Gap()
	a.SayDoc(&d)
	return nil
}

// JudgeQuickly returns the verdict of a silent check --quick, for the ending of another command. It
// is nil if the check is interrupted.
func (a *App) JudgeQuickly(ctx context.Context, dirs []string) *recommend.Verdict {
	c := a.prepareCheck(dirs, datadir.CheckArgs{Quick: true})
	defer closeLocal(c.stores)
	c.silent = true
	v, err := a.judge(ctx, c)
	if err != nil {
		return nil
	}
	return v
}
