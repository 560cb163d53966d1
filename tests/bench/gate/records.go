package gate

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// records are the recorded values, by name. Their file has a line for each: the name, a tab, and
// the value.
type records map[string]int64

// Close prints the verdicts of a sheet, and returns what fails it. With BENCH_RECORD=1, it first
// records the values. Each number of cores has its own records, because threads take memory.
func (s *Sheet) Close() error {
	root, err := fixtures.ModuleRoot()
	if err != nil {
		return err
	}
	file := fmt.Sprintf("recorded-%d-cores.tsv", runtime.GOMAXPROCS(0))
	return s.closeWith(os.Stdout, filepath.Join(root, "tests", "bench", file),
		os.Getenv("BENCH_RECORD") == "1")
}

func (s *Sheet) closeWith(w io.Writer, file string, isRecording bool) error {
	if len(s.values)+len(s.goals) == 0 {
		return nil
	}
	r, err := readRecords(file)
	if err != nil {
		return err
	}
	if isRecording {
		s.record(r)
		if err := r.write(file); err != nil {
			return err
		}
	}
	return s.judge(w, r)
}

// readRecords takes a missing file for an empty one.
func readRecords(file string) (records, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	r := records{}
	for line := range strings.Lines(string(text)) {
		name, number, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if r[name], err = strconv.ParseInt(number, 10, 64); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", file, name, err)
		}
	}
	return r, nil
}

func (r records) write(file string) error {
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(r)) {
		text = fmt.Appendf(text, "%s\t%d\n", name, r[name])
	}
	return os.WriteFile(file, text, 0o644)
}
