package progress

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// Sleep waits for d. If ctx ends first, it returns the error of an interrupted run.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return errs.Interrupted(ctx)
}
