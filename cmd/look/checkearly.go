package look

import (
	"context"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/scan"
)

var askLoad = ask.New("check/load", func(j Job, _ context.Context, _ ask.None) (agent.Load, error) {
	return agent.Load{All: scan.ListedBytes(j.FS, j.Dir), Threads: j.Threads}, nil
})

// adviseEarly saves the operator the wait for a long check. It first runs a quick check. If that
// shows that the cluster needs recover, it prints the command at once. It fails only if it is
// interrupted.
func (a *App) adviseEarly(ctx context.Context, full *checkRun) error {
	o := full.options
	// There is no early advice for one store alone (not Joined), or for a reduced check. And if
	// parts of the cluster are outside of the deployment, check never suggests recover.
	if !o.Joined || o.Quick || o.Checksums || full.deployment.Live.adviseOutside() != nil {
		return nil
	}
	// Estimate how long the full check takes. A short one needs no early advice.
	hosts := map[string][]agent.Load{}
	for _, load := range askLoad.Try(ctx, a.AtAll(a.TryReach(full.storeDirs)), ask.None{}) {
		hosts[load.Host()] = append(hosts[load.Host()], load.Answer)
	}
	if repair.ForecastOf(hosts).All <= a.patience() {
		return nil
	}
	quick := *full
	quick.options.Quick, quick.early = true, true
	// The quick check fills a copy, so that the full check starts afresh.
	if err := a.inspectAll(ctx, &quick); err != nil {
		return err
	}
	// If PD needs a repair first, recover is not the next command.
	if quick.hasUncheckedData() || !quick.needsRecover() || quick.advisePDRepair() != nil {
		return nil
	}
	var d console.Doc
	Steps(d.Section("The cluster needs recover, which reads everything itself. To save the time "+
		"of this check, end it with Ctrl-C:"), quick.adviseRecover())
	d.Gap()
	a.SayDoc(&d)
	return nil
}
