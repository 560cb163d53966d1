package resume

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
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
		fs, writes := base.NewMem(mem), 0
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
		_, err = isolateMember(base.NewMem(failing), dir, "pd", peer, time.Unix(1, 0))
		hasFailed = err != nil
		if state, err := StateOf(fs, dir); strings.Contains(base.Advice(err).String(), "mv ") {
			must(fs.Rename(dir+"/member.new", dir+"/member"))
		} else if state != MemberStopped {
			t.Fatalf("after %d writes: %q, %v", failAt, state, err)
		}
		_, err = isolateMember(fs, dir, "pd", peer, time.Unix(2, 0))
		must(err)

		member, err := pd.Read(fs, dir)
		must(err)
		_, got, err := pd.Join([]*pd.Knowledge{member})
		must(err)
		if !got.IsIsolated() || got.HasMeta || len(got.Faults) > 0 || got.Voters != 1 ||
			got.Newest.PeerURLs[0] != peer || got.MemberIDs[0] == before.MemberID {
			t.Fatalf("after %d writes: %+v", failAt, got.Summary)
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
