package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file gets the planner's input from one store, in two ways. The driver calls Report on a
// store that it keeps open. In a repair step by step, the command collect calls Collect, which
// opens the store itself.
//
// The first Collect writes a report. If the planner needs more facts, it puts questions into the
// plan file. The operator then runs collect again with that plan, and Collect writes the answers.

// Report writes the report of the store, or its answers to the planner.
var Report = ask.NewOutput("store/report", (*agent).writeReport)

func (a *agent) writeReport(ctx context.Context, o report.Options, out io.Writer) (ask.None,
	error) {
	return ask.None{}, a.explainStop(a.explainUnreadable(a.opened.writeReport(ctx, out, o)))
}

// writeReport calls report.Collect, and tells it which damage the healing has found.
func (s *openedStore) writeReport(ctx context.Context, out io.Writer,
	o report.Options) (err error) {
	o.Harm = nil
	if s.heal != nil {
		o.Harm = s.heal.Harms
		if o.LostRecords, err = s.heal.LostRecords(); err != nil {
			return err
		}
	}
	return report.Collect(ctx, s.Store, out, o)
}

// CollectOptions of Collect.
type CollectOptions struct {
	report.Options
	Threads int
	// RaftLost: a raft directory that is missing is lost for good.
	RaftLost bool
	Say      func(format string, args ...any)
	// Healed tells whether Plan heals a store. If it is nil, Collect heals any damaged store.
	Healed func(store uint64) bool
	// Strict makes Collect fail at damage. It is set if Plan is a rewind, and heals no store.
	Strict bool
	// Plan is the plan whose questions the store answers; nil for a first report.
	Plan *plan.Plan
	PD   []*plan.PDReport // for a store that has lost its identity
}

// ErrDamageMet is the error of a quick reading that has met damage. Its report is of no use: read
// the store again, and all of it.
var ErrDamageMet = errors.New("the store is damaged")

// Collect writes the report of one store, for a plan. It opens and heals the store as a repair
// does, and writes nothing to it. The caller must close the store.
func Collect(ctx context.Context, out io.Writer, so scan.Options, o CollectOptions,
	open func(scan.Options) (*scan.Store, error)) (*scan.Store, error) {
	how := ReadAll
	if o.Strict {
		how = ReadStrict
	} else if o.Quick {
		how = ReadQuick
	}
	s, err := openAny(so, how, open)
	if err != nil {
		return nil, err
	}
	// Give a damaged store its lost records back: from the plan, or else its identity from PD.
	if o.Plan != nil {
		if err := restoreRecords(o.Plan, s.Store); err != nil {
			return s.Store, err
		}
	}
	if err := identifyAlone(s.Store, o.PD); err != nil {
		return s.Store, err
	}
	if s.Ident.StoreID == 0 {
		o.Say("%s has lost its identity: plan looks for it in the other reports", s.Layout.Dir)
		return s.Store, reportUnidentified(out, s.Store, o.Options)
	}
	if err := o.reportAgain(s.Store); err != nil {
		return s.Store, err
	}
	// Answers must describe the store as their plan sees it. So heal it only if that plan does.
	if o.Healed == nil || o.Healed(s.Ident.StoreID) {
		if err := s.salvage(o.Threads, how, nil); err != nil {
			return s.Store, err
		}
	}
	// Some questions are about the data as the plan would leave them. When the first such question
	// comes, apply the store's part of the plan to the view. No file of the store changes.
	storeAfterPlan := sync.OnceValues(func() (*ask.Local, error) {
		return applyPartToView(ctx, s, o, so.Memory)
	})
	o.AfterPlan = func(q plan.Question) (json.RawMessage, error) {
		at, err := storeAfterPlan()
		if err != nil {
			return nil, err
		}
		return answerPosed(ask.WithSay(ctx, o.Say), at, q)
	}
	if err := s.writeReport(ctx, out, o.Options); err != nil {
		return s.Store, err
	}
	if s.hasMetDamage() {
		return s.Store, ErrDamageMet
	}
	if s.heal != nil {
		for _, n := range slices.Sorted(maps.Keys(s.heal.SSTs)) {
			o.Say("%s is damaged: apply writes what is left of it into a new file",
				s.DB.TablePath(n))
		}
	}
	return s.Store, nil
}

// reportAgain changes o so that Collect writes a new report instead of answers, if the plan asks
// this store for one. Otherwise it does nothing.
//
// The plan asks for that if the store has lost its identity or region records, and PD or other
// stores know them (a recall). The first report was made without these records. If the question
// carries the recall, reportAgain adds its region records to the view.
func (o *CollectOptions) reportAgain(s *scan.Store) error {
	store := s.Ident.StoreID
	for _, q := range o.Questions {
		if plan.AskReport.Is(q) && slices.Contains(q.Stores, store) {
			again, err := plan.AskReport.Argument(q)
			if err != nil {
				return err
			}
			o.ToTS, o.SafePoint, o.Consistent = again.ToTS, again.SafePoint, again.Consistent
			o.Recall = cmp.Or(again.Recall, recallOf(o.Plan, store))
			o.Questions, o.PlanID, o.Healed = nil, "", nil
			if again.Recall == nil {
				return nil
			}
			const forMend = false
			return heal.RestoreRegions(s, again.Recall.Regions, forMend)
		}
	}
	return nil
}

// reportUnidentified writes the report of a store without an id.
func reportUnidentified(out io.Writer, s *scan.Store, o report.Options) (err error) {
	u := &plan.Unidentified{Dir: s.Layout.Dir, Host: o.Host, RegionsLost: s.RegionsLost(),
		APIVersion: int32(s.Ident.APIVersion), ToTS: o.ToTS, SafePoint: o.SafePoint,
		Consistent: o.Consistent, Unrecorded: report.Unrecorded(s)}
	if u.Fingerprint, err = report.Fingerprint(s); err != nil {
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
	line, err := plan.MarshalLine(u)
	if err != nil {
		return err
	}
	_, err = out.Write(line)
	return base.IO("write", "the report", err)
}

// applyPartToView plans the store's part of o.Plan in its view, and changes no file. The returned
// store answers about the changed data, and answers no question that writes.
func applyPartToView(ctx context.Context, s *openedStore, o CollectOptions,
	memory int64) (*ask.Local, error) {
	s.problems = report.StoreProblems(s.Store)
	p := newStoreChange(s, o.Plan, o.Threads, memory)
	if p.storePlan = o.Plan.Store(s.Ident.StoreID); p.storePlan == nil {
		return nil, p.mismatchError("the plan has no part for this store",
			advice.Say("make the plan again"))
	}
	at := ask.NewLocal(p.dir())
	w := &writer{fs: s.FS, dir: at.Dir(),
		options: &Options{Command: "collect", DryRun: true, Now: o.Now}}
	w.attachReaders(at, p)
	return at, p.planChange(ctx, w.options)
}
