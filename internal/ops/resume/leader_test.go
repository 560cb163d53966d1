package resume

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// While PD has no leader, resume asks for the other members. It never calls them lost.
func TestAsksForOtherMembers(t *testing.T) {
	asked := 0
	pd := fakepd.Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked++; asked < 100 {
			http.Error(w, "[PD:server:ErrServerNotStarted]server not started", 500)
			return
		}
		_, _ = io.WriteString(w, `{"leader":{"name":"pd-0"}}`)
	}))
	defer pd.Close()
	client, err := pdclient.New(fsys.NewOS(), pdclient.Options{URL: pd.URL})
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	now := time.Unix(0, 0)
	r := &run{fs: fsys.NewOS(), pd: client, Options: Options{Now: func() time.Time { return now },
		Say: func(f string, a ...any) { fmt.Fprintf(&said, f+"\n", a...) },
		Sleep: func(_ context.Context, d time.Duration) error {
			now = now.Add(d)
			return nil
		}}}
	if err := r.awaitPDLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
	if strings.Count(said.String(), "\n") != 1 ||
		!strings.Contains(said.String(), "If the other members still have their disks, start") {
		t.Errorf("%q", said.String())
	}
}
