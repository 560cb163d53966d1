package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// manyFiles measures what opening a store of very many tables costs.
func (b *runner) manyFiles(s shape, scale float64) error {
	small, rounds, err := b.generate(s, scale)
	if err != nil {
		return err
	}
	dir := small + ".linked"
	if _, err := os.Stat(filepath.Join(dir, "db", "CURRENT")); err != nil {
		if err := clone(small, dir); err != nil {
			return err
		}
		oldest, err := strconv.ParseUint(rounds[s.versions-1], 10, 64)
		if err != nil {
			return err
		}
		if err := many.Link(fsys.NewOS(), dir, mvcc.TS(oldest), manyTables); err != nil {
			return err
		}
	}
	fmt.Printf("%s: %s\n", s.name, s.what)
	var u usage
	for range 2 { // the first one may find the directory's entries on the disk
		u, err = run(b.ours, "inspect", "--json", "--progress=none", dir)
		if err != nil {
			return err
		}
		fmt.Printf("  inspect %7.3f s (%6.3f)  rss %4d MB\n", u.wall, u.cpu, u.Memory>>20)
	}
	b.sheet.Usage("inspect", u.Usage)
	fmt.Println()
	return nil
}
