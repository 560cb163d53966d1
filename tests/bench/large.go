package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const (
	// maxMemory is the peak of a command on a store of any size.
	maxMemory = 1 << 30
	// lostRegions is the number of regions that lose their quorum, in each store.
	lostRegions = 100
)

var largeSizes = []int{1_000, 10_000, 100_000}

// large runs the commands on stores of several sizes. The versions newer than T, and the regions
// that lost their quorum, are the same in all of them. No command should take more than
// maxMemory, or a time that grows much faster than the store.
func (b *runner) large(s shape, _ float64) error {
	fmt.Printf("%s: %s; seconds of processor time, peak of the memory\n", s.name, s.what)
	small, work, out := filepath.Join(b.dir, "small"), filepath.Join(b.dir, "work"),
		filepath.Join(b.dir, "out")
	remove := func(dirs ...string) {
		for _, dir := range dirs {
			_ = os.RemoveAll(dir) // the next run replaces them
		}
	}
	defer remove(small, work, out)
	remove(small)
	if err := fixtures.Unpack("single-default", small); err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(small, "facts.json"))
	if err != nil {
		return err
	}
	var facts struct{ T3 uint64 }
	if err := json.Unmarshal(text, &facts); err != nil {
		return err
	}
	t := strconv.FormatUint(facts.T3, 10)
	var dirs []string
	for _, n := range largeSizes {
		dir := filepath.Join(b.dir, fmt.Sprintf("%s-%d", s.name, n))
		defer remove(dir)
		if err := clone(filepath.Join(small, "data"), dir); err != nil {
			return err
		}
		if _, err := run(b.self, "-ours", dir, "-ts", t, "-grow", strconv.Itoa(n)); err != nil {
			return err
		}
		dirs = append(dirs, dir)
	}
	for _, command := range []string{
		"inspect", "check", "collect -o " + out,
		"recover --dry-run --failed-stores 1002,1003",
		"recover --yes --failed-stores 1002,1003",
		"reset --dry-run --safe-point 1 --force=multi-store --to-ts " + t,
		"reset --yes --safe-point 1 --force=multi-store --to-ts " + t,
	} {
		name := strings.Join(strings.Fields(command)[:min(2, len(strings.Fields(command)))], " ")
		fmt.Printf("  %-18s", name)
		last := 0.0
		for i, dir := range dirs {
			if err := clone(dir, work); err != nil {
				return err
			}
			args := append(strings.Fields(command), "--json", "--progress=none", work)
			u, err := run(b.ours, args...)
			if err != nil {
				return err
			}
			fmt.Printf("  %7d: %6.2f s %4d MB", largeSizes[i], u.cpu, u.Memory>>20)
			title := fmt.Sprintf("%s, %d regions", strings.TrimSuffix(name, " -o"), largeSizes[i])
			b.sheet.Usage(title, u.Usage)
			b.sheet.MemoryGoal(title, u.Memory, maxMemory)
			if i > 1 { // twice as long as it should: other work on the machine disturbs less
				b.sheet.TimeGoal(title+": growth of the processor time", u.cpu/last,
					gate.AtMost(2*float64(largeSizes[i]/largeSizes[i-1])))
			}
			last = u.cpu
		}
		fmt.Println()
	}
	fmt.Println()
	return nil
}
