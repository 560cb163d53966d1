package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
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
	Read      int64   `json:"bytes_read"`
	Written   int64   `json:"bytes_written"`
	Rewritten int     `json:"files_rewritten"`
	Removed   int64   `json:"versions_removed"`
}

// compare runs all sides with the last rounds of versions above T.
func (b *runner) compare(s shape, dir string, rounds []string, above int, size int64) error {
	t := rounds[len(rounds)-1-above]
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	line := func(name string, u usage, more string) {
		fmt.Printf("  %-6s %7.2f s (%6.2f)  %7.0f MB/s  rss %4d MB  %s\n", name, u.wall, u.cpu,
			float64(size)/1e6/u.wall, u.rss>>20, more)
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
	var alone, compacted []float64 // seconds of the peers
	for _, mode := range []string{"ctl", "br"} {
		// Only the last run compacts, which takes longer than all the rest.
		var u usage
		var took []float64
		for left := b.runs - 1; left >= 0; left-- {
			var err error
			if u, err = once(dir, work, b.peer, append([]string{mode, work, t,
				fmt.Sprint("compact=", 1-min(left, 1))}, s.options()...)...); err != nil {
				return err
			}
			var opening, deleting float64
			_, times, _ := strings.Cut(u.out, " opening ")
			if _, err := fmt.Sscanf(times, "%g deleting %g", &opening, &deleting); err != nil {
				return fmt.Errorf("no times in %q: %w", u.out, err)
			}
			took = append(took, opening+deleting)
		}
		slices.Sort(took)
		alone, compacted = append(alone, took[len(took)/2]), append(compacted, u.wall)
		line(mode, u, strings.TrimSpace(u.out))
		if err := sum(); err != nil {
			return err
		}
	}
	reset := []string{"reset", "--to-ts", t, "--safe-point", "1", "--yes", "--json",
		"--progress=none", work}
	ours, err := b.median(dir, work, b.ours, append(reset, savesNoRows)...)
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
	floorArgs := []string{"-floor", work, "-ts", t, "-write", fmt.Sprint(r.Written), "-read"}
	bare, err := b.median(dir, work, b.self, append(floorArgs, fmt.Sprint(r.Read))...)
	if err != nil {
		return err
	}
	line("floor", bare, fmt.Sprintf("%d MB read, %d MB written", r.Read/1e6, r.Written/1e6))
	searched := r.Read
	if r.State == commit.StateUnchanged { // its result counts no bytes
		searched = size
	}
	checked, err := b.median(dir, work, b.self,
		append(floorArgs, fmt.Sprint(searched), "-checks")...)
	if err != nil {
		return err
	}
	line("checks", checked, fmt.Sprintf("%d MB searched", searched/1e6))
	if sums[0] != sums[1] || sums[0] != sums[2] {
		return fmt.Errorf("the data differ afterwards: ctl %s, br %s, ours %s", sums[0], sums[1],
			sums[2])
	}
	fmt.Printf("  data equal (%s)\n", sums[2])
	// Some shapes rewind more than ten minutes, so only the flag saves their rows.
	saving, err := b.median(dir, work, b.ours, append(reset, "--deleted-rows=rows.jsonl")...)
	if err != nil {
		return err
	}
	line("saving", saving, fmt.Sprintf("a file of %d MB", saving.saved/1e6))
	ofFileFloor := "no file"
	if saving.saved > 0 {
		fileFloor, err := b.measureFileFloor(saving.saved)
		if err != nil {
			return err
		}
		line("file", fileFloor, "written, synced and read back")
		ofFileFloor = fmt.Sprintf("%.1f", (saving.wall-ours.wall)/fileFloor.wall)
	}
	c := ours.wall
	b.table("rewind", rewindHead).add("| %s | %.2f | %.2f | %.1f | %.1f | %.1f | %.1f | %.1f "+
		"| %.1f | %.1f | %d | %.2f | %.1f | %s |", s.runs[above],
		c, ours.cpu/c, alone[0]/c, alone[0]/checked.wall, alone[1]/c, compacted[0]/c,
		compacted[1]/c, c/bare.wall, c/checked.wall, ours.rss>>20,
		saving.wall, alone[0]/saving.wall, ofFileFloor)
	return nil
}

const rewindHead = "| versions newer than T | c, s | cores | a/c | a/e | b/c " +
	"| a/c, compacted | b/c, compacted | c/d | c/e | memory, MiB " +
	"| s, with the file | a/s | (s-c)/f |\n" +
	"|---|---|---|---|---|---|---|---|---|---|---|---|---|---|\n"
