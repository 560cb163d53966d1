package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CollectArgs say what each store reports.
type CollectArgs struct {
	Now                         time.Time
	ToTS, SafePoint             mvcc.TS
	Consistent, Quick, RaftLost bool
	Answer                      *agent.PlanFile
	PD                          []*report.PDReport
	PDDirs                      []string
	// OnlyIdentifies: no plan will be made from the report.
	OnlyIdentifies bool
}

// options returns the options with which one store writes its report. With --answer, the store
// answers the questions of a plan instead, and must be read as that plan expects.
func (c CollectArgs) options(a *Opener) (ro agent.CollectOptions) {
	ro.Now, ro.Tool, ro.Threads, ro.Say = c.Now, a.Version, a.Threads, a.Say
	ro.Quick, ro.RaftLost, ro.PD = c.Quick, c.RaftLost, c.PD
	ro.ToTS, ro.Consistent, ro.SafePoint = c.ToTS, c.Consistent, c.SafePoint
	ro.Host, _ = os.Hostname() // only for people: collect goes on without it
	if c.Answer == nil {
		ro.Probes = !c.OnlyIdentifies
		return ro
	}
	p := c.Answer.Plan
	ro.Questions, ro.PlanID, ro.ToTS = p.AllQuestions(), p.PlanID, p.ToTS
	// Strict makes damage an error: a rewind that heals no store expects sound files.
	ro.Plan, ro.Strict = p, p.ToTS != 0 && !p.Heals()
	ro.Healed = func(store uint64) bool {
		part := p.Store(store)
		return part != nil && part.Heal
	}
	return ro
}

type CollectedStore struct {
	Dir     string `json:"dir"`
	StoreID uint64 `json:"store_id"`
	Regions int    `json:"regions"`
}

type collectAnswer struct {
	Store   CollectedStore
	Tablets bool
}

var AskCollect = rpc.NewOutput("collect", collectStore)

// collectStore writes the report of one store.
func collectStore(a job, ctx context.Context, c CollectArgs,
	out io.Writer) (r collectAnswer, err error) {
	// Damage does not fail collect (known), because the report passes all of it to the planner.
	a.known = func(problem.Problem) bool { return true }
	o := c.options(a.Opener)
	if a.Name != a.Dir { // this is a far end, and Name is HOST:DIR
		o.Name = a.Name
	}
	openOptions := a.readOptions()
	// A plain report, which has no PlanID, reads the regions from disk one by one (NoRegions). For
	// answers, they are loaded into memory.
	openOptions.NoRegions, openOptions.Overrides.RaftLost = o.PlanID == "", o.RaftLost
	regions := uint64(0)
	o.Regions = &regions // receives the number of regions
	s, err := agent.Collect(ctx, out, openOptions, o,
		func(openOptions scan.Options) (*scan.Store, error) {
			s, err := scan.Open(a.FS, a.Dir, openOptions)
			if err != nil {
				return s, err
			}
			if err := repair.RefuseFutureTOn(s, c.ToTS, c.Now, c.PD); err != nil {
				return nil, errors.Join(err, s.Close())
			}
			if c.PD == nil {
				return s, nil
			}
			// PD is given. Refuse a store of another cluster, and one of TiFlash.
			pd := c.PD[0]
			if !s.IdentLost && s.Ident.ClusterID != pd.ClusterID {
				err := &errs.Error{Class: errs.ErrUsage, Op: "usage",
					Reason: fmt.Sprintf("%s is a store of cluster %d, %s a PD of cluster %d",
						a.Name, s.Ident.ClusterID, c.PDDirs[0], pd.ClusterID)}
				return s, errors.Join(err, s.Close())
			}
			err = scan.RefuseIfTiFlash(a.Name, s.Ident.StoreID, pdstate.TiFlashIDs(pd.Stores))
			if err != nil {
				return nil, errors.Join(err, s.Close())
			}
			return s, nil
		})
	// Collect may return the store beside an error. Its warnings are printed then, too.
	if s == nil {
		return r, err
	}
	defer s.Close()
	a.tellOpened(s)
	r.Store, r.Tablets = CollectedStore{a.Name, s.Ident.StoreID, int(regions)}, s.Layout.Tablets
	// The planner would take the effects of a transient error for damage.
	return r, cmp.Or(err, fsys.TransientError(a.FS))
}
