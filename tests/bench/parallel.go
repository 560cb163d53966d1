package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const parallelHead = "| command | seconds | cores in use | waits for the disk | serial share " +
	"| speed on 32 cores, computed |\n|---|---|---|---|---|---|\n"

// parallel measures how reset and recover use the cores, on one store of ten times the usual size.
func (b *runner) parallel(s shape, scale float64) error {
	const above = 3
	store, rounds, err := b.generate(s, scale)
	if err != nil {
		return err
	}
	stores := filepath.Join(b.dir, fmt.Sprintf("%s-%g", largeCluster.name, scale))
	_, err = b.generateCluster(stores, sizeOf(largeCluster, scale))
	if err != nil || b.only == "generate" {
		return err
	}
	t := rounds[len(rounds)-1-above]
	fmt.Printf("%s: %s\n", s.name, s.what)
	if err := b.cores(store, []string{"-ts", t}, "reset", "--to-ts", t, "--safe-point",
		"1"); err != nil {
		return err
	}
	defer fmt.Println()
	return b.cores(storeDirs(stores, 1)[0], nil, "recover", "--failed-stores", "2,3")
}

// cores adds the row of one command. here are the flags with which this program does the same.
func (b *runner) cores(dir string, here []string, args ...string) error {
	work, trace := filepath.Join(b.dir, "work"), filepath.Join(b.dir, "trace")
	defer os.RemoveAll(work)
	defer os.Remove(trace)
	u, err := b.median(dir, work, b.ours, append(args, "--yes", "--progress=none", work)...)
	if err != nil {
		return err
	}
	if err := clone(dir, work); err != nil {
		return err
	}
	traced, err := run(b.self, append(here, "-ours", work, "-trace", trace)...)
	if err != nil {
		return err
	}
	_, text, _ := strings.Cut(traced.out, sharesTitle)
	var s shares
	if _, err := fmt.Sscanf(text, sharesFormat, &s.work, &s.serial, &s.idle, &s.many); err != nil {
		return fmt.Errorf("no shares in %q: %w", traced.out, err)
	}
	b.table("cores", parallelHead).add(
		"| `%s` | %.1f | %.2f | %.1f s | %.1f %% | %.0f times one core |", args[0], u.wall,
		u.cpu/u.wall, s.idle, 100*s.serial/s.work, s.work/s.many)
	return nil
}
