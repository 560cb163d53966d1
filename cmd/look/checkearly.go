package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/internal/verdict"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the silent, quick checks: before a long one, and at the end of other commands.

var askLoad = ask.New("check/load", func(j Job, _ context.Context, _ ask.None) (agent.Load, error) {
	return agent.Load{All: scan.ListedBytes(j.FS, j.Dir), Threads: j.Threads}, nil
})

// adviseEarly saves the operator the wait for a long check. It first runs a quick check, on its own
// copy of the run. If that shows that the cluster needs recover, it prints the command at once. It
// fails only if it is interrupted.
func (a *App) adviseEarly(ctx context.Context, c checkRun) error {
	if !c.IsCluster() || c.Quick || c.Checksums {
		return nil
	}
	// Estimate how long the full check takes. A short one needs no early advice.
	hosts := map[string][]agent.Load{}
	for _, load := range askLoad.Try(ctx, c.stores, ask.None{}) {
		hosts[load.Host()] = append(hosts[load.Host()], load.Answer)
	}
	if repair.ForecastOf(hosts).All <= a.patience() {
		return nil
	}
	c.Quick, c.options.Quick, c.silent = true, true, true
	c.LongRead = 5 * a.patience()
	v, err := a.judge(ctx, &c)
	if err != nil || v.Next.Kind != verdict.Recover {
		return err
	}
	var d console.Doc
	Steps(d.Section("The cluster needs recover, which does not need this check. To save its time, "+
		"end it with Ctrl-C:"), v.Next.Text)
	d.Gap()
	a.SayDoc(&d)
	return nil
}

// JudgeQuickly returns the verdict of a silent check --quick, for the ending of another command. It
// is nil if the check is interrupted.
func (a *App) JudgeQuickly(ctx context.Context, dirs []string) *verdict.Verdict {
	c := a.prepareCheck(dirs, checkArgs{Quick: true})
	defer closeLocal(c.stores)
	c.silent = true
	v, err := a.judge(ctx, c)
	if err != nil {
		return nil
	}
	return v
}
