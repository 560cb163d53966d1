package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// In a repair step by step, the operator runs the command collect on each store. It writes one of
// three things:
//   - Without a plan: the first report.
//   - With a plan file that has questions: the answers.
//   - If one of these questions asks for it: a new report. The store has then lost its identity or
//     region records, and the planner has found them in PD or on other stores (a recall).

// CollectOptions of Collect.
type CollectOptions struct {
	collect.Options
	Threads int
	// RaftLost: a raft directory that is missing is lost for good.
	RaftLost bool
	Say      func(format string, args ...any)
	// Healed tells whether Plan heals a store. If it is nil, Collect heals any damaged store.
	Healed func(store uint64) bool
	// Probes: the report is for a repair, so Quick still reads the records of the raft logs.
	Probes bool
	// Strict makes Collect fail at damage. It is set if Plan is a rewind, and heals no store.
	Strict bool
	// Plan is the plan whose questions the store answers; nil for a first report.
	Plan *plan.Plan
	PD   []*report.PDReport // for a store that has lost its identity
}

// ErrDamageMet is the error of a quick reading that has met damage. Its report is of no use: read
// the store again, and all of it.
var ErrDamageMet = errors.New("the store is damaged")

// Collect writes the report of one store, for a plan. It opens and heals the store as a repair
// does, and writes nothing to it. The caller must close the store.
func Collect(ctx context.Context, out io.Writer, so scan.Options, o CollectOptions,
	open func(scan.Options) (*scan.Store, error)) (*scan.Store, error) {
	s, err := openAny(so, o.reading(), open)
	if err != nil {
		return nil, err
	}
	return s.Store, s.collect(ctx, out, o, so.Memory)
}

func (o *CollectOptions) reading() Reading {
	switch {
	case o.Strict:
		return ReadStrict
	case o.Quick:
		return ReadQuick
	default:
		return ReadAll
	}
}

func (s *openedStore) collect(ctx context.Context, out io.Writer, o CollectOptions,
	memory int64) error {
	// Give a damaged store its lost records back: from the plan, or else its identity from PD.
	if o.Plan != nil {
		if err := restoreRecords(o.Plan, s.Store); err != nil {
			return err
		}
	}
	if err := identifyAlone(s.Store, o.PD); err != nil {
		return err
	}
	if s.Ident.StoreID == 0 {
		o.Say("%s has lost its identity: plan looks for it in the other reports", s.Layout.Dir)
		return reportUnidentified(out, s.Store, o.Options)
	}
	for _, q := range o.Questions {
		if report.AskReport.Is(q) && slices.Contains(q.Stores, s.Ident.StoreID) {
			return s.writeNewReport(ctx, out, o, memory, q)
		}
	}
	return s.healAndWrite(ctx, out, o, memory)
}

// writeNewReport writes the report that q asks for. It is like a first report, but has the recalled
// records.
func (s *openedStore) writeNewReport(ctx context.Context, out io.Writer, o CollectOptions,
	memory int64, q report.Request) error {
	request, err := report.AskReport.Argument(q)
	if err != nil {
		return err
	}
	o.ToTS, o.SafePoint, o.Consistent = request.ToTS, request.SafePoint, request.Consistent
	o.Questions, o.PlanID, o.Healed = nil, "", nil // answer nothing, and heal any damage
	// The question or the plan carries the recall. collect has restored only that of the plan.
	o.Recall = cmp.Or(request.Recall, recallOf(o.Plan, s.Ident.StoreID))
	if request.Recall != nil {
		const acceptUnexplained = false // a damaged file must explain the loss of each record
		if err := salvage.RestoreRegions(s.Store, request.Recall.Regions,
			acceptUnexplained); err != nil {
			return err
		}
	}
	return s.healAndWrite(ctx, out, o, memory)
}

// healAndWrite heals the store's view, and writes the report or the answers that o asks for.
func (s *openedStore) healAndWrite(ctx context.Context, out io.Writer, o CollectOptions,
	memory int64) error {
	// Answers must describe the store as their plan sees it. So heal it only if that plan does.
	if o.Healed == nil || o.Healed(s.Ident.StoreID) {
		if err := s.salvage(o.Threads, o.reading(), nil); err != nil {
			return err
		}
	}
	if o.Probes && s.unread {
		p, err := s.probe(cmp.Or(o.SafePoint, mvcc.MaxTS), o.Threads, o.Logs)
		if err != nil || p.Damaged {
			return cmp.Or(err, ErrDamageMet)
		}
	}
	o.AfterPlan = s.answererAfterPlan(ctx, o, memory)
	if err := s.writeReport(ctx, out, o.Options); err != nil {
		return err
	}
	if s.hasMetDamage() {
		return ErrDamageMet
	}
	if s.heal != nil {
		for _, path := range s.heal.Paths() {
			o.Say("%s is damaged: apply writes what is left of it into a new file", path)
		}
	}
	return nil
}

// answererAfterPlan returns a function that answers questions about the data as the plan would
// leave them. At the first question, it applies the store's part of the plan to the view.
func (s *openedStore) answererAfterPlan(ctx context.Context, o CollectOptions,
	memory int64) func(report.Request) (json.RawMessage, error) {
	storeAfterPlan := sync.OnceValues(func() (*rpc.Local, error) {
		return applyPartToView(ctx, s, o, memory)
	})
	return func(q report.Request) (json.RawMessage, error) {
		local, err := storeAfterPlan()
		if err != nil {
			return nil, err
		}
		return answerPosed(rpc.WithSay(ctx, o.Say), local, q)
	}
}

// applyPartToView plans the store's part of o.Plan in its view, and changes no file. The returned
// store answers about the changed data, and answers no question that writes.
func applyPartToView(ctx context.Context, s *openedStore, o CollectOptions,
	memory int64) (*rpc.Local, error) {
	s.problems = collect.StoreProblems(s.Store)
	p, err := o.Plan.WithPart(s.Ident.StoreID)
	if err != nil {
		return nil, err
	}
	change := newStoreChange(s, p, o.Threads, memory)
	if change.storePlan = p.Store(s.Ident.StoreID); change.storePlan == nil {
		return nil, change.mismatchError("the plan has no part for this store",
			hint.Say("make the plan again"))
	}
	change.countsLossAlone = true
	local := rpc.NewLocal(change.dir())
	w := &writer{fs: s.FS, dir: local.Dir(),
		options: &Options{Command: "collect", DryRun: true, Now: o.Now}}
	w.attachReaders(local, change)
	return local, change.planChange(ctx, w.options)
}

// reportUnidentified writes the report of a store without an id.
func reportUnidentified(out io.Writer, s *scan.Store, o collect.Options) (err error) {
	u := &report.Unidentified{Dir: s.Layout.Dir, Host: o.Host, RegionsLost: s.RegionsLost(),
		APIVersion: int32(s.Ident.APIVersion), ToTS: o.ToTS, SafePoint: o.SafePoint,
		Consistent: o.Consistent, Unrecorded: collect.Unrecorded(s)}
	if u.Fingerprint, err = collect.Fingerprint(s); err != nil {
		return err
	}
	if u.Possible, err = s.PossibleIDs(); err != nil {
		return err
	}
	if u.Logs, err = s.Raft.Regions(); err != nil {
		return err
	}
	if err := s.EachRegion(func(r scan.Region) error {
		if r.Live() {
			u.Regions = append(u.Regions, r.State.Region)
		}
		return nil
	}); err != nil {
		return err
	}
	return collect.WriteLine(out, u)
}
