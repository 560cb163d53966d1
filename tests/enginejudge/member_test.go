//go:build linux && amd64

package enginejudge

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// member is the only member of a PD.
type member struct {
	steps []step
	// dumps has the keys after each number of steps, as etcd prints them.
	dumps []string
	keys  map[string][]byte
	setup int
	done  int
}

func newMember(r *rand.Rand) *member {
	m := &member{keys: map[string][]byte{}, dumps: []string{""}}
	root := fmt.Sprint("/pd/", uint64(clusterID))
	number := func(n int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }
	m.put("/pd/cluster_id", number(clusterID))
	m.put(root+"/raft", marshal(&metapb.Cluster{Id: clusterID, MaxPeerCount: 3}))
	m.put(fmt.Sprintf("%s/raft/s/%020d", root, storeID),
		marshal(&metapb.Store{Id: storeID, Address: "127.0.0.1:20160", Version: "8.5.7"}))
	m.put(root+"/alloc_id", number(1000))
	m.put(root+"/timestamp", number(1_790_000_000e9))
	m.add("commit", "commit")
	m.setup = len(m.steps)
	for i := range 40 + r.IntN(60) {
		server := fmt.Sprintf("/topology/tidb/127.0.0.1:%d/info", 4000+r.IntN(20))
		switch n := r.IntN(40); {
		case n < 8:
			m.put(root+"/timestamp", number(1_790_000_000e9+3e9*i))
		case n < 29:
			m.put(server, randomBytes(r, 1+r.IntN(10_000)))
		case n < 32:
			delete(m.keys, server)
			m.add("append", "delete "+server)
		case n < 37:
			m.add("commit", "commit")
		case n < 39:
			m.put(root+"/alloc_id", number(1000*(2+i))) // a compaction needs a new revision
			m.add("compaction", "compact")
		default:
			m.add("start", "reopen")
		}
	}
	return m
}

func (m *member) put(key string, value []byte) {
	m.keys[key] = value
	m.add("append", fmt.Sprintf("put %s %X", key, value))
}

func (m *member) add(kind, line string) {
	m.steps = append(m.steps, step{kind: kind, script: line + "\n"})
	var dump strings.Builder
	for _, key := range slices.Sorted(maps.Keys(m.keys)) {
		fmt.Fprintf(&dump, "%s %X\n", key, m.keys[key])
	}
	m.dumps = append(m.dumps, dump.String())
}

func (m *member) String() string { return "a PD with one member" }

func (m *member) stepKinds() []string {
	kinds := make([]string, m.setup)
	for _, s := range m.steps[m.setup:] {
		kinds = append(kinds, s.kind)
	}
	return kinds
}

func (m *member) live(d *disk, f fault, at aim) {
	m.done = d.suffer(f, at, etcd{}, script(m.steps, false))
}

func (m *member) mayLose(path string) bool {
	return strings.HasSuffix(path, ".wal") || strings.HasSuffix(path, ".snap") ||
		strings.HasSuffix(path, "/db")
}

// open takes the member for one replica. The step that met the fault may have taken effect.
func (m *member) open(d *disk, dir string) opened {
	dump, err := etcd{}.play(d, dir, "dump\n")
	if err != nil {
		return opened{refusal: err}
	}
	if slices.Contains(m.dumps[m.done:min(m.done+2, len(m.dumps))], dump) {
		return opened{}
	}
	isEarlierState := slices.Contains(m.dumps[1:], dump)
	return opened{losses: map[uint64]loss{0: {"it lacks acknowledged writes", !isEarlierState}}}
}
