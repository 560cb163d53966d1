package term

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestDamageHasANextStep(t *testing.T) {
	own := errs.Corruptf("a/CURRENT", 0, "it is empty")
	own.Advice = hint.Words("restore the file")
	for want, err := range map[string]error{
		"next: tikv-repair check /a /b names": errs.Corruptf("a/000007.sst", 9, "bad block"),
		"next: change nothing, and use a":     errs.Unsupportedf("a/000007.sst", "version 9"),
		"next: restore the file":              own,
	} {
		var out bytes.Buffer
		a := New(Env{FS: memfs.New(vfs.NewMem()), Stdout: &out, Stderr: &out, Now: time.Now,
			Every: func(time.Duration, func()) func() { return func() {} }})
		a.Root.AddCommand(Command("recover", func(*cobra.Command, []string) error { return err }))
		status := a.Run(context.Background(), []string{"recover", "--progress=none", "/a", "/b"})
		if status != 2 || !strings.Contains(out.String(), want) {
			t.Errorf("exit status %d, and no %q in:\n%s", status, want, &out)
		}
	}
}
