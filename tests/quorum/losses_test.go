package quorum

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

var (
	lossSeeds = flag.Int("loss-seeds", 12, "how many random losses TestRandomLosses repairs")
	lossSeed  = flag.Int("loss-seed", 1, "the first seed")
)

// lossy are the archives that TestRandomLosses damages.
var lossy = append([]string{"multi3-lagging", "v857-power3", "v857-power3-unstable",
	"v857-restored3"}, multi...)

// cut is what one store lost: bytes at the end of one of its write-ahead logs, and of its raft log.
type cut struct {
	dir, wal string
	middle   bool // newer write-ahead logs follow
	kv, log  int
}

func (c cut) String() string { return fmt.Sprintf("%s -%d, raft -%d", c.wal, c.kv, c.log) }

// logFiles lists the log files in a directory, the newest one last.
func logFiles(mem *vfs.MemFS, dir, suffix string) (out []string) {
	names, _ := mem.List(dir) // there is none if the raft store is of the other kind
	slices.Sort(names)
	for _, n := range names {
		if strings.HasSuffix(n, suffix) {
			out = append(out, dir+"/"+n)
		}
	}
	return out
}

func last(files []string) string { return files[len(files)-1] }

// shorten takes the last bytes of data off a file. raft-engine makes its files longer than what it
// has written, so zeros take the place there.
func shorten(t testing.TB, mem *vfs.MemFS, path string, n int, zeros bool) {
	t.Helper()
	change(t, mem, path, func(b []byte) []byte {
		if !zeros {
			return b[:max(len(b)-n, 0)]
		}
		end := len(bytes.TrimRight(b, "\x00"))
		clear(b[max(end-n, 0):end])
		return b
	})
}

// apply damages the store.
func (c cut) apply(t testing.TB, mem *vfs.MemFS) {
	t.Helper()
	shorten(t, mem, c.wal, c.kv, false)
	if f := logFiles(mem, c.dir+"/raft-engine", ".raftlog"); len(f) > 0 {
		shorten(t, mem, last(f), c.log, true)
		return
	}
	shorten(t, mem, last(logFiles(mem, c.dir+"/raft", ".log")), c.log, false)
}

// randomCuts draws survivors and what they lost.
func randomCuts(t testing.TB, r *rand.Rand, name string) (cuts []cut) {
	t.Helper()
	mem := fixtures.Mem(t, name)
	dirs := storeDirs(t, mem)
	slices.Sort(dirs)
	r.Shuffle(len(dirs), func(i, j int) { dirs[i], dirs[j] = dirs[j], dirs[i] })
	dirs = dirs[:1+r.IntN(len(dirs))]
	slices.Sort(dirs)
	for _, d := range dirs {
		logs := logFiles(mem, d+"/db", ".log")
		c := cut{dir: d, wal: last(logs)}
		if r.IntN(4) == 0 {
			c.wal = logs[r.IntN(len(logs))]
			c.middle = c.wal != last(logs)
		}
		st, err := mem.Stat(c.wal)
		must(t, err)
		if r.IntN(3) > 0 {
			c.kv = r.IntN(int(st.Size())/5 + 1)
		}
		if r.IntN(3) > 0 {
			c.log = r.IntN(16 << 10)
		}
		cuts = append(cuts, c)
	}
	return cuts
}

// after is the archive with the given damage. All other stores are lost.
func after(t testing.TB, name string, cuts []cut) subset {
	t.Helper()
	a := &archive{name: name, mem: fixtures.Mem(t, name), history: historyOf(t, name)}
	var dirs []string
	for _, c := range cuts {
		c.apply(t, a.mem)
		dirs = append(dirs, c.dir)
	}
	a.read(t, dirs)
	return a.survivors(dirs...)
}

// accept repairs as an operator does who accepts every problem that may be accepted, by its name.
// It returns the names. A dry run says beforehand whatever stops the repair.
func accept(t testing.TB, mem *vfs.MemFS, s subset, o plan.Options) (*repair.ClusterResult,
	[]string, error) {
	t.Helper()
	for {
		res, err := dryRun(t, mem, s, o)
		if err == nil {
			break
		}
		names := blocking(res, o.Forced)
		if len(names) == 0 {
			return res, o.Forced, fmt.Errorf("dry run: %w; next: %s", err, errs.Next(err))
		}
		o.Forced = append(o.Forced, names...)
	}
	slices.Sort(o.Forced)
	res, err := together(t, fixtures.Disk(mem), s, o)
	if err != nil {
		err = fmt.Errorf("the dry run did not say: %w; next: %s", err, errs.Next(err))
	}
	return res, o.Forced, err
}

func dryRun(t testing.TB, mem *vfs.MemFS, s subset, o plan.Options) (*repair.ClusterResult,
	error) {
	t.Helper()
	return repair.Cluster(t.Context(), repairs.Local(fixtures.Disk(mem), s.survive, scan.Options{}),
		repair.ClusterOptions{
			Command: "recover", Now: now, Threads: 2, Version: "test", Plan: o, DryRun: true})
}

// blocking names the problems that refuse a repair and may be accepted.
func blocking(res *repair.ClusterResult, forced []string) (names []string) {
	if res == nil {
		return nil
	}
	add := func(name string, s problem.Severity) {
		if s == problem.Error && !slices.Contains(forced, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for _, p := range res.Plan.Problems {
		add(p.Name, p.Severity)
	}
	for _, st := range res.Stores {
		for _, p := range st.Problems {
			add(p.Name, p.Severity)
		}
	}
	return names
}

// Stores that survived, some of which lost the ends of their logs, come up again after one command.
func TestRandomLosses(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for seed := range fixtures.Every(3, *lossSeed, *lossSeed+*lossSeeds-1) {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		name := lossy[r.IntN(len(lossy))]
		cuts := randomCuts(t, r, name)
		t.Run(fmt.Sprintf("%d", seed), func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Logf("again with -loss-seed %d -loss-seeds 1: %s %v", seed, name, cuts)
				}
			}()
			ts := mvcc.TS(0)
			// Replicas that have lost values in their middle cannot be compared, as a rewind does.
			middle := slices.ContainsFunc(cuts, func(c cut) bool { return c.middle })
			if r.IntN(4) == 0 && name != "multi3-lagging" && !middle {
				ts = mvcc.TS(fixtures.Facts(t, name).T4)
			}
			repairLosses(t, name, cuts, ts)
		})
	}
}

func repairLosses(t *testing.T, name string, cuts []cut, ts mvcc.TS) {
	s := after(t, name, cuts)
	mem := s.copyOf(t)
	o := s.options(ts)
	o.Forced = nil
	if ts != 0 {
		o.Forced = []string{"most-rows-lost", "nothing-left"} // T is long ago
	}
	res, forced, err := accept(t, mem, s, o)
	if err != nil {
		t.Fatalf("accepted %v: %v", forced, err)
	}
	r := s.look(t, mem, res.Plan)
	r.check(t, &counts{})
	r.close(t)
	if ts != 0 {
		return // a rewind is never found to be done by planning anew
	}
	// Planned anew from what the stores hold now, there is nothing left to do.
	if p := anew(t, mem, s, o); p.Busy() > 0 {
		t.Errorf("a second plan changes %d stores: %+v", p.Busy(), p.Regions)
	}
}

// anew makes the plan of a second repair, which knows nothing of the first one.
func anew(t testing.TB, mem *vfs.MemFS, s subset, o plan.Options) *plan.Plan {
	t.Helper()
	var reports [][]byte
	for _, d := range s.survive {
		reports = append(reports, reportOf(t, lean(t, mem, d), collect.Options{}))
	}
	p, err := repairs.MakePlan(*read(t, reports...), o)
	must(t, err)
	return p
}
