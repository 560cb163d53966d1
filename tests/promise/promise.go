// Package promise keeps what earlier releases told people to type: README.md, the runbooks and the
// scripts of tests/cli, each release below the name of its commit. Tests play all of it with
// today's tool. Every command must end with the same exit status, and repaired stores must have the
// same rows. Texts may differ. exceptions.go has the lines that are played in another way.
//
// docs/internals/development.md, "How to release", says how to add a release.
package promise

import (
	"path/filepath"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Files lists the released files that match a pattern, such as "docs/runbooks/*.md".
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

// Played tells whether today's version of a file has all commands of a released file, in the same
// order and with the same exit statuses. Then another test plays them already.
func Played(released, today []string) bool {
	for _, command := range today {
		if len(released) > 0 && command == released[0] {
			released = released[1:]
		}
	}
	return len(released) == 0
}
