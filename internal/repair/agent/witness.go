package agent

import (
	"context"
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A witness is a store that shows the loss check its rows, while a command changes another store.
// TiKV may be running on it. Its rows count only if it can serve them, so a damaged or fenced store
// is no witness.

// Witness identifies an opened witness.
type Witness struct{ ClusterID, StoreID uint64 }

// OpenWitness makes a store answer the questions of the loss check, until Close.
var OpenWitness = rpc.New("store/open-witness", (*agent).openWitness)

func (a *agent) openWitness(ctx context.Context, _ rpc.Empty) (Witness, error) {
	a.closeStore()
	so := a.host.Scan
	// The flags that name directories are about the store that the command changes.
	so.Overrides = engine.Overrides{Warn: so.Overrides.Warn, WorkDir: so.Overrides.WorkDir}
	so.Mode, so.Threads, so.LookIn = fsys.LockShared, a.host.Threads, nil
	so.Stop = func() error { return context.Cause(ctx) }
	s, err := scan.Open(a.fs, a.dir, so)
	// Read past the lock of TiKV only. Another run may be deleting the same replicas.
	runs := errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun)
	if runs {
		so.Running = a.host.Running
		s, err = scan.Open(a.fs, a.dir, so)
	}
	if err != nil {
		return Witness{}, err
	}
	a.opened = &openedStore{Store: s}
	if s.Layout.HasPanicMark {
		return Witness{}, errors.New(engine.PanicMark + " keeps TiKV from starting there")
	}
	g := lossCheckLocal(s, time.Now())
	if !runs {
		g.IsStuck = func(r scan.Region) (bool, error) {
			why, err := commit.CannotGoOn(s, r, s.Met)
			return why != "", err
		}
	}
	a.local.Attach(g)
	return Witness{s.Ident.ClusterID, s.Ident.StoreID}, nil
}
