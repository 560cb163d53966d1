package readcmd

import (
	"cmp"
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file has the checks that skip old rows without the flag --quick: that of large stores
// without a quorum, and the silent one at the end of other commands.

// longRead is the time from which stores count as large. It is estimated from their sizes and from
// the threads of their hosts, so the same cluster always gets the same advice.
const longRead = 3 * time.Second

// estimateReading sets IsLarge and ReadTime for a check that is to read all data of a cluster.
func (a *App) estimateReading(ctx context.Context, c *checkRun) {
	if c.IsCluster() && !c.Quick && !c.Checksums {
		c.ReadTime = timeToRead(ctx, c.stores)
		c.IsLarge = c.ReadTime >= cmp.Or(a.LongRead, longRead)
	}
}

// timeToRead estimates how long the slowest host needs to read all data of its stores.
func timeToRead(ctx context.Context, stores []rpc.Client) time.Duration {
	hosts := map[string][]agent.Load{}
	for _, load := range datadir.AskLoad.Try(ctx, stores, rpc.Empty{}) {
		hosts[load.Host()] = append(hosts[load.Host()], load.Answer)
	}
	return repair.ForecastOf(hosts).All
}

// readEnough checks each store alone. Large stores first get a quick check. If that shows a lost
// quorum, it is the result, and the run goes on as a quick one.
func (a *App) readEnough(ctx context.Context, c *checkRun) []storeOutcome {
	allRun := len(c.options.Running) >= len(c.StoreDirs) // check reads no rows of these anyway
	if !c.IsLarge || allRun {
		return c.askStores(ctx, c.options)
	}
	quick := c.options
	quick.Quick = true
	outcomes := c.askStores(ctx, quick)
	var results []*check.CheckResult
	for _, o := range outcomes {
		if o.Err == nil {
			results = append(results, o.Answer.Result)
		}
	}
	if recommend.KnowsEnough(results, len(outcomes)-len(results)) {
		c.Quick, c.StoppedEarly, c.options = true, true, quick
		return outcomes
	}
	if c.ReadTime > a.patience() {
		a.Nodes.Cluster.SayGone()
		a.Say("reading all data takes %s. check --quick skips old rows",
			humanize.RoughDuration(c.ReadTime))
	}
	return c.askStores(ctx, c.options)
}

// JudgeQuickly returns the verdict of a silent check --quick, for the ending of another command. It
// fails only if it is interrupted.
func (a *App) JudgeQuickly(ctx context.Context, dirs []string) (*recommend.Verdict, error) {
	c := a.prepareCheck(dirs, datadir.CheckArgs{Quick: true})
	defer closeLocal(c.stores)
	c.silent = true
	v, err := a.judge(ctx, c)
	if err != nil {
		return nil, err
	}
	return v, nil
}
