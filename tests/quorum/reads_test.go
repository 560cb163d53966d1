package quorum

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// withOldRows gives each store of v857-power3 the same old rows with long values. They stand for
// the bulk of a store. It returns the SSTs of the values.
func withOldRows(t *testing.T) (s subset, values []string) {
	s = damaged(t, "v857-power3", nil)
	for _, dir := range s.survive {
		added, err := many.AddOldRows(fixtures.Disk(s.mem), dir, now)
		must(t, err)
		values = append(values, added...)
		// A repair would copy the preallocated space into its undo files, and read the copy back.
		store := open(t, s.mem, dir)
		last := store.RaftReport.Files[len(store.RaftReport.Files)-1]
		must(t, store.Close())
		change(t, s.mem, last.Path, func(b []byte) []byte { return b[:last.Valid] })
	}
	return s, values
}

// A repair reads the values of a store once, and its raft log files once. Each further read belongs
// to a check that a case names. One store that reads all values again adds 0.35.
func TestRepairReadsOnce(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s, values := withOldRows(t)
	var times []mvcc.TS
	for _, c := range fixtures.History(t, s.name) {
		times = append(times, mvcc.TS(c.CommitTS))
	}
	slices.Sort(times)
	wal := func(store int) func(testing.TB, *vfs.MemFS) {
		return flip(fmt.Sprintf("/store%d/db/000004.log", store), .9)
	}
	for _, c := range []struct {
		what string
		do   []func(testing.TB, *vfs.MemFS)
		more map[string]float64 // bounds that differ from the usual ones
	}{
		{"nothing", nil, nil},
		// The damaged SST is searched and written again. Its region has all old rows. The loss
		// check compares their values on all stores, and the examination reads what was written.
		{"old values", cuts(flip(values[1], .5)), map[string]float64{"values": 3.3}},
		// The examination reads the replica again, because one of its files was rewritten. A store
		// that restores records from its raft logs reads them three more times.
		{"new rows", cuts(flip("/store1/db/000024.sst", .4)),
			map[string]float64{"values": 1.5, "raft logs": 3.1}},
		{"locks", cuts(flip("/store1/db/000027.sst", .1)), map[string]float64{"raft logs": 3.1}},
		{"region records", cuts(flip("/store1/db/000033.sst", .3)),
			map[string]float64{"values": 1.85}},
		// The damage is in the oldest log, and the records after it are kept. The region of
		// the old rows is in doubt, so its replicas are summed up.
		{"one write-ahead log", cuts(wal(1)),
			map[string]float64{"WALs": 1.35, "values": 2.5, "raft logs": 2.75}},
		// All replicas are damaged and differ, so they vote on each row.
		{"all write-ahead logs", cuts(wal(0), wal(1), wal(2)),
			map[string]float64{"WALs": 2, "values": 4.15, "raft logs": 5.4}},
		{"a raft log", cuts(zeroed("/store1/raft-engine/0000000000000001.raftlog", 3000)), nil},
		{"a MANIFEST", cuts(func(t testing.TB, mem *vfs.MemFS) {
			for _, name := range listed(t, mem, "/store0/db", "MANIFEST-") {
				gone(name)(t, mem)
			}
		}), map[string]float64{"values": 2.2}}, // one store reads them four times
	} {
		for _, mode := range []string{"recover", "recover to T", "recover to consistent", "reset"} {
			if mode == "reset" && c.do != nil {
				continue
			}
			t.Run(strings.ReplaceAll(c.what+"/"+mode, " ", "-"), func(t *testing.T) {
				mem := s.copyOf(t)
				for _, do := range c.do {
					do(t, mem)
				}
				o := s.options(0)
				switch mode {
				case "recover to T", "reset":
					o = s.options(times[len(times)*3/4])
				case "recover to consistent":
					o.Consistent, o.SafePoint = true, 1
				}
				size := sizes(t, mem, s.survive)
				reads := repairCounted(t, mem, s, strings.Fields(mode)[0], o)
				ratio := func(paths ...string) float64 {
					var read, all int64
					for _, p := range paths {
						read, all = read+reads.Of(p), all+size[p]
					}
					return float64(read) / float64(all)
				}
				// The blocks at the borders of threads are read twice, and so are live entries.
				most := map[string]float64{"values": 1.15, "raft logs": 2.05, "WALs": 1.15}
				maps.Copy(most, c.more)
				for kind, got := range map[string]float64{"values": ratio(values...),
					"raft logs": ratio(named(size, "1.raftlog")...),
					"WALs":      ratio(named(size, ".log")...)} {
					t.Logf("%s: %.2f times", kind, got)
					if got > most[kind] {
						t.Errorf("the %s were read %.2f times, want %.2f", kind, got, most[kind])
					}
				}
			})
		}
	}
}

// repairCounted repairs a cluster, accepts its problems, and returns the reads of the last run.
func repairCounted(t *testing.T, mem *vfs.MemFS, s subset, command string,
	o plan.Options) *fixtures.Reads {
	for {
		reads := fixtures.CountReads(fixtures.Disk(mem))
		res, err := repair.Cluster(t.Context(), repairs.Local(reads, s.survive, scan.Options{}),
			repair.ClusterOptions{Command: command, Now: now, Threads: 2, Plan: o})
		names := blocking(res, o.Forced)
		if err == nil || len(names) == 0 {
			must(t, err)
			return reads
		}
		o.Forced = append(o.Forced, names...)
	}
}

// listed returns the paths of the files in a directory whose names have a prefix.
func listed(t testing.TB, mem *vfs.MemFS, dir, prefix string) (out []string) {
	names, err := mem.List(dir)
	must(t, err)
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			out = append(out, path.Join(dir, name))
		}
	}
	return out
}

// sizes returns the sizes of the numbered files of some stores, by path.
func sizes(t *testing.T, mem *vfs.MemFS, dirs []string) map[string]int64 {
	out := map[string]int64{}
	for _, dir := range dirs {
		for _, p := range slices.Concat(listed(t, mem, dir+"/db", "0"),
			listed(t, mem, dir+"/raft-engine", "0")) {
			st, err := mem.Stat(p)
			must(t, err)
			out[p] = st.Size()
		}
	}
	return out
}

func named(files map[string]int64, suffix string) (out []string) {
	for p := range files {
		if strings.HasSuffix(p, suffix) {
			out = append(out, p)
		}
	}
	return out
}

// crowd counts the stores that are in one step at the same time. The first ones wait for each
// other, so that a step which takes turns fails.
type crowd struct {
	want            int
	full            chan struct{}
	mu              sync.Mutex
	now, most, seen int
}

func (c *crowd) enter() (leave func()) {
	c.mu.Lock()
	c.now, c.seen, c.most = c.now+1, c.seen+1, max(c.most, c.now+1)
	if c.seen == c.want {
		close(c.full)
	}
	c.mu.Unlock()
	select {
	case <-c.full:
	case <-time.After(20 * time.Second):
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.now--
	}
}

// crowded is a store that joins a crowd in each long step.
type crowded struct {
	rpc.Client
	steps  map[string]*crowd
	memory *int64
}

func (s crowded) Ask(ctx context.Context, c rpc.Call) error {
	switch c.Name {
	case agent.Open.Name():
		*s.memory = c.Arg.(agent.Job).Memory
	case agent.Salvage.Name():
		defer s.steps["reading"].enter()()
	case agent.MakePreview.Name():
		defer s.steps["preview"].enter()()
	case agent.Commit.Name():
		defer s.steps["writing"].enter()()
	}
	return s.Client.Ask(ctx, c)
}

// The stores of one machine read and write side by side, as far as threads and memory allow.
func TestStoresWorkSideBySide(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := damaged(t, "v857-power3", cuts(flip("/store1/db/000024.sst", .4)))
	commits := fixtures.History(t, s.name)
	for _, c := range []struct {
		threads int
		memory  int64
		want    int
	}{{8, 512 << 20, 3}, {2, 512 << 20, 2}, {8, 128 << 20, 2}, {8, 64 << 20, 1},
		{1, 512 << 20, 1}} {
		steps := map[string]*crowd{}
		for _, name := range []string{"reading", "preview", "writing"} {
			steps[name] = &crowd{want: c.want, full: make(chan struct{})}
		}
		stores := repairs.Local(fixtures.Disk(s.copyOf(t)), s.survive, scan.Options{})
		var shares [3]int64
		for i := range stores {
			stores[i] = crowded{stores[i], steps, &shares[i]}
		}
		_, err := repair.Cluster(t.Context(), stores, repair.ClusterOptions{Command: "recover",
			Now: now, Threads: c.threads, Memory: c.memory,
			Plan: s.options(mvcc.TS(commits[len(commits)*3/4].CommitTS))})
		must(t, err)
		for name, step := range steps {
			if step.most != c.want {
				t.Errorf("%+v: %d stores at once in the step %s", c, step.most, name)
			}
		}
		if sum := shares[0] + shares[1] + shares[2]; sum > c.memory || slices.Min(shares[:]) == 0 {
			t.Errorf("%+v: the stores may take %d bytes", c, shares)
		}
	}
}
