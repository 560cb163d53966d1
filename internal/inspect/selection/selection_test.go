package selection

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Transaction n starts at n, and commits at the beginning of second n.
func commitOf(n int) mvcc.TS {
	return mvcc.FromTime(time.Date(2026, 1, 1, 0, 0, n, 0, time.UTC), false)
}

// play returns the transactions from 1 to 9 that are selected, and those that are excluded by name.
func play(include, exclude []string) (selected, excluded string, err error) {
	s, err := Parse(fsys.NewOS(), include, exclude)
	if err != nil {
		return "", "", err
	}
	for n := 1; n <= 9; n++ {
		if s.Has(mvcc.TS(n), commitOf(n)) {
			selected += fmt.Sprint(n)
		} else if s.Excludes(mvcc.TS(n), commitOf(n)) {
			excluded += fmt.Sprint(n)
		}
	}
	return selected, excluded, s.CheckAllFound()
}

func TestSelection(t *testing.T) {
	file := func(content string) []string {
		path := filepath.Join(t.TempDir(), "ids")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{"@" + path}
	}
	for _, c := range []struct {
		include, exclude        []string
		selected, excluded, err string
	}{
		{selected: "123456789"},
		{include: file("\"2\"\n9\n"), selected: "29"},
		{include: []string{commitOf(3).RFC3339() + ".." + commitOf(5).RFC3339()},
			exclude: []string{"4,7"}, selected: "35", excluded: "47"},
		{exclude: []string{".." + commitOf(2).String(), commitOf(9).String() + ".."},
			selected: "345678", excluded: "129"},
		{include: []string{"1,11"}, err: "--include: found no changed row of the transaction 11"},
		{exclude: []string{commitOf(11).RFC3339() + ".."}, err: "--exclude: found no transaction"},
		{exclude: file("\n"), err: "empty"},
		{exclude: []string{"2026-12-30 13:00:00.."}, err: "zone"},
		{include: []string{"7x"}, err: "not the id"},
	} {
		selected, excluded, err := play(c.include, c.exclude)
		if c.err != "" {
			if !errors.Is(err, errs.ErrUsage) || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%v: %v", c, err)
			}
		} else if err != nil || selected != c.selected || excluded != c.excluded {
			t.Errorf("%v: %s, %s, %v", c, selected, excluded, err)
		}
	}
}
