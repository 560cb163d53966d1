//go:build linux && amd64

package enginejudge

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/tests/findings"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	etcdjudge "github.com/tikv-repair/tikv-repair/tests/oracle/etcd"
	raftjudge "github.com/tikv-repair/tikv-repair/tests/oracle/raftengine"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

var seeds = flag.String("seeds", "", "seeds and ranges of seeds, such as 7,100-199")

// pinned are seeds that have shown a defect, and that the samples may lack.
const pinned = "631,7000159,7001881,7001974"

// TestEngines plays the seeds of -seeds, or fixed ones. It judges the program that TIKV_REPAIR_TOOL
// names, or that of this checkout.
func TestEngines(t *testing.T) {
	raftjudge.Available(t)
	etcdjudge.Available(t)
	oracle.Available(t, oracle.Versions()...)
	const whole, sample = 1000, 100
	first := fixtures.Offset(whole/sample)*sample + 1
	chosen := parseSeeds(t, cmp.Or(*seeds,
		fmt.Sprint(pinned, ",", first, "-", first+fixtures.Sample(sample, whole)-1)))
	tool := os.Getenv("TIKV_REPAIR_TOOL")
	if tool == "" {
		tool = filepath.Join(t.TempDir(), "tikv-repair")
		build := exec.Command("go", "build", "-buildvcs=false", "-o", tool, "../../cmd/tikv-repair")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	var mu sync.Mutex
	var results []result
	found := findings.NewList(t)
	t.Cleanup(func() { printTally(results) })
	for _, seed := range chosen {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := play(t, tool, seed)
			if harmsRow, isFinding := findingKinds[r.outcome]; isFinding {
				found.Add(findings.Kind{Name: string(r.outcome), HarmsRow: harmsRow},
					fmt.Sprintf("%s, %s at %s: %s\n%s", r.library, r.fault, r.moment, r.why,
						r.story),
					fmt.Sprint("make engines ENGINES=", seed))
			} else if len(chosen) == 1 {
				t.Log(r.story)
			}
			mu.Lock()
			defer mu.Unlock()
			results = append(results, r)
		})
	}
}

func parseSeeds(t *testing.T, text string) (all []uint64) {
	for part := range strings.SplitSeq(text, ",") {
		var first, last uint64
		if n, _ := fmt.Sscanf(part, "%d-%d", &first, &last); n == 0 {
			t.Fatalf("%q is no seed, and no range of seeds", part)
		}
		for seed := first; seed <= max(first, last); seed++ {
			all = append(all, seed)
		}
	}
	return all
}

// printTally prints the outcomes and the moments of the faults for each library.
func printTally(results []result) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	printCounts(w, results, func(r result) string { return string(r.outcome) })
	printCounts(w, results, func(r result) string { return "at " + r.moment })
	w.Flush()
}

func printCounts(w *tabwriter.Writer, results []result, rowOf func(result) string) {
	counts := map[string]map[libraryName]int{}
	for _, r := range results {
		if counts[rowOf(r)] == nil {
			counts[rowOf(r)] = map[libraryName]int{}
		}
		counts[rowOf(r)][r.library]++
	}
	fmt.Fprintf(w, "\t%s\t%s\t%s\n", raftEngineName, rocksDBName, etcdName)
	for _, row := range slices.Sorted(maps.Keys(counts)) {
		n := counts[row]
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\n", row, n[raftEngineName], n[rocksDBName], n[etcdName])
	}
	fmt.Fprintln(w)
}

// inNamespaces is set in the environment of the process that runs the tests.
const inNamespaces = "ENGINE_JUDGE_NAMESPACES"

// TestMain runs the tests in namespaces of their own: for the mounts, and for the ports of etcd.
func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	switch {
	case os.Getenv(asLauncher) != "":
		err = launch()
	case testing.Short():
		m.Run()
	case os.Getenv(inNamespaces) == "":
		err = runInNamespaces()
	default:
		if err = raiseLoopback(); err == nil {
			m.Run()
		}
	}
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(failed.ExitCode())
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "the judge needs namespaces and seccomp:", err)
		os.Exit(1)
	}
}

func runInNamespaces() error {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inNamespaces+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL,
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNS | unix.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}}
	runtime.LockOSThread() // Pdeathsig follows the thread
	return cmd.Run()
}

func raiseLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}
