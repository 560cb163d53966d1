package main

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/deploy"
)

// scriptStepEnv is an environment variable. docs/fleet/kubernetes/repair.sh sets it to run only one
// step of a command:
//   - "stop": recover only stops the servers.
//   - "pd": resume only starts PD.
const scriptStepEnv = "TIKV_REPAIR_SCRIPT_STEP"

// runScriptStep runs instead of the command. step is the value of scriptStepEnv.
func (a *app) runScriptStep(ctx context.Context, step string) error {
	switch step {
	case "pd":
		return a.startOnlyPD(ctx)
	default: // "stop": the caller, runDeployed, has already stopped the servers
		return nil
	}
}

// startOnlyPD starts PD and its microservices. The pods of lost servers would start together with
// the others, and bring old data back. So it first offers to delete their volumes.
func (a *app) startOnlyPD(ctx context.Context) error {
	t := a.deployed
	if err := a.newDeployedPD(ctx).giveUpLostVolumes(ctx); err != nil {
		return err
	}
	return t.Start(t.remaining(deploy.OfPD...)).Run(ctx)
}
