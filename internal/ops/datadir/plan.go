package datadir

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

var AskResults = rpc.New("results", readResults)

func readResults(j job, _ context.Context, s agent.PlanFile) ([]*agent.Result, error) {
	return undo.ReadResults(j.FS, j.Dir, s.Plan)
}

// ReleaseArgs are the arguments of AskRelease, which removes the fence of one store.
type ReleaseArgs struct {
	Plan    agent.PlanFile
	Results []*agent.Result
	Yes     bool
	// Ask prompts the operator. It is not sent to another host, where Yes is the answer.
	Ask func() (bool, error) `json:"-"`
}

var AskRelease = rpc.New("release", releaseStore).Checked(rpc.NotNil)

func releaseStore(j job, _ context.Context, o ReleaseArgs) (*undo.Released, error) {
	if o.Ask == nil {
		o.Ask = func() (bool, error) { return o.Yes, nil }
	}
	r, err := undo.Release(j.FS, j.Dir, undo.ReleaseOptions{Plan: o.Plan.Plan,
		Results: o.Results, Overrides: j.ScanOptions().Overrides, Memory: j.Memory,
		Confirm: o.Ask})
	if r != nil {
		r.Dir = j.Name
	}
	return r, err
}

type ProofArgs struct {
	Plan agent.PlanFile
	Path string // of the plan, on the control host
	Hash bool
}

var AskProof = rpc.New("verify/plan", verifyPart).Checked(rpc.NotNil)

// verifyPart returns the proof for one argument. If j.Dir is a directory, it verifies that store.
// Otherwise j.Dir is a proof file, which must belong to the same plan.
func verifyPart(j job, ctx context.Context, o ProofArgs) (*verify.Proof, error) {
	p := o.Plan.Plan
	// Damage that the plan has accepted does not fail the run.
	j.known = func(d problem.Problem) bool { return slices.Contains(p.Forced, d.Name()) }
	arg := j.Dir
	st, err := j.FS.Stat(arg)
	if err != nil {
		return nil, errs.IO("open", arg, err)
	}
	if !st.IsDir() {
		proof, err := verify.ReadProof(j.FS, arg)
		if err != nil {
			return proof, err
		}
		if proof.PlanHash != p.Hash {
			return proof, &errs.Error{Class: errs.ErrPlanMismatch, Op: "read proof", Path: arg,
				Reason: "it belongs to another plan, " + proof.PlanID,
				Advice: hint.Say("`verify --plan %s DIR -o %s`", o.Path, arg)}
		}
		return proof, nil
	}
	s, err := j.openStore(arg, j.ScanOptions())
	if err != nil {
		return nil, err
	}
	defer s.Close()
	m := new(scan.Meter)
	defer progress.Watch(s.FS, "verify", m).End()
	return verify.Prove(ctx, s, verify.ProofOptions{Plan: p, Hash: o.Hash,
		Threads: j.Threads, Meter: m})
}
