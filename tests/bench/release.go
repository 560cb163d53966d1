package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// The shape "release" compares reset, as users type it, with the ways of tikv-ctl and BR. It has
// the cases of genrelease.go, and the stores of shapes.go.

// The goals are multiples of the speed of the better peer, in processor time. They are meant for
// BENCH_SCALE=1 or above: in smaller stores, fixed costs decide.
const flushedGoal, compactedGoal = 3, 1

// rewindCase is one row of the table.
type rewindCase struct {
	title  string
	dir    string
	stores []string // relative to dir
	// ts and safePoint are arguments of reset, and options those of the peer.
	ts, safePoint string
	options       []string
	goal          float64
}

const releaseHead = "| case | the better peer, processor s | `reset` | times as fast | goal " +
	"| cores | MiB | until the file is written, s | file, MB |\n" +
	"|---|---|---|---|---|---|---|---|---|\n"

// release measures all cases.
func (b *runner) release(_ shape, scale float64) error {
	cases, err := b.generateRewinds(scale)
	if err != nil || b.only == "generate" {
		return err
	}
	var took []float64
	for _, c := range cases {
		peer, reset, err := b.measureRewind(c)
		if err != nil {
			return fmt.Errorf("%s: %w", c.title, err)
		}
		b.sheet.TimeGoal(c.title+": times as fast as the better peer", peer.cpu/reset.cpu,
			gate.AtLeast(c.goal))
		b.sheet.MemoryGoal(c.title, reset.Memory, defaultMemory)
		took = append(took, reset.wall)
	}
	growth := took[tenfoldCase] / took[modelCase]
	b.table(release.name, releaseHead).add(
		"\nTen times the updates take %.1f times as long.", growth)
	b.sheet.TimeGoal("growth of the time with the updates", growth, gate.AtMost(mostTimeGrowth))
	return nil
}

// releaseCases are for BENCH_SCALE=1. tenfoldCase is modelCase with ten times the data.
var releaseCases = []releaseCase{{500_000, false}, {400_000, true}, {700_000, true},
	{4_000_000, true}}

const modelCase, tenfoldCase = 1, 3

// generateRewinds writes the stores that are not there yet, and returns all cases.
func (b *runner) generateRewinds(scale float64) (cases []rewindCase, _ error) {
	for _, c := range releaseCases {
		updates, goal := max(releaseTables, int(scale*float64(c.updates))), float64(flushedGoal)
		if c.compacted {
			goal = compactedGoal
		}
		dir, err := b.generateInChild(c.name(), updates)
		if err != nil {
			return nil, err
		}
		cases = append(cases, rewindCase{title: fmt.Sprintf("%d updates, %s", updates, c.name()),
			dir: dir, stores: storeDirs("", replicas), ts: beforeRelease.String(),
			safePoint: safePoint.String(), goal: goal})
	}
	for _, s := range shapes {
		s = s.scaled(scale)
		dir, rounds, err := b.generate(s, scale)
		if err != nil {
			return nil, err
		}
		for _, above := range slices.Sorted(maps.Keys(s.runs)) {
			cases = append(cases, rewindCase{title: s.runs[above], dir: dir, stores: []string{"."},
				ts: rounds[len(rounds)-1-above], safePoint: "1", options: s.options(),
				goal: compactedGoal})
		}
	}
	return cases, nil
}

// measureRewind runs both sides of a case on fresh copies, and adds its row to the table.
func (b *runner) measureRewind(c rewindCase) (peer, reset usage, _ error) {
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	var stores []string
	for _, s := range c.stores {
		stores = append(stores, filepath.Join(work, s))
	}
	like := func(way string) func() (usage, error) {
		return func() (sum usage, err error) {
			err = errors.Join(clone(c.dir, work), warm(work))
			for i := 0; i < len(stores) && err == nil; i++ {
				var u usage
				u, err = run(b.peer, append([]string{way, stores[i], c.ts, "compact=0"},
					c.options...)...)
				sum.wall, sum.cpu = sum.wall+u.wall, sum.cpu+u.cpu
			}
			return sum, err
		}
	}
	used, err := b.mediansOf(like("ctl"), like("br"), func() (usage, error) {
		return once(c.dir, work, b.ours, append([]string{"reset", "--to-ts", c.ts, "--safe-point",
			c.safePoint, "--yes", "--progress=none"}, stores...)...)
	})
	if err != nil {
		return peer, reset, err
	}
	if peer, reset = used[0], used[2]; used[1].cpu < peer.cpu {
		peer = used[1]
	}
	b.sheet.Usage(c.title+", reset", reset.Usage)
	var saving usage
	if strings.Contains(reset.out, " deleted-rows ") { // the file is left to that command
		saving, err = run(b.ours, append([]string{"deleted-rows", "--progress=none"}, stores...)...)
		if err != nil {
			return peer, reset, err
		}
		b.sheet.Usage(c.title+", deleted-rows", saving.Usage)
	}
	b.table(release.name, releaseHead).add(
		"| %s | %.1f | %.2f | %.1f | %g | %.2f | %d | %.1f | %d |",
		c.title, peer.cpu, reset.cpu, peer.cpu/reset.cpu, c.goal, reset.cpu/reset.wall,
		reset.Memory>>20, reset.wall+saving.wall, (reset.saved+saving.saved)/1e6)
	return peer, reset, nil
}
