package look

import (
	"cmp"
	"context"
	"sync"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/evidence"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/history"
)

// limits prints the evidence about a time T to return to.
func (a *App) limits(ctx context.Context, dirs []string) error {
	names, pdDirs, err := a.storesAndPD(dirs, "--limits")
	if err != nil {
		return err
	}
	stores, err := a.Reach(names)
	if err != nil {
		return err
	}
	known, _, err := a.PDReports(pdDirs)
	if err != nil {
		return err
	}
	var pd *plan.PDReport
	if len(known) > 0 {
		pd = known[0]
	}
	var sources []history.Source
	for _, at := range stores {
		if at.Session != nil {
			sources = append(sources, farHistory{at})
			continue
		}
		s, err := a.openForLimits(at.Dir)
		if err != nil {
			return err
		}
		defer a.closeStore(s)
		sources = append(sources, history.Local{Store: s})
	}
	l, err := history.Find(ctx, sources, pd, history.Options{Memory: int64(a.Memory),
		Each: func(ctx context.Context, ask func(context.Context, int) error) error {
			return farAtOnce(stores, func(i int) error { return ask(ctx, i) })
		}})
	if err != nil {
		return err
	}
	return a.OutputDoc(l, evidence.All(l))
}

func (a *App) openForLimits(dir string) (*scan.Store, error) {
	return a.OpenStore(dir, a.ReadOptions().PastDamage())
}

// farAtOnce calls do for all remote directories at once, and for the local ones in turn. It returns
// the first error.
func farAtOnce(dirs []console.Store, do func(i int) error) error {
	errs := make([]error, len(dirs))
	var far sync.WaitGroup
	for i, d := range dirs {
		if d.Session != nil {
			far.Go(func() { errs[i] = do(i) })
		}
	}
	for i, d := range dirs {
		if d.Session == nil {
			errs[i] = do(i)
		}
	}
	far.Wait()
	return cmp.Or(errs...)
}

const (
	surveyCall remote.Call[history.SurveyRequest, *history.Survey] = "limits/survey"
	lookUpCall remote.Call[history.Questions, *history.Answers]    = "limits/look-up"
)

// farHistory is the history.Source of a remote store. The far end opens it for the survey, and
// closes it with the session.
type farHistory struct{ console.Store }

func (f farHistory) Survey(ctx context.Context, r history.SurveyRequest) (*history.Survey, error) {
	s, err := surveyCall.Do(ctx, f.Session, r)
	if err == nil {
		s.Dir = f.Name
	}
	return s, err
}

func (f farHistory) LookUp(ctx context.Context, q history.Questions) (*history.Answers, error) {
	return lookUpCall.Do(ctx, f.Session, q)
}

func init() {
	Serve(func(a *App, s *remote.Server, dir string) {
		var local history.Local
		surveyCall.Handle(s,
			func(ctx context.Context, r history.SurveyRequest) (*history.Survey, error) {
				store, err := a.openForLimits(dir)
				if err != nil {
					return nil, err
				}
				s.Defer(func() error { a.closeStore(store); return nil })
				local.Store = store
				return local.Survey(ctx, r)
			})
		lookUpCall.Handle(s,
			func(ctx context.Context, q history.Questions) (*history.Answers, error) {
				return local.LookUp(ctx, q)
			})
	})
}
