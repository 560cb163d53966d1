package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func (b *runner) shape(s shape, scale float64) error {
	dir, rounds, err := b.generate(s, scale)
	if err != nil || b.only == "generate" {
		return err
	}
	size, err := tableBytes(dir)
	if err != nil {
		return err
	}
	if b.only != "rewind" {
		fmt.Printf("%s: %s; %d rows, %d MB of tables: check\n", s.name, s.what, s.keys, size/1e6)
		if err := b.checks(dir, size); err != nil {
			return err
		}
		fmt.Println()
	}
	if b.only == "check" {
		return nil
	}
	for _, n := range slices.Sorted(maps.Keys(s.runs)) {
		if n >= len(rounds) {
			return fmt.Errorf("%d rounds above T, the store has %d", n, len(rounds))
		}
		fmt.Printf("%s: %s; %d rows, %d MB of tables, %d of %d rounds above T\n", s.name, s.what,
			s.keys, size/1e6, n, len(rounds))
		if err := b.compare(s, dir, rounds, n, size); err != nil {
			return err
		}
		fmt.Println()
	}
	return nil
}

// ourResult is the part of reset --json that is printed.
type ourResult struct {
	State     string  `json:"state"`
	Seconds   float64 `json:"seconds"`
	Verifying float64 `json:"seconds_verifying"`
	Rewritten int     `json:"files_rewritten"`
	Removed   int64   `json:"versions_removed"`
}

// compare rewinds the last rounds of versions in three ways, and compares the results.
func (b *runner) compare(s shape, dir string, rounds []string, above int, size int64) error {
	t := rounds[len(rounds)-1-above]
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	line := func(name string, u usage, more string) {
		fmt.Printf("  %-6s %7.2f s (%6.2f)  %7.0f MB/s  rss %4d MB  %s\n", name, u.wall, u.cpu,
			float64(size)/1e6/u.wall, u.Memory>>20, more)
	}
	var sums []string
	sum := func() error {
		u, err := run(b.peer, append([]string{"sum", work, t}, s.options()...)...)
		if err != nil {
			return err
		}
		before, above, _ := strings.Cut(strings.TrimSpace(u.out), " tables ")
		if !strings.HasSuffix(above, " above 0") {
			return fmt.Errorf("something above T is left: %s", u.out)
		}
		sums = append(sums, before)
		return nil
	}
	for _, mode := range []string{"ctl", "br"} {
		u, err := once(dir, work, b.peer, append([]string{mode, work, t}, s.options()...)...)
		if err != nil {
			return err
		}
		line(mode, u, strings.TrimSpace(u.out))
		if err := sum(); err != nil {
			return err
		}
	}
	ours, err := b.median(dir, work, b.ours, "reset", "--to-ts", t, "--safe-point", "1", "--yes",
		"--json", "--progress=none", savesNoRows, work)
	if err != nil {
		return err
	}
	var r ourResult
	if err := json.Unmarshal([]byte(ours.out), &r); err != nil {
		return err
	}
	line("ours", ours, fmt.Sprintf("%s, %d versions removed, %d tables rewritten, %.0f%% "+
		"verification", r.State, r.Removed, r.Rewritten, 100*r.Verifying/max(r.Seconds, 1e-9)))
	if err := sum(); err != nil {
		return err
	}
	if sums[0] != sums[1] || sums[0] != sums[2] {
		return fmt.Errorf("the data differ afterwards: ctl %s, br %s, ours %s", sums[0], sums[1],
			sums[2])
	}
	b.sheet.Usage("reset, "+s.runs[above], ours.Usage)
	fmt.Printf("  data equal (%s)\n", sums[2])
	return nil
}
