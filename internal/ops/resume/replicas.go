package resume

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// restoreReplicas does an automatic step of KindRestore. The cluster serves by now, so it skips
// rules that somebody has changed. Those, and the ones that PD refuses, stay steps for people.
func (r *run) restoreReplicas(ctx context.Context, s restart.Step) error {
	if !s.Automatic() {
		return nil
	}
	pd, err := r.pd.State(ctx)
	if err != nil {
		return err
	}
	open := s.OpenIn(pd)
	for i, request := range open.Requests {
		_, err := r.pd.Send(ctx, request)
		if refusal := new(pdclient.Refusal); errors.As(err, &refusal) {
			r.Say("warning: %v. For now, %s", refusal, open.Relaxed[i].Effect)
		} else if err != nil {
			return err
		} else {
			r.saved.forgetRelaxation(open.Relaxed[i])
		}
	}
	return nil
}

// forgetRelaxation takes a reverted change out of its step, so that people need not revert it.
func (m *savedState) forgetRelaxation(reverted restart.Relaxation) {
	for i := range m.Steps {
		s := &m.Steps[i]
		if s.Kind != restart.KindRules || len(s.Relaxed) == 0 {
			continue
		}
		s.Relaxed = slices.DeleteFunc(s.Relaxed,
			func(r restart.Relaxation) bool { return r.Command == reverted.Command })
		if len(s.Relaxed) == 0 {
			s.Later, s.LaterCommand = "", ""
		}
	}
}
