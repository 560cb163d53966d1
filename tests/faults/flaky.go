package faults

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// On a flaky disk, a read fails once and then works. The program must not take that for damage: it
// would delete records that are still there.
//
// Nearly all reads come from a few loops. So the failing read is chosen by its call stack, which
// gives a rare read the same chance as a frequent one.

// failuresPerOutage is how many call stacks get a failing read, each in a run of its own.
const failuresPerOutage = 10

// statusIO is the exit status after a failed file operation.
const statusIO = 8

// errFlaky is the error of the failing read. EIO would stand for a bad sector, which stays bad.
const errFlaky = syscall.ESTALE

// callStack has the program counters of a read's callers. Unused ones are 0.
type callStack [48]uintptr

// String names the callers that belong to this project, one in each line.
func (s callStack) String() string {
	var b strings.Builder
	frames := runtime.CallersFrames(s[:])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if _, name, ours := strings.Cut(frame.Function, "/tikv-repair/tikv-repair/"); ours {
			fmt.Fprintf(&b, "\n\t%s:%d", name, frame.Line)
		}
	}
	return b.String()
}

// flakyDisk watches the reads of one run, and lets at most one of them fail.
type flakyDisk struct {
	failAt callStack // the first read from here fails; the zero value matches none

	mu     sync.Mutex
	stacks []callStack // of the reads so far, each once
}

func (d *flakyDisk) inject(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != errorfs.OpIsRead {
		return nil
	}
	var stack callStack
	runtime.Callers(2, stack[:])
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Contains(d.stacks, stack) {
		return nil
	}
	d.stacks = append(d.stacks, stack)
	if stack == d.failAt {
		return errFlaky
	}
	return nil
}

// judgeFlakyReads makes dry runs of recover with the arguments so far, each with one failing read.
// Such a run must end with that error, or come to the same result as a run on a sound disk.
func (p *person) judgeFlakyReads() {
	args := slices.Concat([]string{string(byRecover)}, p.planFlags(), p.moreArgs, p.dirs(),
		[]string{"--dry-run", "--json", "--threads=1", "--progress=none"})
	if p.quick {
		args = append(args, "--quick")
	}
	var sound flakyDisk
	want := p.runOnFlakyDisk(&sound, args)

	order := rand.New(rand.NewPCG(p.seed, uint64(p.runs))).Perm(len(sound.stacks))
	for _, i := range order[:min(len(order), failuresPerOutage)] {
		stack := sound.stacks[i]
		got := p.runOnFlakyDisk(&flakyDisk{failAt: stack}, args)
		if got.status == statusIO && got.says(errFlaky.Error()) {
			continue
		}
		if got.status != want.status || got.stdout != want.stdout {
			p.find(flakyReadMatters, "status %d, on a sound disk %d; %s%s", got.status, want.status,
				describeFirstDifference(got.stdout, want.stdout), stack)
		}
	}
}

// runOnFlakyDisk runs a command on a copy of the cluster, always at the same time. It has a
// goroutine of its own, so that the call stacks do not depend on the caller.
func (p *person) runOnFlakyDisk(disk *flakyDisk, args []string) (s screen) {
	fs := memfs.New(errorfs.Wrap(clone(p.t, p.mem), errorfs.InjectorFunc(disk.inject)))
	var running sync.WaitGroup
	running.Go(func() {
		s.status, s.stdout, s.stderr = p.program(fs, p.network, p.life.now.Time().Add(24*time.Hour),
			slices.Clone(args))
	})
	running.Wait()
	s.stdout = varyingFields.ReplaceAllString(s.stdout, "")
	return s
}

// varyingFields matches what differs in the --json of two runs with the same result.
var varyingFields = regexp.MustCompile(`"(plan_id|hash|seconds|bytes_read)": .*`)

func describeFirstDifference(got, want string) string {
	gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			return fmt.Sprintf("line %d is %#.200q instead of %#.200q", i+1, gotLines[i],
				wantLines[i])
		}
	}
	return fmt.Sprintf("%d lines instead of %d", len(gotLines), len(wantLines))
}
