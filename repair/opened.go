package repair

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// opened is a store that is open for a plan.
type opened struct {
	*scan.Store
	problems []problem.Problem // that opening it has shown; the planner knows the others
	heal     *heal.Healing     // nil: no file is damaged
	unread   bool              // damage in the tables was not looked for
}

// openAny opens a store for a plan, also a damaged one. If strict is true, readers fail at damage
// instead: a rewind does not look for damage before it reads.
func openAny(so scan.Options, strict bool, open func(scan.Options) (*scan.Store, error)) (*opened,
	error) {
	if strict {
		s, err := open(so)
		return &opened{Store: s}, err
	}
	s, err := commit.OpenDamaged(so, open)
	return &opened{Store: s}, err
}

// healSelf takes everything that cannot be read out of the store's view, and keeps all the rest.
// quick: only if the store is known to be damaged.
func (s *opened) healSelf(threads int, quick bool) (err error) {
	if s.unread = quick && len(s.Damage()) == 0; !s.unread && !s.Layout.Tablets {
		s.heal, err = heal.All(s.Store, threads)
	}
	s.problems = report.StoreProblems(s.Store)
	return err
}

// met tells whether reading the store has met damage that healSelf has not looked for.
func (s *opened) met() bool { return s.unread && len(s.Damage()) > 0 }

// report writes the report of the store, or its answers.
func (s *opened) report(ctx context.Context, out io.Writer, o report.Options) error {
	if o.Harm = nil; s.heal != nil {
		o.Harm = s.heal.Harms
	}
	return report.Collect(ctx, s.Store, out, o)
}

// CollectOptions of Collect.
type CollectOptions struct {
	report.Options
	Threads int
	Quick   bool // do not look for damage in all tables
	// RaftLost: a raft directory that is missing is lost for good.
	RaftLost bool
	Say      func(format string, args ...any)
	// Healed: the plan whose questions are answered heals this store.
	Healed func(store uint64) bool
	// Strict: that plan is a rewind, and heals no store.
	Strict bool
	Plan   *plan.Plan       // that plan; nil for a report
	PD     []*plan.PDReport // for a store that has lost its identity
}

// ErrDamageMet is the error of a quick Collect that has met damage. Its report is of no use: call
// Collect again, without Quick.
var ErrDamageMet = errors.New("the store is damaged")

// Collect writes the report of one store, for a plan. It opens and heals the store as Cluster
// does, and writes nothing to it. The caller must close the store.
func Collect(ctx context.Context, out io.Writer, so scan.Options, o CollectOptions,
	open func(scan.Options) (*scan.Store, error)) (*scan.Store, error) {
	so.History = !o.Strict && !o.Quick
	s, err := openAny(so, o.Strict, open)
	if err != nil {
		return nil, err
	}
	if o.Plan != nil {
		err = recall(o.Plan, s.Store)
	}
	if err == nil {
		err = identifyAlone(s.Store, o.PD)
	}
	switch {
	case err != nil:
		return s.Store, err
	case s.Ident.StoreID == 0:
		o.Say("%s has lost its identity: plan looks for it in the other reports", s.Layout.Dir)
		return s.Store, reportUnidentified(out, s.Store, o.Options)
	}
	if err := o.reportAgain(s.Ident.StoreID); err != nil {
		return s.Store, err
	}
	if o.Healed == nil || o.Healed(s.Ident.StoreID) {
		err = s.healSelf(o.Threads, o.Quick)
	}
	after := sync.OnceValues(func() (*planned, error) { return afterPart(ctx, s, o, so.Memory) })
	o.AfterPlan = func() (guard.Store, error) {
		a, err := after()
		if err != nil {
			return nil, err
		}
		return guarded(s.Store, a.erased), nil
	}
	o.Preview = func() (json.RawMessage, error) {
		a, err := after()
		if err != nil {
			return nil, err
		}
		return a.answerPreview(ctx, o)
	}
	o.History = func(request []byte) (json.RawMessage, error) {
		a, err := after()
		if err != nil {
			return nil, err
		}
		return a.answerHistory(ctx, request)
	}
	if err == nil {
		err = s.report(ctx, out, o.Options)
	}
	if err == nil && s.met() {
		err = ErrDamageMet
	}
	if s.heal != nil && err == nil {
		for _, n := range slices.Sorted(maps.Keys(s.heal.Tables)) {
			o.Say("%s is damaged: apply writes what is left of it into a new file",
				s.DB.TablePath(n))
		}
	}
	return s.Store, err
}
