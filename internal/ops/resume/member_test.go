package resume

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// TestStandInForPD is the program that Revive runs. It leaves its flags, and the request.
func TestStandInForPD(t *testing.T) {
	flags := strings.Fields(os.Getenv("PD_FLAGS"))
	i := slices.IndexFunc(flags,
		func(f string) bool { return strings.HasPrefix(f, "--client-urls") })
	if i < 0 {
		t.Skip("only as a child of TestRevive")
	}
	s := &http.Server{Addr: strings.TrimPrefix(flags[i], "--client-urls=http://")}
	fakepd.Configure(s,
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if r.URL.Path == "/v3/kv/txn" && os.WriteFile("request", body, 0o600) != nil {
				w.WriteHeader(http.StatusInternalServerError)
			}
			fmt.Fprint(w, `{"leader":{"name":"pd1"}}`)
		}))
	t.Fatal(s.ListenAndServe())
}

func TestRevive(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	serve := `echo "$@" > flags; PD_FLAGS="$*" exec '` + self + `' -test.run StandInForPD`
	for _, c := range []struct {
		name, script string
		restart.Revival
		keys string
	}{
		{"one member", serve, restart.Revival{Dir: "h:/pd", ClusterID: 300, AllocID: 7},
			"/pd/300/alloc_id=0000000000000007"},
		{"new", serve, restart.Revival{ClusterID: 300, AllocID: 7},
			"/pd/300/alloc_id=0000000000000007 /pd/cluster_id=000000000000012c /pd/300/raft=08ac02 " +
				"/pd/300/raft/status/raft_bootstrap_time=0000000000000005"},
		{"fails", "echo no room; exit 1", restart.Revival{Dir: "h:/pd"}, ""},
	} {
		home := t.TempDir()
		in := func(name string) string { return filepath.Join(home, name) }
		if os.MkdirAll(in("data/member/snap"), 0o700) != nil ||
			os.WriteFile(in("data/member/snap/db"), []byte("old"), 0o600) != nil ||
			os.WriteFile(in("pd-server"), []byte("#!/bin/sh\n"+c.script), 0o700) != nil {
			t.Fatal("cannot make the member")
		}
		kept, err := Revive(t.Context(), fsys.NewOS(), in("data"), Server{Name: "pd1", Home: home,
			PeerURL: "http://h:2380", Program: in("pd-server")}, c.Revival, time.Unix(0, 5))
		if old, _ := os.ReadFile(kept + "/member/snap/db"); string(old) != "old" {
			t.Errorf("%s: the old files are not kept: %v", c.name, err)
		}
		if c.keys == "" {
			if err == nil || !strings.Contains(err.Error(), "no room") {
				t.Errorf("%s: %v", c.name, err)
			}
			continue
		}
		var txn struct {
			Success []struct {
				Put struct{ Key, Value []byte } `json:"request_put"`
			}
		}
		request, _ := os.ReadFile(in("request"))
		if err != nil || json.Unmarshal(request, &txn) != nil {
			t.Fatalf("%s: %v, %s", c.name, err, request)
		}
		var keys []string
		for _, op := range txn.Success {
			keys = append(keys, fmt.Sprintf("%s=%x", op.Put.Key, op.Put.Value))
		}
		flags, _ := os.ReadFile(in("flags"))
		_, gone := os.Stat(in("data/member"))
		if isNew := c.Dir == ""; strings.Join(keys, " ") != c.keys || (gone != nil) != isNew ||
			strings.Contains(string(flags), "--force-new-cluster") == isNew {
			t.Errorf("%s: %s\n%s%v", c.name, keys, flags, gone)
		}
	}
}
