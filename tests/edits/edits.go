// Package edits runs the commands for one store on directories of this machine, for tests.
package edits

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Apply is repair.Apply.
func Apply(ctx context.Context, fs base.FS, dir string, o repair.ClusterOptions) (*agent.Result,
	error) {
	return repair.Apply(ctx, repair.Local(fs, []string{dir}, scan.Options{})[0], o)
}

// Regions is region.Edit. It opens the sources of apply-tail in fs, too.
func Regions(ctx context.Context, fs base.FS, dir string, so scan.Options,
	o region.Options) (*agent.Result, error) {
	at := func(dir string) ask.Client {
		l := ask.NewLocal(dir)
		region.Attach(l, agent.Host{FS: fs, Scan: so})
		return l
	}
	args, _ := o.Args.(region.Args)
	for _, from := range args.From {
		o.Sources = append(o.Sources, at(from))
	}
	return region.Edit(ctx, at(dir), o)
}

// forgery is a key of forgeries, because the arguments of an edit must survive JSON.
type forgery uint64

var (
	forgeries   sync.Map // of func(*region.Edits) error
	lastForgery atomic.Uint64
)

func init() { region.Define[forgery]("forge") }

func (f forgery) Absolute() region.Arguments { return f }
func (forgery) String() string               { return "forgery" } // a part of the repair's id

func (f forgery) Plan(e *region.Edits) (bool, error) {
	do, _ := forgeries.Load(f)
	return true, do.(func(*region.Edits) error)(e)
}

// Forge changes a store as another tool, or TiKV, would.
func Forge(ctx context.Context, fs base.FS, dir string, now time.Time,
	do func(*region.Edits) error) error {
	f := forgery(lastForgery.Add(1))
	forgeries.Store(f, do)
	defer forgeries.Delete(f)
	_, err := Regions(ctx, fs, dir, scan.Options{},
		region.Options{Command: "forge", Args: f, Now: now, Threads: 2})
	return err
}
