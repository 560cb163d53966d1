// Command bench compares a rewind with what an operator would run instead, on copies of the same
// TiKV-shaped stores:
//
//	(a) ctl    the way of tikv-ctl reset-to-version: iterator, point deletes, one thread
//	(b) br     the way of BR's snapshot restore: tables skipped by max_ts, large batches
//	(c) ours   tikv-repair reset, verified
//
// (a) and (b) are programs of this project that follow these algorithms. They end with a full
// compaction of the write column family: before that records above T are still in the files. They
// print their times without it, too. All sides sync. Afterwards real RocksDB reads all three and
// must see the same data. Seconds are those of the whole process, opening included.
//
// For check: pure, sums and check, see checks. For the repair of a cluster, see incidents.
// For recover --quick, see runner.quick. For costs that must grow like the work, see costCases. For
// a lost site at a real size, see runner.site. For reset with its default flags, see
// runner.release and runner.values. For entire outages, from check to the start by resume, see
// runner.pasted. For the cost of very many regions on a host, see runner.regions. For
// reenter against the mysql client, see runner.reenter.
//
//	BENCH_SCALE  rows, 1 is 6 million write records (default 0.2)
//	BENCH_RUNS   how often each side runs, on a fresh copy each time (default 3); the median counts
//	BENCH_DIR    where the stores are (default .cache/bench); generated once
//	BENCH_BINARY the program to measure (default bin/tikv-repair)
//	BENCH_ONLY   "check": no rewinds; "rewind": no checks; "generate": neither, and no cluster
//	             is repaired
//	BENCH_SHAPES names, comma separated (default all but recent-x10, cluster-x10, many-files, large
//	             and site)
//	BENCH_RECORD "1": the bytes, counts and memory of this run become the records of package gate
//	BENCH_SITE   the sizes of site, in percent of 10 GB a store (default 20,100)
//	BENCH_OLD    the sizes of pasted, in MB of old rows in a store (default 2000,20000)
//	BENCH_OUTAGE the outages of pasted, comma separated (default lost2,lost3,restore,rewind);
//	             or those of regions (default fleet-6,fleet-51,many-100000)
//
// Of many-files only inspect is measured, of tables only dump --format sql: against mariadb-dump
// of the same rows. rounds-x10 shows how reset and recover use the cores.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

func main() {
	var f struct {
		ts, ours, profile       string
		verify, trace, generate string
		host                    string
		open                    bool
		grow, size              int
	}
	flag.StringVar(&f.ours, "ours", "", "rewind this `directory` within this process; without "+
		"-ts recover it from the loss of stores 2 and 3")
	flag.StringVar(&f.trace, "trace", "", "with -ours: write an execution trace to this `file`, "+
		"and print the serial parts")
	flag.StringVar(&f.profile, "cpuprofile", "cpu.prof", "where the profile of -ours goes")
	flag.StringVar(&f.verify, "verify", "", "read, checksum and decompress the tables of this "+
		"`directory`")
	flag.BoolVar(&f.open, "open", false, "with -verify: open it and read nothing")
	flag.IntVar(&f.grow, "grow", 0, "add this many regions to the store of -ours, each with a "+
		"table that is older than -ts")
	flag.StringVar(&f.generate, "generate", "", "write the stores of site, or of this `case` "+
		"of costs or release, to the directory that follows")
	flag.StringVar(&f.host, "host", "", "run a shell as this `host` of the shape pasted, and "+
		"append its costs to the file that follows")
	flag.IntVar(&f.size, "size", 0, "for -generate")
	flag.StringVar(&f.ts, "ts", "", "T")
	flag.Parse()
	var err error
	t, parsed := strconv.ParseUint(f.ts, 10, 64)
	switch {
	case f.generate != "":
		err = writeOutage(f.generate, f.size, flag.Arg(0))
	case f.host != "":
		err = serveLogin(f.host, flag.Arg(0))
	case f.verify != "":
		err = verifyFloor(f.verify, f.open, runtime.GOMAXPROCS(0))
	case f.ours == "":
		err = bench()
	case parsed != nil && f.ts != "":
		err = fmt.Errorf("-ts: %w", parsed)
	case f.grow > 0:
		err = many.Grow(fsys.NewOS(), f.ours, mvcc.TS(t), f.grow, lostRegions)
	case f.trace != "":
		err = traced(f.ours, mvcc.TS(t), f.trace)
	default:
		err = profile(f.ours, mvcc.TS(t), f.profile)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func env(name, def string) string {
	if v := os.Getenv(name); v != "" {
		return v
	}
	return def
}

func bench() error {
	scale, err := strconv.ParseFloat(env("BENCH_SCALE", "0.2"), 64)
	if err != nil || scale <= 0 {
		return fmt.Errorf("BENCH_SCALE is %q", os.Getenv("BENCH_SCALE"))
	}
	runs, err := strconv.Atoi(env("BENCH_RUNS", "3"))
	if err != nil || runs < 1 {
		return fmt.Errorf("BENCH_RUNS is %q", os.Getenv("BENCH_RUNS"))
	}
	want := strings.Split(os.Getenv("BENCH_SHAPES"), ",")
	if want[0] == "" || slices.Contains(want, pasted.name) ||
		slices.Contains(want, reentered.name) {
		if err := enterOwnNetwork(); err != nil {
			return err
		}
	}
	b := &runner{dir: env("BENCH_DIR", filepath.Join(".cache", "bench")), runs: runs,
		only: os.Getenv("BENCH_ONLY")}
	if b.dir, err = filepath.Abs(b.dir); err != nil {
		return err
	}
	if err := b.build(); err != nil {
		return err
	}
	fmt.Printf("%d cores, scale %g; median of %d; seconds of wall clock (of processor), the "+
		"whole process; rss is the peak\n\n", runtime.NumCPU(), scale, runs)
	onlyNamed := []string{grown.name, largeCluster.name, linked.name, large.name, site.name}
	var failed error
	for _, s := range append(slices.Clone(shapes), release, values, tables, cluster, tenfold,
		grown, largeCluster, linked, large, costs, busy, site, regionsShape, pasted, reentered,
		quick) {
		if named := slices.Contains(want, s.name); !named &&
			(want[0] != "" || slices.Contains(onlyNamed, s.name)) {
			continue
		}
		run := b.shape
		switch s.name {
		case linked.name:
			run = b.manyFiles
		case large.name:
			run = b.large
		case tenfold.name:
			run = b.parallel
		case tables.name:
			run = b.dump
		case release.name:
			run = b.release
		case values.name:
			run = b.values
		case cluster.name, largeCluster.name:
			run = b.cluster
		case quick.name:
			run = b.quick
		case costs.name:
			run = b.costs
		case busy.name:
			run = b.busy
		case site.name:
			run = b.site
		case regionsShape.name:
			run = b.regions
		case reentered.name:
			run = b.reenter
		case pasted.name:
			run = b.pasted
		}
		b.sheet = gate.NewSheet(s.nameAt(scale))
		err := run(s.scaled(scale), scale)
		if err == nil { // a run that has failed must not become a record
			err = b.sheet.Close()
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", s.name, err))
		}
	}
	for _, t := range b.tables {
		fmt.Printf("For docs/comparison.md or tests/bench/README.md, %s\n\n%s\n", t.title, t.text)
	}
	return failed
}

type runner struct {
	dir, gendb, load, peer, ours, self string
	runs                               int
	only                               string // BENCH_ONLY
	tables                             []*table
	sheet                              *gate.Sheet // of the shape that runs
}

// table is a table of docs/comparison.md or tests/bench/README.md.
type table struct{ title, text string }

// table returns the table with a title. A new one begins with head.
func (b *runner) table(title, head string) *table {
	i := slices.IndexFunc(b.tables, func(t *table) bool { return t.title == title })
	if i < 0 {
		i, b.tables = len(b.tables), append(b.tables, &table{title, head})
	}
	return b.tables[i]
}

// add adds a row, and prints it.
func (t *table) add(format string, args ...any) {
	row := fmt.Sprintf(format+"\n", args...)
	t.text += row
	fmt.Print("  ", row)
}

// build compiles the generator and the peers against the installed RocksDB.
func (b *runner) build() error {
	bin := filepath.Join(b.dir, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return err
	}
	b.gendb, b.peer = filepath.Join(bin, "gendb"), filepath.Join(bin, "peer")
	b.load = filepath.Join(bin, "load")
	var err error
	if b.ours, err = filepath.Abs(env("BENCH_BINARY", "bin/tikv-repair")); err != nil {
		return err
	}
	if b.self, err = os.Executable(); err != nil {
		return err
	}
	for _, p := range []string{b.gendb, b.load, b.peer} {
		src := filepath.Join("tests", "bench", "peers", filepath.Base(p)+".cc")
		if newer(p, src, filepath.Join(filepath.Dir(src), "tikvlike.h")) {
			continue
		}
		if out, err := exec.Command("g++", "-O2", "-std=c++23", "-o", p, src, "-lrocksdb",
			"-lpthread").CombinedOutput(); err != nil {
			return fmt.Errorf("compile %s (it needs g++ and librocksdb-dev): %w\n%s", src, err, out)
		}
	}
	return nil
}

// usage is what one process cost.
type usage struct {
	wall, cpu float64 // seconds
	stolen    float64 // seconds in which the host of a virtual machine kept a core from it
	gate.Usage
	saved       int64 // bytes, in the files that it has left in its current directory
	out, errOut string
}

// median runs a side on fresh copies of a store, and leaves what the last one made of it.
func (b *runner) median(dir, work, name string, args ...string) (usage, error) {
	return b.medianOf(func() (usage, error) { return once(dir, work, name, args...) })
}

func (b *runner) medianOf(side func() (usage, error)) (usage, error) {
	medians, err := b.mediansOf(side)
	if err != nil {
		return usage{}, err
	}
	return medians[0], nil
}

// mediansOf returns the median run of each side. The sides take turns, so that a slow minute of the
// machine hits all of them.
func (b *runner) mediansOf(sides ...func() (usage, error)) (medians []usage, _ error) {
	runs := make([][]usage, len(sides))
	for range b.runs {
		for i, side := range sides {
			u, err := side()
			if err != nil {
				return nil, err
			}
			runs[i] = append(runs[i], u)
		}
	}
	for _, all := range runs {
		slices.SortFunc(all, func(a, b usage) int { return cmp.Compare(a.wall, b.wall) })
		medians = append(medians, all[len(all)/2])
	}
	return medians, nil
}

// once runs a program on a fresh copy of a store, whose files are all in the page cache.
func once(dir, work, name string, args ...string) (usage, error) {
	if err := errors.Join(clone(dir, work), warm(work)); err != nil {
		return usage{}, err
	}
	return run(name, args...)
}

func run(name string, args ...string) (usage, error) { return runExpecting(0, name, args...) }

// runExpecting is run for a program that must end with an exit status.
func runExpecting(status int, name string, args ...string) (usage, error) {
	syscall.Sync()
	cmd := exec.Command(name, args...)
	// A rewind saves its deleted rows in the current directory, and would reuse an earlier file.
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return usage{}, err
	}
	defer os.RemoveAll(dir)
	cmd.Dir = dir
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	meter, err := gate.StartMeter()
	if err != nil {
		return usage{}, err
	}
	began, before := time.Now(), stolen()
	err = cmd.Run()
	u := usage{wall: time.Since(began).Seconds(), stolen: stolen() - before, out: out.String(),
		errOut: errs.String()}
	if cmd.ProcessState.ExitCode() != status {
		return u, fmt.Errorf("%s %s: %v, instead of status %d\n%s%s", name, strings.Join(args, " "),
			err, status, out.String(), errs.String())
	}
	u.cpu = (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	if u.Usage, err = meter.Read(cmd); err != nil {
		return u, err
	}
	u.saved, err = treeBytes(dir)
	return u, err
}

// stolen returns the steal time of all cores, in seconds; 0 if the kernel does not tell it.
func stolen() float64 {
	text, _ := os.ReadFile("/proc/stat")
	const column, ticks = 8, 100
	if f := strings.Fields(string(text)); len(f) > column {
		n, _ := strconv.ParseFloat(f[column], 64)
		return n / ticks
	}
	return 0
}

var roundLine = regexp.MustCompile(`round \d+ max_commit_ts (\d+)`)

// generate makes the store unless it is there, and returns the highest commit_ts of each round of
// versions.
func (b *runner) generate(s shape, scale float64) (dir string, rounds []string, err error) {
	dir = filepath.Join(b.dir, fmt.Sprintf("%s-%g", s.name, scale))
	notes := dir + ".rounds"
	text, err := os.ReadFile(notes)
	if err != nil {
		if err := os.RemoveAll(dir); err != nil {
			return "", nil, err
		}
		u, err := run(b.gendb, append([]string{dir}, s.args()...)...)
		if err != nil {
			return "", nil, err
		}
		text = []byte(u.out)
		if err := os.WriteFile(notes, text, 0o644); err != nil {
			return "", nil, err
		}
	}
	for _, m := range roundLine.FindAllStringSubmatch(string(text), -1) {
		rounds = append(rounds, m[1])
	}
	return dir, rounds, nil
}

// generateInChild returns the directory with the stores of site, pasted, busy, or a case of
// costs, release or values. Another process writes them if they are not there: the memory of this
// one would count for later children.
func (b *runner) generateInChild(name string, size int) (string, error) {
	dir := filepath.Join(b.dir, fmt.Sprintf("%s-%d", name, size))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	unfinished := dir + ".new"
	if err := os.RemoveAll(unfinished); err != nil {
		return "", err
	}
	_, err := run(b.self, "-generate", name, "-size", strconv.Itoa(size), unfinished)
	if err != nil {
		return "", err
	}
	return dir, os.Rename(unfinished, dir)
}

// writeOutage is the child of generateInChild. dir is in BENCH_DIR, where build has put its
// programs.
func writeOutage(name string, size int, dir string) error {
	load := filepath.Join(filepath.Dir(dir), "bin", "load")
	if name == site.name {
		return writeSite(load, size, dir)
	}
	if name == pasted.name {
		return writePasted(load, size, dir)
	}
	if name == fleetCase {
		return writeFleet(load, size, dir)
	}
	if name == busy.name {
		return busyStore(size).write(load, dir)
	}
	for _, c := range []releaseCase{{size, false}, {size, true}} {
		if name == c.name() {
			return c.write(load, dir)
		}
	}
	for _, c := range valuesCases {
		if name == c.name {
			return c.write(load, dir)
		}
	}
	return writeCostCase(load, name, size, dir)
}
