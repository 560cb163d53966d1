package remotestore

import (
	"context"
	"io"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair"
)

// The calls of repair.Backups.
const (
	status        call[none, *repair.DirStatus]              = "backups/status"
	choose        call[repair.ChooseRequest, *repair.Chosen] = "backups/choose"
	closeBackups  call[none, none]                           = "backups/close"
	fingerprintOf call[none, plan.Fingerprint]               = "backups/fingerprint"
	fenceUndo     call[none, none]                           = "backups/fence"
	undo          call[none, none]                           = "backups/undo"
	releaseUndone call[none, *repair.Backup]                 = "backups/release"
	discard       call[none, *repair.Backup]                 = "backups/discard"
)

func (s *server) serveBackups(l repair.Backups) {
	s.Defer(func() error { l.Close(); return nil })
	closeBackups.handle(s, step(func(context.Context) error { l.Close(); return nil }))
	choose.handleFile(s, func(ctx context.Context, r repair.ChooseRequest,
		in io.Reader) (_ *repair.Chosen, err error) {
		if r.Plan, err = readPlan(in); err != nil {
			return nil, err
		}
		return l.Choose(ctx, r)
	})
	status.handle(s, ask(l.Status))
	fingerprintOf.handle(s, ask(l.Fingerprint))
	fenceUndo.handle(s, step(l.Fence))
	undo.handle(s, step(l.Undo))
	releaseUndone.handle(s, ask(l.Release))
	discard.handle(s, ask(l.Discard))
}

// Backups returns the backups in the directory of a session.
func (c *Client) Backups(s *remote.Session) repair.Backups { return backups{placeOf(s), c} }

type backups struct {
	place
	client *Client
}

func (b backups) Status(ctx context.Context) (*repair.DirStatus, error) {
	s, err := status.do(ctx, b.place, none{}, nil)
	if err != nil {
		return nil, err
	}
	for _, r := range s.Repairs {
		_, _ = b.backup(r, nil)
	}
	return s, nil
}

func (b backups) Choose(ctx context.Context, r repair.ChooseRequest) (*repair.Chosen, error) {
	file, err := b.client.send(r.Plan)
	if err != nil {
		return nil, err
	}
	r.Plan = nil
	c, err := choose.do(ctx, b.place, r, file)
	if err == nil {
		_, _ = b.backup(c.Backup, nil)
	}
	return c, err
}

// Close has no error to report: a far end that loses its link frees the lock itself.
func (b backups) Close() { _, _ = closeBackups.do(context.Background(), b.place, none{}, nil) }

func (b backups) Fingerprint(ctx context.Context) (plan.Fingerprint, error) {
	return fingerprintOf.do(ctx, b.place, none{}, nil)
}

func (b backups) Fence(ctx context.Context) error {
	return failure(fenceUndo.do(ctx, b.place, none{}, nil))
}

func (b backups) Undo(ctx context.Context) error {
	return failure(undo.do(ctx, b.place, none{}, nil))
}

func (b backups) Release(ctx context.Context) (*repair.Backup, error) {
	return b.backup(releaseUndone.do(ctx, b.place, none{}, nil))
}

func (b backups) Discard(ctx context.Context) (*repair.Backup, error) {
	return b.backup(discard.do(ctx, b.place, none{}, nil))
}

func (p place) backup(b *repair.Backup, err error) (*repair.Backup, error) {
	if b != nil {
		b.Path, b.Advice = p.Session.Locate(b.Path), p.Session.Advice(b.Advice)
		b.Next = b.Advice.String()
		p.texts(b.WrittenAgain)
		_, _ = p.result(b.Result, nil)
	}
	return b, err
}
