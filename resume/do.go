package resume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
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
	r.begun = true
	if !r.Launcher.holds() { // such a Launcher keeps them
		r.Say("the old settings of PD are in %s: keep this file until resume is done", r.State)
	}
	for r.m.Done < len(r.m.Steps) {
		s := r.m.Steps[r.m.Done]
		switch {
		case s.Automatic():
			r.Say("%s", s.What)
		case s.Kind == "":
			r.Say("for you: %s: %s", s.What, strings.Join(s.Commands, "; "))
		}
		err := r.begin(ctx, s)
		if err != nil && s.Kind == restart.KindRules && r.postpone(err) {
			continue
		}
		if errors.Is(err, base.ErrIO) { // PD may have done it, and only its answer is lost
			r.sent = r.m.Done + 1
		}
		if err == nil {
			r.sent = r.m.Done + 1
			err = r.awaitEffect(ctx, s)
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

// begin sends the requests of a step, as soon as PD is ready for them.
func (r *run) begin(ctx context.Context, s restart.Step) error {
	switch s.Kind {
	case restart.KindReplace: // replace sends them, as often as needed
		return nil
	case restart.KindAnyLabels:
		if ok, err := r.mayAcceptAnyLabels(ctx, s.Stores); !ok || err != nil {
			return err
		}
	}
	err := r.send(ctx, s)
	if temporary(err) != "" {
		err = r.wait(ctx, r.expired(s))
	}
	if no := new(api.Refusal); s.Kind == restart.KindStrictLabels && errors.As(err, &no) {
		r.Say("%v. So TiKV must wait for the tombstones", no)
		return r.wait(ctx, r.tombstoned(s.Stores))
	}
	return err
}

// partial gives the error of a step the advice to run the same command again.
func partial(err error) error {
	const next = "run the same command again: it continues"
	switch {
	case errors.Is(err, base.ErrPartial):
		return err
	case errors.Is(err, base.ErrInterrupted):
		return &base.Error{Class: base.ErrInterrupted, Op: "interrupted",
			Advice: advice.Words(next)}
	}
	return &base.Error{Class: base.ErrPartial, Op: "resume", Err: err, Advice: advice.Words(next)}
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
	if first != nil && strings.Contains(first.Error(), restart.TooFarAhead) {
		return &base.Error{Class: base.ErrPartial, Op: "resume", Err: first,
			Advice: advice.Words(strings.Join(s.Warnings, "; ") + "; then run the same command " +
				"again")}
	}
	return first
}

// startOf returns the index of the step that starts TiKV.
func startOf(steps []restart.Step) int {
	return slices.IndexFunc(steps, func(s restart.Step) bool { return s.Kind == restart.KindStart })
}

// postpone moves a change of placement rules after the start of TiKV, if PD refuses it because no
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

// awaitEffect waits until PD shows the effect of a step whose requests are sent.
func (r *run) awaitEffect(ctx context.Context, s restart.Step) error {
	switch s.Kind {
	case restart.KindLeader:
		return r.elect(ctx)
	case restart.KindCancelScaleIn:
		return r.wait(ctx, r.admitted(s.Stores))
	case restart.KindTombstone:
		if !restart.Has(r.m.Steps, restart.KindStrictLabels) {
			return r.wait(ctx, r.tombstoned(s.Stores))
		}
	case restart.KindStart:
		if err := r.wait(ctx, r.admitted(s.Stores)); err != nil {
			return err
		}
		if err := r.awaitClients(ctx); err != nil {
			return err
		}
		if r.Launcher == nil {
			r.Say("PD is ready. Start TiKV now on %s", r.withAddresses(s.Stores))
		} else if err := r.Launcher.TiKV(ctx); err != nil {
			return err
		}
		for _, w := range s.Warnings {
			r.Say("careful: %s", w)
		}
		return r.wait(ctx, r.leaders())
	case restart.KindStartClients:
		return r.retryAtEnd(ctx, s, r.startClients(ctx, s))
	case restart.KindReplace:
		if err := r.wait(ctx, r.replace(s)); err != nil {
			return err
		}
		fallthrough
	case restart.KindComplete:
		last := !slices.ContainsFunc(r.m.Steps[r.m.Done+1:], func(s restart.Step) bool {
			return s.Kind == restart.KindReplace
		})
		return r.wait(ctx, r.replicas(last))
	}
	return nil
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
	err = r.wait(ctx, waiting{what: "waiting for a new leader of PD",
		check: func(ctx context.Context) (int, error) {
			now, err := r.pd.Lease(ctx)
			if now == 0 || now == old {
				return 1, err
			}
			return 0, err
		},
		explain: func() string { return "only a new leader reads the raised ids. Restart PD" }})
	if err != nil {
		return err
	}
	return r.leader(ctx)
}

// leader waits until PD has a leader. Without a majority of its members, PD does not answer at all.
func (r *run) leader(ctx context.Context) error {
	var silence error // why the last request has got no answer
	return r.wait(ctx, waiting{what: "waiting for a leader of PD",
		check: func(ctx context.Context) (int, error) {
			ready, err := r.pd.Ready(ctx)
			if ready {
				return 0, err
			}
			if r.Launcher.holds() && !final(err) {
				silence, err = err, nil
			}
			return 1, err
		},
		explain: func() string {
			if silence != nil {
				return silence.Error() + ". If that lasts, read the log of PD"
			} else if r.Launcher.holds() {
				return "if that lasts, read the log of PD"
			}
			return advice.Say("PD needs most of its members. Do its other members still have " +
				"their disks? Then start them, too. If they are lost for ever, stop PD, and " +
				"follow the first steps of: `inspect --pd-steps PD-DIR… DIR…`").String()
		}})
}

// withAddresses names stores. If they are few, and PD knows them all, it adds their addresses.
// A clone starts at other ones.
func (r *run) withAddresses(ids []uint64) string {
	const few = 6
	var addresses []string
	for _, id := range ids {
		for _, s := range r.known {
			if s.ID == id {
				addresses = append(addresses, s.Address)
			}
		}
	}
	if len(ids) > few || len(addresses) < len(ids) {
		return text.Stores(ids)
	}
	return text.Stores(ids) + ", last seen at " + strings.Join(addresses, ", ")
}
