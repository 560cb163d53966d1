package fsys_test

import (
	"context"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// The panic of a worker arrives where somebody waits for it, also through a second group.
func TestGroupPanics(t *testing.T) {
	outer, ctx := fsys.NewGroup(context.Background())
	outer.Go(func() error {
		inner, _ := fsys.NewGroup(ctx)
		inner.Go(func() error { panic("a bug") })
		return inner.Wait()
	})
	defer func() {
		p, ok := recover().(*fsys.Panic)
		if !ok || p.Cause != "a bug" || !strings.Contains(string(p.Stack), "TestGroupPanics") {
			t.Errorf("%+v", p)
		}
		if ctx.Err() == nil {
			t.Error("the other workers go on")
		}
	}()
	t.Error(outer.Wait())
}
