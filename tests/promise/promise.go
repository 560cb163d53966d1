// Package promise keeps what earlier releases have stored, each release below the name of its
// commit: repairs, reports, the state of resume, the deleted-rows file, and the tables of reenter.
// Tests finish and undo these repairs with today's tool. lists.txt has the commands, flags and
// fields that scripts use.
//
// docs/internals/development.md, "How to release", says how to add a release.
package promise

import (
	"path/filepath"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Files lists the released files that match a pattern, such as "resume-*.json".
func Files(t testing.TB, pattern string) []string {
	t.Helper()
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(root, "tests", "promise", "*", pattern))
	if err != nil || len(files) == 0 {
		t.Fatalf("%d released files %s, %v", len(files), pattern, err)
	}
	return files
}
