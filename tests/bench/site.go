package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const siteHead = "| command | seconds | processor, s | read | memory, MiB |\n" +
	"|---|---|---|---|---|\n"

// mostEstimateError is the factor by which a printed estimate may be off.
const mostEstimateError = 2

// site measures the loss of three stores of five at a real size, once, with a cold cache. It fails
// if recover reads too much, or if its estimates are far off.
func (b *runner) site(s shape, _ float64) (failed error) {
	percent, err := strconv.Atoi(env("BENCH_SITE", "100"))
	if err != nil {
		return fmt.Errorf("BENCH_SITE: %w", err)
	}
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
	out.add("| merely reading the files | %.0f | | 1.00 | |", seconds)
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	const rewind = " --to-ts consistent"
	for _, command := range []string{"check", "recover", "recover" + rewind, "recover --quick",
		"recover --quick" + rewind} {
		if err := errors.Join(clone(dir, work), evict(work)); err != nil {
			return err
		}
		args := append(strings.Fields(command), "--progress=none",
			"--safe-point", safePoint.String())
		if command != "check" {
			args = append(args, "--failed-stores=3,4,5", "--yes")
		}
		u, err := run(b.ours, append(args, storeDirs(work, 2)...)...)
		if err != nil {
			return err
		}
		read := float64(u.read) / float64(bytes)
		out.add("| `%s` | %.0f | %.0f | %.2f | %d |", command, u.wall, u.cpu, read, u.rss>>20)
		if command == "recover" {
			failed = judgeEstimates(u, dir)
			if read > mostRead {
				failed = errors.Join(failed, fmt.Errorf("recover reads %.2f times", read))
			}
		}
	}
	fmt.Println()
	return failed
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

// judgeEstimates compares the estimates that recover has printed with the truth. It prints none of
// less than a minute, or less than 1 GiB.
func judgeEstimates(u usage, dir string) (failed error) {
	const lostReplicas = 3
	replica, err := treeBytes(filepath.Join(dir, "1", "db"))
	if err != nil {
		return err
	}
	for _, e := range []struct {
		what         string
		printed      *regexp.Regexp
		truth, least float64
	}{
		{"seconds", timeEstimate, u.wall, 60},
		{"bytes to copy", copyEstimate, lostReplicas * float64(replica), 1 << 30},
	} {
		estimate := min(e.least, e.truth) // the best that silence can mean
		if m := e.printed.FindStringSubmatch(u.out + u.errOut); m != nil {
			n, _ := strconv.ParseFloat(m[1], 64) // the expression has only digits
			estimate = n * units[m[2]]
		}
		fmt.Printf("  %s: estimated %.0f, really %.0f\n", e.what, estimate, e.truth)
		if max(estimate/e.truth, e.truth/estimate) > mostEstimateError {
			failed = errors.Join(failed, fmt.Errorf("the estimate of %s is far off", e.what))
		}
	}
	return failed
}
