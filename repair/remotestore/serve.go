package remotestore

import (
	"context"
	"io"
	"sync"

	"github.com/klauspost/compress/flate"

	asked "github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Host is what a far end has of its own.
type Host struct {
	Local   *asked.Local
	FS      base.FS
	Scan    scan.Options
	Threads int // the control host may have other cores
	Say     func(format string, args ...any)
}

type server struct {
	*remote.Server
	Host
	// streams is held by the calls whose reader may go away before they end. Close waits for them.
	streams sync.RWMutex
	// guarded is the store as the session has opened it: to change it, or as a region.Other.
	guarded guard.Store
}

// Serve registers the calls for the directory dir, of TiKV or of PD. It opens nothing. The end of
// the session frees the locks, and keeps the fence.
func Serve(rs *remote.Server, h Host, dir string) {
	s := &server{Server: rs, Host: h}
	s.serveStore(repair.Local(h.FS, []string{dir}, h.Scan)[0])
	s.serveBackups(repair.LocalBackups(h.FS, dir, repair.BackupOptions{Overrides: h.Scan.Overrides,
		Memory: h.Scan.Memory, TempDir: h.Scan.TempDir}))
	s.serveOther(region.LocalOther(h.FS, dir, h.Threads, h.Say))
	member := repair.LocalPD(h.FS, []string{dir})[0]
	hasRegionMeta.handle(s, ask(member.HasRegionMeta))
	setAside.handle(s, tell(member.SetAside))
}

func (s *server) serveStore(l repair.Store) {
	end := func() error {
		s.streams.Lock()
		defer s.streams.Unlock()
		l.Close()
		return nil
	}
	s.Defer(end)
	closeStore.handle(s, step(func(context.Context) error { return end() }))
	earlier.handle(s, func(ctx context.Context, r repair.EarlierRequest) (*repair.Earlier, error) {
		r.Threads = s.Threads
		return l.Earlier(ctx, r)
	})
	open.handle(s, func(ctx context.Context, r repair.OpenRequest) (*repair.Opened, error) {
		r.Threads = max(1, s.Threads/max(1, r.AtOnce)) // each store has its own process
		return l.Open(ctx, r)
	})
	prepare.handleFile(s, func(ctx context.Context, r repair.PrepareRequest,
		in io.Reader) (_ *repair.Prepared, err error) {
		if r.Plan, err = readPlan(in); err != nil {
			return nil, err
		}
		return l.Prepare(ctx, r)
	})
	fence.handleFile(s, func(ctx context.Context, r repair.FenceRequest,
		in io.Reader) (_ none, err error) {
		if r.Plan, err = readPlan(in); err != nil {
			return none{}, err
		}
		return none{}, l.Fence(ctx, r)
	})
	fenced.handle(s, ask(l.Fenced))
	regions.handle(s, ask(l.Regions))
	identify.handle(s, l.Identify)
	restore.handle(s, tell(l.RestoreRegions))
	salvage.handle(s, l.Salvage)
	fingerprint.handle(s, ask(l.Fingerprint))
	s.guarded = l
	describe.handle(s, func(ctx context.Context, _ none) (guard.Description, error) {
		return s.guarded.Describe(ctx)
	})
	digests.handle(s, func(ctx context.Context, q plan.RowQuery) ([]plan.RowDigest, error) {
		return s.guarded.Digests(ctx, q)
	})
	survey.handle(s, step(func(ctx context.Context) error {
		_, err := l.History(ctx, s.Local)
		return err
	}))
	preview.handle(s, l.Preview)
	checkDisk.handle(s, step(l.CheckDisk))
	measure.handle(s, ask(l.Measure))
	checkSpace.handle(s, step(l.CheckSpace))
	commit.handle(s, ask(l.Commit))
	replicas.handle(s, step(func(ctx context.Context) error {
		_, err := l.Replicas(ctx, s.Local)
		return err
	}))
	release.handle(s, step(l.Release))
	s.serveStreams(l)
}

func (s *server) serveStreams(l repair.Store) {
	planFile.Handle(s.Server,
		func(ctx context.Context, id string, _ io.Reader, out io.Writer) error {
			p, err := l.Plan(ctx, id)
			if err != nil {
				return err
			}
			return writePlan(out, p)
		})
	reportLines.Handle(s.Server,
		func(ctx context.Context, o report.Options, _ io.Reader, out io.Writer) error {
			s.streams.RLock()
			defer s.streams.RUnlock()
			return deflate(out, func(w *flate.Writer) error { return l.Report(ctx, o, w) })
		})
	rows.handle(s, func(ctx context.Context, q plan.RowQuery, send func(plan.Row) error) error {
		return s.guarded.Rows(ctx, q, send)
	})
	tables.handle(s, func(ctx context.Context, _ none, send func(plan.TableName) error) error {
		// If a name cannot be sent, the link is cut.
		return s.guarded.Tables(ctx, func(t plan.TableName) { _ = send(t) })
	})
}
