package resume

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// After a failure at any write, the member must not look lost, and a second run must succeed.
func TestIsolateMemberAfterEachFailure(t *testing.T) {
	const dir, peer = "/pd", "http://new:2380"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for failAt, hasFailed := 0, true; hasFailed; failAt++ {
		mem := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
		fs, writes := memfs.New(mem), 0
		before, err := etcd.Open(fs, dir+"/member", etcd.Options{})
		must(err)
		failing := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				writes++
			}
			if writes > failAt {
				return errorfs.ErrInjected
			}
			return nil
		}))
		_, err = isolateMember(memfs.New(failing), dir, "pd", peer, time.Unix(1, 0))
		hasFailed = err != nil
		if state, err := StateOf(fs, dir); strings.Contains(errs.Advice(err).String(), "mv ") {
			must(fs.Rename(dir+"/member.new", dir+"/member"))
		} else if state != MemberStopped {
			t.Fatalf("after %d writes: %q, %v", failAt, state, err)
		}
		_, err = isolateMember(fs, dir, "pd", peer, time.Unix(2, 0))
		must(err)
		if kept, err := isolateMember(fs, dir, "pd", peer, time.Unix(3, 0)); kept != "" {
			t.Fatalf("after %d writes, a third run keeps %s: %v", failAt, kept, err)
		}

		member, err := pd.Read(fs, dir)
		must(err)
		_, got, err := pd.Join([]*pd.MemberState{member})
		must(err)
		if !got.IsIsolated() || got.HasMeta || len(got.Faults) > 0 || got.Voters != 1 ||
			got.Newest.PeerURLs[0] != peer || got.MemberIDs[0] == before.MemberID {
			t.Fatalf("after %d writes: %+v", failAt, got.ClusterState)
		}
		after, err := etcd.Open(fs, dir+"/member", etcd.Options{})
		must(err)
		for _, old := range before.Keys {
			kv, _ := after.Get(string(old.Key))
			stays := old.Lease == 0 && !bytes.Contains(old.Key, []byte("/raft/s/"))
			if stays != reflect.DeepEqual(kv, old) {
				t.Fatalf("%s was %v, and is %v", old.Key, old, kv)
			}
		}
	}
}

// threeMembers returns a run on the stopped members of one PD, and their directories.
func threeMembers(t *testing.T, url string) (r *run, members []string) {
	root := fixtures.Dir(t, "pd/states")
	r = &run{fs: fsys.NewOS()}
	r.Now, r.Say = time.Now, t.Logf
	r.Reach = func(dirs []string) (all steps.Dirs, _ error) {
		for _, dir := range dirs {
			l := rpc.NewLocal(dir)
			Attach(l, r.fs, scan.Options{})
			all.Stores = append(all.Stores, l)
		}
		return all, nil
	}
	for _, name := range []string{"three-a", "three-b", "three-c"} {
		members = append(members, filepath.Join(root, name))
	}
	r.dirs, _ = r.Reach(members)
	var err error
	if r.pd, err = r.newClient(r.fs, url); err != nil {
		t.Fatal(err)
	}
	return r, members
}

func TestURLOfAnyMemberIsNoMove(t *testing.T) {
	r, members := threeMembers(t, "127.0.0.1:1")
	urls := slices.Compact(slices.Sorted(slices.Values(pd.Addresses(r.fs, members[0]))))
	if len(urls) != 3 {
		t.Fatal(urls)
	}
	want := map[string]bool{"127.0.0.1:1": false}
	for _, url := range urls {
		want[url], want[strings.Replace(url, "http://127.0.0.1", "LocalHost", 1)+"/"] = true, true
	}
	for url, isOld := range want {
		r.pd, _ = r.newClient(r.fs, url)
		if got, err := r.isURLOfMember(t.Context(), members[0]); got != isOld || err != nil {
			t.Errorf("%s: %t, %v", url, got, err)
		}
	}
}

// The lines of the runbook restore each byte, also after a repeated resume. They refuse once PD has
// run.
func TestRunbookRevertsAnIsolation(t *testing.T) {
	r, members := threeMembers(t, "127.0.0.1:1")
	root, _ := fixtures.ModuleRoot()
	page, err := os.ReadFile(filepath.Join(root, "docs/runbooks/restore.md"))
	found := regexp.MustCompile("(?s)## Revert a needless.*?```sh\n(.*?)```").FindSubmatch(page)
	if found == nil {
		t.Fatal("the runbook has no such lines:", err)
	}
	revert := func(dir string) error {
		kept, _ := filepath.Glob(filepath.Join(dir, steps.KeptPrefix+"*"))
		if len(kept) != 1 {
			t.Fatalf("the old files are in %q", kept)
		}
		sh := exec.Command("sh", "-c", string(found[1]))
		sh.Env = append(os.Environ(), "PD_DIR="+dir,
			"TIME="+strings.TrimPrefix(filepath.Base(kept[0]), steps.KeptPrefix))
		return sh.Run()
	}
	var before []map[string]string
	for _, dir := range members {
		before = append(before, fixtures.Tree(t, vfs.Default, dir, ""))
	}
	sole := pdstate.Member{Dir: members[0], Name: "a"}
	for range 2 {
		if err := r.rewriteMembers(t.Context(), members, sole); err != nil {
			t.Fatal(err)
		}
	}
	madeAtStart := filepath.Join(sole.Dir, "region-meta")
	if err := os.Mkdir(madeAtStart, 0o700); err != nil || revert(sole.Dir) == nil {
		t.Fatal("the old files replace those of a PD that has run:", err)
	}
	if err := os.Remove(madeAtStart); err != nil {
		t.Fatal(err)
	}
	for i, dir := range members {
		err := errors.Join(revert(dir), os.RemoveAll(filepath.Join(dir, "member.isolated")))
		if err != nil {
			t.Fatal(err)
		}
		fixtures.SameTree(t, dir, fixtures.Tree(t, vfs.Default, dir, ""), before[i])
	}
}

// Only the PD that an unfinished run has isolated needs no second isolation.
func TestIsolatedBefore(t *testing.T) {
	for _, c := range []struct {
		name, state, address string
		want                 bool
	}{
		{"stores have registered", `"isolated_member":7`, "a:1", true},
		{"no store has started", `"isolated_member":7`, "store-1" + pdstate.NoAddress, false},
		{"restored again", `"isolated_member":8`, "a:1", false},
		{"not isolated", `"regions":1`, "a:1", false},
		{"finished", `"isolated_member":7,"finished":"then"`, "a:1", false},
	} {
		r := &run{fs: memfs.New(vfs.NewMem())}
		r.Location, r.beforePD = r.Location.DeclareCopy(), parseKept(fmt.Appendf(nil,
			`{"format":1,"steps":[{"kind":%q}],%s}`, restart.KindStart, c.state))
		got := r.settleIfIsolatedBefore(&pdstate.ClusterState{MemberIDs: []uint64{7},
			Stores: []pdstate.Store{{Address: c.address}}})
		if got != c.want || r.Location.HasMoved() == c.want {
			t.Errorf("%s: %t, %s", c.name, got, r.Location.Kind)
		}
	}
}
