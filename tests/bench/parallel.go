package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const parallelHead = "| command | seconds | cores in use | taken by the host | serial share " +
	"| speed on 32 cores, computed |\n|---|---|---|---|---|---|\n"

// parallel measures how reset and recover use the cores, on one store of ten times the usual size.
func (b *runner) parallel(s shape, scale float64) error {
	const above = 3
	store, rounds, err := b.generate(s, scale)
	if err != nil {
		return err
	}
	fmt.Printf("%s: %s\n", s.name, s.what)
	defer fmt.Println()
	t := rounds[len(rounds)-1-above]
	if err := b.cores("`reset`", store, []string{"-ts", t}, "reset", "--to-ts", t, "--safe-point",
		"1", savesNoRows); err != nil {
		return err
	}
	rows := sizeOf(cluster, scale)
	rows.rows, rows.stores = grownBy*rows.rows, 1
	for _, c := range []struct {
		name, what string
		size       clusterSize
	}{{"cluster-rows", "rows", rows}, {largeCluster.name, "regions", sizeOf(largeCluster, scale)}} {
		dir := filepath.Join(b.dir, fmt.Sprintf("%s-%g", c.name, scale))
		if _, err := b.generateCluster(dir, c.size); err != nil {
			return err
		}
		if err := b.cores("`recover`, ten times the "+c.what, storeDirs(dir, 1)[0], nil, "recover",
			"--failed-stores", "2,3"); err != nil {
			return err
		}
	}
	return nil
}

// cores adds the row of one command. here are the flags with which this program does the same.
func (b *runner) cores(name, dir string, here []string, args ...string) error {
	if b.only == "generate" {
		return nil
	}
	work, trace := filepath.Join(b.dir, "work"), filepath.Join(b.dir, "trace")
	defer os.RemoveAll(work)
	defer os.Remove(trace)
	u, err := b.median(dir, work, b.ours, append(args, "--yes", "--progress=none", work)...)
	if err != nil {
		return err
	}
	b.sheet.Usage(name, u.Usage)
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
		"| %s | %.1f | %.2f | %.2f | %.1f %% | %.0f times one core |", name, u.wall,
		u.cpu/u.wall, u.stolen/u.wall, 100*s.serial/s.work, s.work/s.many)
	return nil
}
