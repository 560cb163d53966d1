// Command spread makes the stores 1, 2, … of one cluster: spread REGIONS DIR…. Each region has ten
// rows and three replicas. One of the rows has changed after T.
package main

import (
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// toTS is the T of fifty.sh.
const toTS = 470610466663301130

func main() {
	if len(os.Args) < 5 {
		log.Fatal("usage: spread REGIONS DIR DIR DIR…")
	}
	if err := spread(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func spread(regions string, dirs []string) error {
	n, err := strconv.Atoi(regions)
	if err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "spread")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	if err := fixtures.Unpack("single-default", tmp); err != nil {
		return err
	}
	fs, first := fsys.NewOS(), filepath.Join(tmp, "data")
	if err := many.Grow(fs, first, toTS, n, 0); err != nil {
		return err
	}
	if err := many.Update(fs, first, toTS, n); err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := exec.Command("cp", "-a", "--sparse=always", first, dir).Run(); err != nil {
			return errs.IO("copy", dir, err)
		}
	}
	return many.Spread(fs, dirs)
}
