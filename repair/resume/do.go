package resume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// do carries out the steps that are left.
func (r *run) do(ctx context.Context) error {
	if err := r.sameCluster(ctx); err != nil {
		return err
	}
	if err := r.save(); err != nil {
		return err
	}
	r.Say("the old settings of PD are in %s: keep this file until resume is done", r.State)
	for r.m.Done < len(r.m.Steps) {
		s := r.m.Steps[r.m.Done]
		switch {
		case s.Automatic():
			r.Say("%s", s.What)
		case s.Kind == "":
			r.Say("for you: %s: %s", s.What, strings.Join(s.Commands, "; "))
		}
		var err error
		if s.Kind != restart.KindReplace {
			err = r.send(ctx, s)
		}
		if err != nil && s.Kind == restart.KindRules && r.postpone(err) {
			continue
		}
		if err == nil {
			err = r.settle(ctx, s)
		}
		if err == nil { // PD may have restarted meanwhile
			err = r.sameCluster(ctx)
		}
		if err != nil {
			return partial(err)
		}
		r.m.Done++
		progress.Unwind(r.fs) // a step that is done must be recorded
		if err := r.save(); err != nil {
			return partial(err)
		}
	}
	r.m.Finished = r.Now().UTC().Format(time.RFC3339)
	return r.save()
}

// partial tells that the same command continues.
func partial(err error) error {
	const next = "run the same command again: it continues"
	switch {
	case errors.Is(err, base.ErrPartial):
		return err
	case errors.Is(err, base.ErrInterrupted):
		return &base.Error{Class: base.ErrInterrupted, Op: "interrupted", Next: next}
	}
	return &base.Error{Class: base.ErrPartial, Op: "resume", Err: err, Next: next}
}

// send sends the requests of a step. Once begun, a step is not interrupted: PD must not keep the
// marker that allows it to raise its ids.
func (r *run) send(ctx context.Context, s restart.Step) error {
	if err := ctx.Err(); err != nil {
		return &base.Error{Class: base.ErrInterrupted, Op: "interrupted", Err: err}
	}
	var first error
	for _, q := range s.Requests {
		if first == nil || q.Always {
			_, err := r.pd.Send(context.WithoutCancel(ctx), q)
			first = cmp.Or(first, err)
		}
	}
	return first
}

// startOf returns the index of the step that starts TiKV.
func startOf(steps []restart.Step) int {
	return slices.IndexFunc(steps, func(s restart.Step) bool { return s.Kind == restart.KindStart })
}

// postpone moves a change of placement rules behind the start of TiKV, if PD refuses it because no
// registered store fits.
func (r *run) postpone(err error) bool {
	m := r.m
	start := startOf(m.Steps)
	if start < m.Done || !strings.Contains(err.Error(), "can not match any store") {
		return false
	}
	s := m.Steps[m.Done]
	m.Steps = slices.Insert(slices.Delete(m.Steps, m.Done, m.Done+1), start, s)
	return true
}

// settle waits until the effect of a step is there.
func (r *run) settle(ctx context.Context, s restart.Step) error {
	switch s.Kind {
	case restart.KindLeader:
		return r.elect(ctx)
	case restart.KindBury:
		return r.wait(ctx, waiting{what: "waiting until the lost stores are tombstones",
			unit: "stores", check: func() (int, error) { return r.unburied(ctx, s.Stores) }})
	case restart.KindStart:
		r.Say("PD is ready. Start TiKV now on %s", text.Stores(s.Stores))
		for _, w := range s.Warnings {
			r.Say("careful: %s", w)
		}
		from := ""
		return r.wait(ctx, waiting{what: "waiting for the leaders of all regions", unit: "regions",
			check: func() (int, error) { return r.leaderless(ctx, &from) }})
	case restart.KindReplace:
		if err := r.replace(ctx, s); err != nil {
			return err
		}
		fallthrough
	case restart.KindComplete:
		last := !slices.ContainsFunc(r.m.Steps[r.m.Done+1:], func(s restart.Step) bool {
			return s.Kind == restart.KindReplace
		})
		return r.wait(ctx, waiting{what: "waiting for all replicas", unit: "regions",
			stall: 10 * time.Minute, check: func() (int, error) { return r.incomplete(ctx, last) }})
	}
	return nil
}

// replace removes destroyed peers until PD knows none of them. PD refuses a removal while it works
// on the region, and forgets it when it restarts. The new peer on the same store has another id.
func (r *run) replace(ctx context.Context, s restart.Step) error {
	const again = 30 // polls
	left, polls := s.Peers, 0
	return r.wait(ctx, waiting{what: "waiting until PD has removed the destroyed peers",
		unit: "regions", stall: 10 * time.Minute, check: func() (int, error) {
			if err := r.sameCluster(ctx); err != nil {
				return len(left), err
			}
			var still []restart.DestroyedPeer
			for _, x := range left {
				region, err := r.pd.Region(ctx, x.Region)
				if err != nil {
					return len(left), err
				}
				if !slices.ContainsFunc(region.Peers, func(p api.Peer) bool {
					return p.ID == x.Peer && p.Store == x.Store
				}) {
					continue
				}
				still = append(still, x)
				if polls%again == 0 {
					i := slices.Index(s.Peers, x)
					_, err := r.pd.Send(context.WithoutCancel(ctx), s.Requests[i])
					if no := new(api.Refusal); err != nil && !errors.As(err, &no) {
						return len(left), err
					}
				}
			}
			left, polls = still, polls+1
			return len(left), nil
		}})
}

// elect lets PD elect its leader again.
func (r *run) elect(ctx context.Context) error {
	old, err := r.pd.Lease(ctx)
	if err == nil && old != 0 {
		err = r.pd.Revoke(ctx, old)
	}
	if err != nil {
		return err
	}
	err = r.wait(ctx, waiting{what: "waiting for a new leader of PD", check: func() (int, error) {
		now, err := r.pd.Lease(ctx)
		if now == 0 || now == old {
			return 1, err
		}
		return 0, err
	}})
	if err != nil {
		return err
	}
	return r.leader(ctx)
}

// waiting is a state of PD that takes time.
type waiting struct {
	what, unit string
	// check returns how many are left.
	check func() (int, error)
	// stall: after this time without progress, go on with a warning; 0: wait for ever.
	stall time.Duration
}

const (
	firstPoll, pollEvery = 50 * time.Millisecond, time.Second
	// maxFailures bounds failures in a row, while PD starts or elects a leader.
	maxFailures = 30
)

func (r *run) wait(ctx context.Context, w waiting) error {
	var ph *progress.Phase
	best, since, failures := -1, time.Duration(0), 0
	for every := firstPoll; ; every = min(2*every, pollEvery) {
		left, err := w.check()
		switch {
		case errors.Is(err, base.ErrInterrupted), errors.Is(err, base.ErrUnsupported),
			errors.Is(err, base.ErrPlanMismatch), failures == maxFailures:
			return err
		case err != nil:
			failures++
		case left == 0:
			return nil
		default:
			failures = 0
		}
		if ph == nil {
			ph = progress.Begin(r.fs, w.what)
			defer ph.End()
			if w.unit != "" && err == nil {
				ph.Items(max(left, r.total(w)), w.unit)
			}
		}
		if err == nil && (best < 0 || left < best) {
			if done := r.total(w) - left; w.unit != "" && best < 0 && done > 0 {
				_ = ph.Did(int64(done)) // Sleep tells of an interruption
			} else if best > 0 {
				_ = ph.Did(int64(best - left))
			}
			best, since = left, 0
		}
		if since += every; w.stall > 0 && since > w.stall {
			r.Say("warning: %s have missing or late replicas, and PD makes no progress. Look "+
				"for errors in the logs of PD and TiKV", text.Plural(left, w.unit[:len(w.unit)-1],
				w.unit))
			return nil
		}
		if err := r.Sleep(ctx, every); err != nil {
			return err
		}
	}
}

// total is how many regions a wait is for.
func (r *run) total(w waiting) int {
	if w.unit == "regions" {
		return r.m.Regions
	}
	return 0
}

// unburied returns how many stores PD will make tombstones of in the next seconds. It keeps a store
// that has regions until it has replaced their replicas.
func (r *run) unburied(ctx context.Context, ids []uint64) (int, error) {
	stores, err := r.pd.Stores(ctx)
	n := 0
	for _, s := range stores {
		if slices.Contains(ids, s.ID) && s.State != "Tombstone" && s.Regions == 0 {
			n++
		}
	}
	return n, err
}

// leaderless returns 0 if regions with a leader cover all keys, and else an estimate of the regions
// without one. No number of regions can decide this: TiKV finishes splits and merges by itself.
//
// All keys before *from have a leader already. So a poll reads one page, unless it makes progress.
func (r *run) leaderless(ctx context.Context, from *string) (int, error) {
	stores, err := r.pd.Stores(ctx)
	if err != nil {
		return 0, err
	}
	for x, err := range r.pd.Regions(ctx, *from) {
		if err != nil {
			return 0, err
		}
		if x.Start > *from || x.Leader.Store == 0 {
			break
		}
		if x.End == "" {
			return 0, nil
		}
		*from = x.End
	}
	left := r.m.Regions
	for _, s := range stores {
		left -= s.Leaders
	}
	return max(left, 1), nil
}

// incomplete returns how many regions lack a replica. With pending it also counts replicas that are
// behind: PD lists a destroyed one there.
func (r *run) incomplete(ctx context.Context, pending bool) (int, error) {
	left, err := r.pd.Count(ctx, "regions/check/miss-peer")
	if err != nil {
		return 0, err
	}
	learners, err := r.pd.List(ctx, "regions/check/learner-peer")
	if err != nil {
		return 0, err
	}
	for _, x := range learners {
		if slices.ContainsFunc(x.Peers, func(p api.Peer) bool {
			return p.Role == "Learner" && !slices.Contains(r.m.TiFlash, p.Store)
		}) {
			left++
		}
	}
	// PD counts a region again only when its leader reports a change. The rules may have changed
	// after that.
	if left > 0 {
		if done, err := r.pd.Replicated(ctx); err != nil {
			return left, err
		} else if done {
			left = 0
		}
	}
	if pending {
		n, err := r.pd.Count(ctx, "regions/check/pending-peer")
		return left + n, err
	}
	return left, nil
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return &base.Error{Class: base.ErrInterrupted, Op: "interrupted",
			Err: fmt.Errorf("while waiting for PD: %w", context.Cause(ctx))}
	case <-time.After(d):
		return nil
	}
}
