package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

var isBenchmark = flag.Bool("timed", false, "measure the costs, as make bench does")

// A store of 100,000 tables opens and answers at the cost of its MANIFEST and one read a table, and
// no more descriptors are open than a shell allows. What exactly is read is seen in tests/many.
func TestManyTables(t *testing.T) {
	fixtures.Long(t)
	manyTables := fixtures.Sample(10_000, 100_000)
	dir := filepath.Join(fixtures.Dir(t, "single-levels"), "data")
	var last *exec.Cmd
	run := func(into any, args ...string) time.Duration {
		t.Helper()
		args = append(args, "--json", "--progress=none", dir)
		cmd := exec.Command("sh", append([]string{"-c", `ulimit -n 512 && exec tikv-repair "$@"`,
			"sh"}, args...)...)
		cmd.Dir = t.TempDir() // for the file of deleted rows
		last = cmd
		var out, errs bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &errs
		began := time.Now()
		if err := cmd.Run(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, errs.String())
		}
		took := time.Since(began)
		if err := json.Unmarshal(out.Bytes(), into); err != nil {
			t.Fatal(err)
		}
		cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		t.Logf("%s took %.2f s, %.2f s of processor", args[0], took.Seconds(), cpu.Seconds())
		return cpu
	}
	inspect := func() time.Duration { return run(new(any), "inspect") }
	// The start of the process is no cost of the tables. With few of them, it would decide.
	start := leastOfThree(inspect)
	ts := mvcc.TS(fixtures.Facts(t, "single-levels").T3)
	if err := many.Link(fsys.NewOS(), dir, ts, manyTables); err != nil {
		t.Fatal(err)
	}
	if !*isBenchmark {
		inspect()
		return
	}
	cpu := leastOfThree(inspect) - start
	meter := must(gate.StartMeter())
	inspect()
	used, sheet := must(meter.Read(last)), gate.NewSheet(fmt.Sprint("open ", manyTables, " SSTs"))
	sheet.Usage("inspect", used)
	sheet.Value("inspect: calls that read", gate.Calls, used.Reads)
	// How fast a machine is says nothing about the tool: the measure is what it takes to open each
	// file once and to read its end. The tool decodes what it reads, too.
	floor := leastOfThree(func() time.Duration {
		return readEnds(t, filepath.Join(dir, "db"), manyTables)
	})
	sheet.TimeGoal("times the processor time of reading their ends", cpu.Seconds()/floor.Seconds(),
		gate.AtMost(3))
	if err := sheet.Close(); err != nil {
		t.Error(err)
	}
}

// leastOfThree repeats a measurement, because a cold cache or other processes only add to it.
func leastOfThree(measure func() time.Duration) time.Duration {
	return min(measure(), measure(), measure())
}

// readEnds opens all tables one after the other, reads the last 8 KiB of each, and returns the
// processor time.
func readEnds(t *testing.T, db string, tables int) time.Duration {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(db, "*.sst"))
	if err != nil || len(names) < tables {
		t.Fatal(len(names), err)
	}
	before := processorTime(t)
	buf := make([]byte, 8<<10)
	for _, name := range names {
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		st, err := f.Stat()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.ReadAt(buf, max(0, st.Size()-int64(len(buf)))); err != nil && err != io.EOF {
			t.Fatal(err)
		}
		f.Close()
	}
	floor := processorTime(t) - before
	t.Logf("to read the ends of %d tables takes %.2f s of processor", len(names), floor.Seconds())
	return floor
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
