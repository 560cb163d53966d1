package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/deploy"
)

// scriptStepEnv is the variable with which docs/fleet/kubernetes/repair.sh asks for one part of a
// command: "stop" ends recover when the servers have stopped, and "pd" lets resume start only PD.
const scriptStepEnv = "TIKV_REPAIR_SCRIPT_STEP"

// runScriptStep runs instead of the command if the variable scriptStepEnv is set.
func (a *app) runScriptStep(ctx context.Context, step string) error {
	t := a.deployed
	if step != "pd" {
		return nil
	}
	if err := a.newDeployedPD(ctx).giveUpLostVolumes(ctx); err != nil {
		return err
	}
	return t.Start(t.remaining(deploy.OfPD...)).Run(ctx)
}
