package datadir

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/scan"
)

// job is the state of a question that needs only the flags of the run, and its directory.
type job struct {
	*Opener
	// Name is Dir as the operator types it: HOST:DIR, if this is a far end.
	Name, Dir string

	local *rpc.Local
}

// Local returns the rpc.Local that answers for a directory of this machine. It does not open the
// directory, which may belong to TiKV or to PD.
//
// It attaches "states": values that the questions need, one for each Go type. The type of a
// function's first parameter selects its state. For example, func(j job, ...) gets the job.
func (a *Opener) Local(dir string) *rpc.Local {
	l := rpc.NewLocal(dir, describe.PDDir{FS: a.FS, Dir: dir})
	j := job{a, a.Locate(dir), dir, l}
	r := &reporter{job: j}
	l.Attach(j)
	l.Attach(r)
	l.Attach(ops.Dir{FS: a.FS, Path: dir, Name: j.Name, Open: j.openKV,
		ReadOptions: func() (fsys.FS, scan.Options) { return a.StoreFS(dir), a.readOptions() }})

	o := a.ScanOptions()
	o.Held = a.heldAt(dir)
	host := agent.Host{FS: a.StoreFS(dir), Scan: o, Threads: a.Threads,
		Running: a.allowRunning(o).Running}
	agent.Attach(l, host)
	l.Defer(r.close)
	resume.Attach(l, a.FS, a.readOptions())
	regionedit.Attach(l, host)
	saverows.Attach(l, a.StoreFS(dir), a.optionsWithoutRaft())
	undo.Attach(l, a.FS, undo.Options{Overrides: o.Overrides, Memory: o.Memory, TempDir: o.TempDir})
	return l
}

// openKV implements ops.Dir.Open.
func (j job) openKV(mayRun bool) (*scan.Store, error) {
	o := j.readOptions().PastDamage()
	o.NoRaft, o.Overrides.NoRaft, o.NoRegions = true, true, true
	if mayRun {
		o = j.allowRunning(o)
	}
	return scan.Open(j.StoreFS(j.Dir), j.Dir, o)
}

// FarEnd is the process that serves a directory to a control host.
type FarEnd interface {
	// Begin makes the directory answer all further questions.
	Begin(context.Context, BeginRequest) (rpc.Empty, error)
	// End closes it. The answer replaces the error of the control host, unless it is nil.
	End(context.Context, *errs.Portable) (*errs.Portable, error)
}

// BeginRequest tells a far end how the control host reaches it, and gives it its flags.
type BeginRequest struct {
	At      transport.Address // the HOST:DIR of the store
	Carried []hint.Arg        // the flags that suggested commands repeat
	Flags   []string
	WorkDir string // in which a deployment starts the server
}

// The first and the last question of a session.
var (
	AskBegin = rpc.New("begin", FarEnd.Begin)
	AskEnd   = rpc.New("end", FarEnd.End)
)
