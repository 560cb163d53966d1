// Package edits runs the commands for one store on directories of this machine, for tests.
package edits

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// Apply is repair.Apply.
func Apply(ctx context.Context, fs fsys.FS, dir string, o repair.ClusterOptions) (*agent.Result,
	error) {
	return repair.Apply(ctx, repairs.Local(fs, []string{dir}, scan.Options{})[0], o)
}

// Regions is regionedit.Edit. It opens the sources of apply-tail in fs, too.
func Regions(ctx context.Context, fs fsys.FS, dir string, so scan.Options,
	o regionedit.Options) (*agent.Result, error) {
	at := func(dir string) rpc.Client {
		l := rpc.NewLocal(dir)
		regionedit.Attach(l, agent.Host{FS: fs, Scan: so})
		return l
	}
	args, _ := o.Args.(regionedit.Args)
	for _, from := range args.From {
		o.Sources = append(o.Sources, at(from))
	}
	return regionedit.Edit(ctx, at(dir), o)
}

// forgery is a key of forgeries, because the arguments of an edit must survive JSON.
type forgery uint64

var (
	forgeries   sync.Map // of func(*regionedit.Edits) error
	lastForgery atomic.Uint64
)

func init() { regionedit.Define[forgery]("forge") }

func (f forgery) Absolute() regionedit.Arguments { return f }
func (forgery) String() string                   { return "forgery" } // a part of the repair's id

func (f forgery) Plan(e *regionedit.Edits) (bool, error) {
	do, _ := forgeries.Load(f)
	return true, do.(func(*regionedit.Edits) error)(e)
}

// Forge changes a store as another tool, or TiKV, would.
func Forge(ctx context.Context, fs fsys.FS, dir string, now time.Time,
	do func(*regionedit.Edits) error) error {
	f := forgery(lastForgery.Add(1))
	forgeries.Store(f, do)
	defer forgeries.Delete(f)
	_, err := Regions(ctx, fs, dir, scan.Options{},
		regionedit.Options{Command: "forge", Args: f, Now: now, Threads: 2})
	return err
}
