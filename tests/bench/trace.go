package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// manyCores is the size of the host whose speed the trace predicts.
const manyCores = 32

// shares is what an execution trace tells of a run with manyCores threads. A goroutine is ready if
// it runs, waits for a core, or is in a system call that does not wait for the disk.
type shares struct {
	work   float64 // seconds of processor time
	serial float64 // seconds in which only one goroutine was ready
	idle   float64 // seconds in which none was: waits for the disk
	many   float64 // seconds that manyCores would take for the work
	// where has the part of many that is not spread over all cores, by the function that ran.
	where map[string]float64
}

// goroutine is the state of one goroutine of the program.
type goroutine struct {
	at    string  // the place of its last event
	spent float64 // of shares.where, since its last event with a stack
}

var transition = regexp.MustCompile(`StateTransition Time=(\d+) GoID=(\d+) (\w+)->(\w+)`)

// has tells whether a stack has a function with one of some words in its name.
func has(stack []string, words ...string) bool {
	return slices.ContainsFunc(stack, func(f string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(f, w) })
	})
}

// diskWaits are in the stack of a system call that waits for the disk. All other files are in the
// page cache.
var diskWaits = []string{"Fsync", "fsync", "Fdatasync", "fdatasync", "base.(*direct", "signal_recv"}

// readTrace measures a trace that was made on a number of cores.
func readTrace(file string, cores int) (*shares, error) {
	cmd := exec.Command("go", "tool", "trace", "-d=parsed", file)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	s, err := measure(out, cores)
	return s, cmp.Or(err, cmd.Wait())
}

// measure reads the events as "go tool trace" prints them: a line, and then lines with stacks.
func measure(r io.Reader, cores int) (*shares, error) {
	s := &shares{where: map[string]float64{}}
	all, ready := map[string]*goroutine{}, map[*goroutine]bool{}
	var now int64
	take := func(event, stack []string) {
		at, _ := strconv.ParseInt(event[1], 10, 64)
		if now != 0 {
			s.pass(float64(at-now)/1e9, ready, cores)
		}
		now = at
		g := all[event[2]]
		if g == nil {
			g = &goroutine{}
			all[event[2]] = g
		}
		if place := placeOf(stack); place != "" && event[3] == "Running" {
			g.at = place
		}
		to := event[4]
		if g.at != "" || to == "NotExist" {
			s.where[cmp.Or(g.at, "other")] += g.spent
			g.spent = 0
		}
		switch {
		case len(stack) > 0 && event[3] == "NotExist" && strings.HasPrefix(stack[0], "runtime"):
			g.at = "runtime"
		case g.at == "runtime": // the garbage collector runs wherever a core is free
		case to == "Running", to == "Runnable",
			to == "Syscall" && event[3] == "Running" && !has(stack, diskWaits...),
			// ZSTD has one decoder for each core, so this is a wait for a core.
			to == "Waiting" && has(stack, "zstd.(*Decoder).DecodeAll"):
			ready[g] = true
			return
		}
		delete(ready, g)
	}
	var event, stack []string
	lines := bufio.NewScanner(r)
	for own := false; lines.Scan(); {
		switch l := lines.Text(); {
		case strings.HasPrefix(l, "M="):
			if event != nil {
				take(event, stack)
			}
			event, stack = transition.FindStringSubmatch(l), nil
		case strings.HasSuffix(l, "Stack="):
			own = l == "TransitionStack="
		case own && len(l) > 1 && l[0] == '\t' && l[1] != '\t':
			name, _, _ := strings.Cut(l[1:], " @")
			stack = append(stack, name)
		}
	}
	if s.work == 0 {
		return nil, fmt.Errorf("the trace has no events that this program knows")
	}
	return s, lines.Err()
}

// pass accounts for some seconds in which the same goroutines were ready.
func (s *shares) pass(seconds float64, ready map[*goroutine]bool, cores int) {
	n := len(ready)
	if n == 0 {
		s.idle += seconds
		return
	}
	work := seconds * float64(min(n, cores))
	s.work += work
	s.many += work / float64(min(n, manyCores))
	if n == 1 {
		s.serial += seconds
	}
	if n < manyCores {
		for g := range ready {
			g.spent += (work/float64(n) - work/manyCores) / float64(n)
		}
	}
}

var (
	ownFunc = regexp.MustCompile(`^github.com/tikv-repair/tikv-repair/(.*)`)
	// lowFunc matches what many steps of a repair call.
	lowFunc = regexp.MustCompile(`^(engine/|mvcc|raftstate)`)
)

// placeOf names the innermost functions of a stack that belong to a step of a repair. If there is
// none, it names the innermost function of the program.
func placeOf(stack []string) string {
	var steps, low []string
	for _, f := range stack {
		if m := ownFunc.FindStringSubmatch(f); m != nil && lowFunc.MatchString(m[1]) {
			low = append(low, m[1])
		} else if m != nil {
			steps = append(steps, path.Base(m[1]))
		}
	}
	if steps == nil && low != nil {
		return low[0]
	}
	return strings.Join(steps[:min(len(steps), 3)], " < ")
}

const (
	sharesTitle  = "The trace has "
	sharesFormat = "%f s of work, %f s serial, %f s of waits for the disk; %f s on many cores\n"
)

// print prints the shares, and the places that keep most cores idle.
func (s *shares) print() {
	fmt.Printf(sharesTitle+sharesFormat, s.work, s.serial, s.idle, s.many)
	places := slices.SortedFunc(maps.Keys(s.where), func(a, b string) int {
		return cmp.Compare(s.where[b], s.where[a])
	})
	for _, p := range places[:min(20, len(places))] {
		fmt.Printf("  %7.3f s  %s\n", s.where[p], p)
	}
}
