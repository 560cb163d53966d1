package steps

import (
	"context"
	"crypto/rand"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// To compute the steps that restart a cluster, the control host needs two things from the stores.
// readFacts returns the ids, the highest timestamp and the last repairs of a store. readPlan
// returns the plan in the undo files of a repair. Both calls run on the host of the directory.

// local answers both calls for one directory. It holds no lock between calls.
type local struct {
	fs   fsys.FS
	dir  string
	scan scan.Options
}

// Attach lets a directory of TiKV or PD answer the questions of this package.
func Attach(l *rpc.Local, fs fsys.FS, o scan.Options) {
	l.Attach(local{fs, l.Dir(), o})
	l.Attach(describe.PDDir{FS: fs, Dir: l.Dir()})
}

var (
	readFacts = rpc.New("steps/read", local.collectFacts)
	// The control host writes this output to a file, up to limitPlan.
	readPlan = rpc.NewStream("steps/plan", local.writePlan)
)

// facts is what the steps need of one data directory. collectFacts sets the first two fields, and
// readRepairs the others.
type facts struct {
	Store *restart.KeptStore // nil: the directory is PD's
	// HasDatabases: the store has a part of TiDB's schema.
	HasDatabases bool
	// Destroyed are the peers that edits have destroyed, and that their regions still list.
	// Dirs.Read copies them into Store.
	Destroyed []restart.DestroyedPeer
	// PlanID names the last repair with a plan, and EditID the last mend, tombstone or other edit
	// of this store alone. Both are empty if TiKV has run since.
	PlanID, EditID string
	// MayLose: since TiKV last ran, the store was rewound, or an edit may have lost rows.
	MayLose bool
	// RepairDirs are all directories of the repair PlanID, and Started is the time at which it
	// began.
	RepairDirs []string
	Started    string
}

// collectFacts reads the ids, the highest timestamp and the repairs of a store. It returns empty
// facts for a directory of PD. It refuses a store of partitioned-raft-kv, unless tablets is set.
func (l local) collectFacts(_ context.Context, tablets bool) (facts, error) {
	if pd.Is(l.fs, l.dir) || pd.Inside(l.fs, l.dir) {
		return facts{}, nil
	}
	if !tablets {
		l.scan.Tablets = nil // without this hook, Open refuses partitioned-raft-kv
	}
	s, err := scan.Open(l.fs, l.dir, l.scan)
	if err != nil {
		return facts{}, err
	}
	defer s.Close()
	// m has the highest id and the highest timestamp in the store, and where each was found.
	m, err := s.Maxima()
	if err != nil {
		return facts{}, err
	}
	d := facts{Store: &restart.KeptStore{ClusterID: s.Ident.ClusterID,
		StoreID: s.Ident.StoreID, MaxID: pdstate.IDFound{Value: m.ID, Where: m.IDWhere},
		MaxTS: pdstate.TSFound{Value: m.TS, Where: m.TSWhere}, Moved: s.Layout.StaleConfig()}}
	if err := d.readRepairs(s); err != nil {
		return facts{}, err
	}
	if d.HasDatabases, err = hasDatabases(s); err != nil {
		return facts{}, err
	}
	return d, s.Close()
}

// writePlan copies the plan from the undo files of a repair to out.
func (l local) writePlan(_ context.Context, planID string, out io.Writer) (rpc.Empty, error) {
	path := planFile(l.fs, l.dir, planID)
	f, err := l.fs.Open(path)
	if err != nil {
		return rpc.Empty{}, errs.IO("read", path, err)
	}
	defer f.Close()
	_, err = io.Copy(out, f)
	return rpc.Empty{}, errs.IO("read", path, err)
}

func planFile(fs fsys.FS, dir, planID string) string {
	return fs.PathJoin(journal.FilesDir(fs, dir, planID), "plan.json")
}

// limitPlan keeps a host from filling the disk with a plan that never ends. Tests replace it.
var limitPlan = agent.LimitPlanFile

// Outline reads the plan in the undo files of a repair on Stores[i]. It works while TiKV runs. It
// copies the plan of another host into Temp.
func (d Dirs) Outline(ctx context.Context, i int, planID string) (*plan.Plan, error) {
	s := d.Stores[i]
	if s.Host() == "" {
		return agent.ReadOutline(d.FS, planFile(d.FS, s.Dir(), planID))
	}
	if err := d.FS.MkdirAll(d.Temp, 0o700); err != nil {
		return nil, errs.IO("create directory", d.Temp, err)
	}
	path := d.FS.PathJoin(d.Temp, "plan-"+rand.Text()+".json")
	f, err := d.FS.Create(path, fsys.DiskWriteCategory)
	if err != nil {
		return nil, errs.IO("create", path, err)
	}
	_, err = readPlan.To(ctx, s, planID, limitPlan(f))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errs.IO("write", path, err)
	}
	return agent.ReadOutline(d.FS, path)
}
