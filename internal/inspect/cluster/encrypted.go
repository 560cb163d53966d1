package cluster

import (
	"context"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

var askEncrypted = rpc.New("read/encrypted", (*Local).isEncrypted)

func (l *Local) isEncrypted(context.Context, rpc.Empty) (bool, error) {
	return l.store.Layout.Encrypted, nil
}

// HasEncryptedStore tells whether a store has files that are encrypted at rest.
func (c *Cluster) HasEncryptedStore(ctx context.Context) (bool, error) {
	var found atomic.Bool
	err := c.Each(ctx, func(ctx context.Context, _ int, m *Member) error {
		isEncrypted, err := askEncrypted.Of(ctx, m, rpc.Empty{})
		if isEncrypted {
			found.Store(true)
		}
		return err
	})
	return found.Load(), err
}
