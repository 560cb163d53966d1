package term

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestExistingPathWithColonIsLocal(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("copy:1", 0o700); err != nil {
		t.Fatal(err)
	}
	for arg, far := range map[string]bool{"copy:1": false, "copy:2": true, "./copy:2": false} {
		if p, err := Place(arg); err != nil || transport.Parse(p).Remote() != far {
			t.Errorf("%s: %s, %v", arg, p, err)
		}
	}
}

var describe = rpc.New("describe", func(a *App, _ context.Context, dir string) (string, error) {
	a.Warn("damage")
	a.FailWith(errs.Corruptf(dir, 0, "damage"))
	return fmt.Sprint(dir, " ", &a.Memory, " ", a.Threads), nil
})

type damagedStores struct{ a *App }

func (damagedStores) AddFlags(*pflag.FlagSet)       {}
func (d damagedStores) Local(dir string) *rpc.Local { return rpc.NewLocal(dir, d.a) }

func TestReach(t *testing.T) {
	var out strings.Builder
	e := Env{FS: memfs.New(vfs.NewMem()), Stdout: &out, Stderr: &out, Now: time.Now,
		Every: func(time.Duration, func()) func() { return func() {} }}
	add := func(a *App) { a.Hosts.Stores = damagedStores{a} }
	far := e
	n := &hosts.Net{Far: func(_ transport.Address, p io.ReadWriteCloser) {
		ServeFar(t.Context(), far, add, p)
	}}
	e.Remote = n.Options()
	a := New(e)
	add(a)
	a.Root.RunE = func(cmd *cobra.Command, args []string) error {
		stores, err := a.Reach(args)
		for _, s := range stores[1:] {
			text, _ := describe.Of(cmd.Context(), rpc.Remote(s.Session), s.Dir)
			fmt.Fprintln(a.Stdout, s.Name, text)
		}
		return err
	}
	status := a.Run(t.Context(), strings.Fields("--threads 7 --memory 1GiB /a h1:/a h1:/b h2:/a"))
	n.Wait()
	if want := `h1: warning: damage
h1:/a /a 512MiB 7
h1: warning: damage
h1:/b /b 512MiB 7
h2: warning: damage
h2:/a /a 1GiB 7
error: h1: read /a: damage
  next: tikv-repair check `; status != 2 || !strings.HasPrefix(out.String(), want) {
		t.Errorf("status %d\n%s", status, &out)
	}
}
