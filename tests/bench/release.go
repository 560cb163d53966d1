package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
)

// The shape "release" measures reset as users type it, on three replicas with a schema of TiDB.
// genrelease.go writes the stores.

// The goals. The shape fails if it misses one at BENCH_SCALE=1 or above.
const (
	// mostSavingCPU bounds the processor time, as a multiple of that without the file.
	mostSavingCPU = 3
	// mostReadsPerRow bounds the calls that read a file, for each row of the scattered updates.
	mostReadsPerRow = 5
)

// releaseCase has the numbers of old rows and of updates.
type releaseCase struct{ rows, updates int }

// releaseCases return a case by its name, for a number of updates.
var releaseCases = map[string]func(updates int) releaseCase{
	"dense":     func(updates int) releaseCase { return releaseCase{2 * updates, updates} },
	"scattered": func(updates int) releaseCase { return releaseCase{1200 * updates, updates} },
}

// releaseResult has the sides of one case.
type releaseResult struct {
	ctl                     usage // of all stores, one after the other
	saving, dryRun, plain   usage // reset by default, with --dry-run, and without the file
	floor                   usage // of the file
	readsPerRow, ofEstimate float64
}

const releaseHead = "| updates | a, s | c, s | a/c | c, no file | a/c, no file " +
	"| processor, times no file | `--dry-run`, s | file, MB | its floor, s | reads per row " +
	"| estimate / truth | MiB |\n|---|---|---|---|---|---|---|---|---|---|---|---|---|\n"

// release measures the dense case at two sizes, and the scattered one.
func (b *runner) release(_ shape, scale float64) error {
	const denseUpdates, scatteredUpdates = 400_000, 2000
	dense, denseErr := b.measureRelease("dense", int(scale*denseUpdates))
	tenfold, tenfoldErr := b.measureRelease("dense", int(scale*denseUpdates)*grownBy)
	scattered, err := b.measureRelease("scattered", max(1, int(scale*scatteredUpdates)))
	fmt.Println()
	if err := errors.Join(denseErr, tenfoldErr, err); err != nil || b.only == "generate" ||
		scale < 1 { // in smaller stores, fixed costs decide
		return err
	}
	var missed error
	check := func(holds bool, goal string) {
		if !holds {
			missed = errors.Join(missed, errors.New("missed the goal: "+goal))
		}
	}
	check(dense.saving.wall <= dense.ctl.wall, "as fast as tikv-ctl's way")
	check(dense.saving.cpu <= mostSavingCPU*dense.plain.cpu, "the processor time")
	check(dense.dryRun.wall <= dense.saving.wall, "a dry run is no slower than the repair")
	check(scattered.readsPerRow <= mostReadsPerRow, "the reads for each row")
	check(tenfold.saving.wall <= mostTimeGrowth*dense.saving.wall, "the time of the tenfold case")
	check(tenfold.saving.rss <= defaultMemory, "the memory of the tenfold case")
	for _, r := range []releaseResult{dense, tenfold} {
		check(max(r.ofEstimate, 1/r.ofEstimate) <= mostEstimateError, "the preview's estimate")
	}
	return missed
}

// measureRelease runs all sides of a case, and adds its row to the table.
func (b *runner) measureRelease(name string, updates int) (r releaseResult, _ error) {
	dir, err := b.generateInChild(name, updates)
	if err != nil || b.only == "generate" {
		return r, err
	}
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	reset := func(flags ...string) (usage, error) {
		return once(dir, work, b.ours, slices.Concat([]string{"reset", "--to-ts",
			beforeRelease.String(), "--safe-point", safePoint.String(), "--progress=none"},
			flags, storeDirs(work, replicas))...)
	}
	used, err := b.mediansOf(
		func() (usage, error) { return b.rewindLikeCtl(dir, work) },
		func() (usage, error) { return reset("--yes") },
		func() (usage, error) { return reset("--yes", savesNoRows) },
		func() (usage, error) { return reset("--dry-run") })
	if err != nil {
		return r, err
	}
	r.ctl, r.saving, r.plain, r.dryRun = used[0], used[1], used[2], used[3]
	estimate := plannedTime.FindStringSubmatch(r.saving.out)
	if r.saving.saved == 0 || estimate == nil {
		return r, fmt.Errorf("the repair has saved no file, or has no estimate:\n%s", r.saving.out)
	}
	if r.floor, err = b.measureFileFloor(r.saving.saved); err != nil {
		return r, err
	}
	number, _ := strconv.ParseFloat(estimate[1], 64) // the expression has only digits
	r.ofEstimate = number * units[estimate[2]] / r.saving.afterPlan
	r.readsPerRow = float64(r.saving.reads) / float64(updates)
	b.table(release.name, releaseHead).add(
		"| %d, %s | %.1f | %.1f | %.2f | %.1f | %.1f | %.1f | %.1f | %d | %.1f | %.2f | %.1f | %d |",
		updates, name, r.ctl.wall, r.saving.wall, r.ctl.wall/r.saving.wall, r.plain.wall,
		r.ctl.wall/r.plain.wall, r.saving.cpu/r.plain.cpu, r.dryRun.wall, r.saving.saved/1e6,
		r.floor.wall, r.readsPerRow, r.ofEstimate, r.saving.rss>>20)
	return r, nil
}

// plannedTime finds the estimate in the last line of a preview.
var plannedTime = regexp.MustCompile(`(?m)^Plan: .*, about (\d+) (s|min)`)

// rewindLikeCtl rewinds fresh copies of the stores in the way of tikv-ctl, without a compaction.
func (b *runner) rewindLikeCtl(dir, work string) (sum usage, _ error) {
	if err := errors.Join(clone(dir, work), warm(work)); err != nil {
		return sum, err
	}
	for _, store := range storeDirs(work, replicas) {
		u, err := run(b.peer, "ctl", store, beforeRelease.String(), "compact=0")
		if err != nil {
			return sum, err
		}
		sum.wall, sum.cpu = sum.wall+u.wall, sum.cpu+u.cpu
	}
	return sum, nil
}
