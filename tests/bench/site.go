package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

const siteHead = "| command | seconds | processor, s | read | times `inspect` | memory, MiB |\n" +
	"|---|---|---|---|---|---|\n"

// mostEstimateError is the factor by which a printed estimate may be off.
const mostEstimateError = 2

// siteCommand is a row of the table. ofStores and ofInspect bound the bytes that it reads, as
// multiples of the size of the stores, and of what inspect reads; 0: no bound.
type siteCommand struct {
	name, flags         string
	ofStores, ofInspect float64
	status              int
}

// siteCommands begins with inspect, which only opens the stores.
func siteCommands() []siteCommand {
	known := " --safe-point " + safePoint.String()
	repair := known + " --failed-stores=3,4,5 --yes"
	from, to := ago(4500*time.Millisecond), ago(3*time.Second) // all regions have reached that
	// Two replicas of five cannot prove that no write is missing.
	const unproven = 2
	return []siteCommand{
		{name: "inspect"},
		{name: "check --quick", flags: known, ofInspect: 2},
		{name: "check", flags: known, ofStores: mostRead},
		{name: "diff", flags: fmt.Sprintf("%s --from %s --to %s", known, from, to), ofInspect: 2,
			status: unproven},
		{name: "history", flags: fmt.Sprintf(" --since %s --until %s", from, to), ofInspect: 2,
			status: unproven},
		{name: "recover", flags: repair, ofStores: mostRead},
		{name: "recover --to-ts consistent", flags: repair},
		{name: "recover --quick", flags: repair},
		{name: "recover --quick --to-ts consistent", flags: repair},
	}
}

// site measures the loss of three stores of five, at a fifth of a real size and at the full one.
func (b *runner) site(s shape, _ float64) (failed error) {
	for size := range strings.SplitSeq(env("BENCH_SITE", "20,100"), ",") {
		percent, err := strconv.Atoi(size)
		if err != nil {
			return fmt.Errorf("BENCH_SITE: %w", err)
		}
		failed = errors.Join(failed, b.measureSite(s, percent))
	}
	return failed
}

// measureSite runs each command once, with a cold cache.
func (b *runner) measureSite(s shape, percent int) error {
	dir, err := b.generateInChild(s.name, percent)
	if err != nil || b.only == "generate" {
		return err
	}
	bytes, err := treeBytes(dir)
	if err != nil {
		return err
	}
	out := b.table(fmt.Sprintf("%s: %.1f GB in each of two stores", s.name, float64(bytes)/2e9),
		siteHead)
	seconds, err := timeReading(dir)
	if err != nil {
		return err
	}
	out.add("| merely reading the files | %.0f | | 1.00 | | |", seconds)
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	var opening float64 // the bytes that inspect reads
	for _, c := range siteCommands() {
		if err := errors.Join(clone(dir, work), evict(work)); err != nil {
			return err
		}
		args := strings.Fields(c.name + c.flags + " --progress=none")
		u, err := runExpecting(c.status, b.ours, append(args, storeDirs(work, 2)...)...)
		if err != nil {
			return err
		}
		opening = cmp.Or(opening, float64(u.Read))
		ofStores, ofInspect := float64(u.Read)/float64(bytes), float64(u.Read)/opening
		out.add("| `%s` | %.0f | %.0f | %.2f | %.1f | %d |", c.name, u.wall, u.cpu, ofStores,
			ofInspect, u.Memory>>20)
		name := fmt.Sprintf("%d %%, %s", percent, c.name)
		b.sheet.Usage(name, u.Usage)
		if c.ofStores > 0 {
			b.sheet.Goal(name+": passes over the stores", ofStores, gate.AtMost(c.ofStores))
		}
		if c.ofInspect > 0 {
			b.sheet.Goal(name+": times the reads of inspect", ofInspect, gate.AtMost(c.ofInspect))
		}
		if c.name == "recover" {
			if err := b.noteEstimates(name, u, dir); err != nil {
				return err
			}
		}
	}
	fmt.Println()
	return nil
}

// timeReading returns the seconds in which two threads read the stores from the disk.
func timeReading(dir string) (float64, error) {
	if err := evict(dir); err != nil {
		return 0, err
	}
	began := time.Now()
	var readers errgroup.Group
	for _, store := range storeDirs(dir, 2) {
		readers.Go(func() error { return warm(store) })
	}
	err := readers.Wait()
	return time.Since(began).Seconds(), err
}

var (
	timeEstimate = regexp.MustCompile(`Reading all .*? takes about ([\d.]+) (s|min)`)
	copyEstimate = regexp.MustCompile(`TiKV then copies about ([\d.]+)(GiB)`)
	units        = map[string]float64{"s": 1, "min": 60, "GiB": 1 << 30}
)

// noteEstimates compares the estimates that recover has printed with the truth. It prints none of
// less than a minute, or less than 1 GiB.
func (b *runner) noteEstimates(name string, u usage, dir string) error {
	const lostReplicas = 3
	replica, err := treeBytes(filepath.Join(dir, "1", "db"))
	if err != nil {
		return err
	}
	for _, e := range []struct {
		what         string
		printed      *regexp.Regexp
		truth, least float64
		note         func(string, float64, gate.Bound)
	}{
		{"seconds", timeEstimate, u.wall, 60, b.sheet.TimeGoal},
		{"bytes to copy", copyEstimate, lostReplicas * float64(replica), 1 << 30, b.sheet.Goal},
	} {
		estimate := min(e.least, e.truth) // the best that silence can mean
		if m := e.printed.FindStringSubmatch(u.out + u.errOut); m != nil {
			n, _ := strconv.ParseFloat(m[1], 64) // the expression has only digits
			estimate = n * units[m[2]]
		}
		fmt.Printf("  %s: estimated %.0f, really %.0f\n", e.what, estimate, e.truth)
		e.note(name+": error of the estimated "+e.what, max(estimate/e.truth, e.truth/estimate),
			gate.AtMost(mostEstimateError))
	}
	return nil
}
