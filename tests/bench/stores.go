package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

const replicas = 3

// stores compares the reset of one store with that of all replicas, which it also compares.
func (b *runner) stores(s shape, scale float64) error {
	dir, work := filepath.Join(b.dir, s.name), filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var t string
	var dirs []string
	for i := range replicas + 1 { // store 0 is the one that is alone
		one := s
		one.name = fmt.Sprintf("%s/%d", s.name, i)
		var more []string
		if i > 0 {
			more = []string{fmt.Sprint("store=", i), fmt.Sprint("stores=", replicas)}
		}
		from, rounds, err := b.generate(one, scale, more...)
		if err != nil {
			return err
		}
		t = rounds[len(rounds)-1-recentRounds]
		dirs = append(dirs, filepath.Join(work, filepath.Base(from)))
	}
	fmt.Printf("%s: %s\n", s.name, s.what)
	args := []string{"reset", "--to-ts", t, "--safe-point", "1", "--yes", "--json",
		"--progress=none", savesNoRows}
	var took []float64
	for _, of := range [][]string{dirs[:1], dirs[1:]} {
		u, err := b.median(dir, work, b.ours, slices.Concat(args, of)...)
		if err != nil {
			return err
		}
		took = append(took, u.wall)
		fmt.Printf("  %d stores %7.2f s (%6.2f)  rss %4d MB\n", len(of), u.wall, u.cpu, u.rss>>20)
	}
	fmt.Printf("  %d stores take %.1f times as long as one\n\n", replicas, took[1]/took[0])
	return nil
}
