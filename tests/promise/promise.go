// Package promise keeps what earlier releases told people to type: README.md, the runbooks and the
// scripts of tests/cli, each release below the name of its commit. Tests play all of it with
// today's tool. Every command must end with the same exit status, and repaired stores must have the
// same rows. Texts may differ.
//
// docs/development.md, "What we promise", says how to add a release.
package promise

import (
	"path/filepath"
	"strings"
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

// Skip is the status of a command that today's tool must not run, for what comes after it.
const Skip = -1

// Status returns the exit status with which a command of a released file must end today. was is its
// status in the release.
func Status(file, command string, was int) int {
	for _, c := range changed {
		if strings.HasSuffix(file, c.file) && strings.Contains(command, c.command) {
			return c.status
		}
	}
	return was
}

// changed lists the commands that end in another way today, and why that is right.
var changed = []struct {
	file, command string // the end of the name, and a part of the command
	status        int
	why           string
}{
	{"quorum-lost.md", "region --region 1001 ", 16, "new regions get ids above 100,000,000"},
	{"by-hand.md", "| grep -A1 -E '^region.* (61", 1, "grep looks for a text that has changed"},
	{"by-hand.md", "| grep -E '^(regions|loss|", 1, "the same"},
	{"limits.txtar", "inspect --pd m/pd m/store2", 0, "it shows PD beside the store"},
	{"not-a-store.txtar", "v2/data", 0, "stores of partitioned-raft-kv can be read"},
	{"usage.txtar", "dump --at 1 one two", 10, "dump reads several stores, and the script has none"},
	{"usage.txtar", "--format csv data", 10, "csv is a format, and the script has no store"},
	{"reset-mistakes.txtar", "--to-ts 1732164613", 16, "a Unix time is known as one at once"},
	{"quorum.txtar", "apply --plan first.json", Skip, "the plan has no questions: apply works"},
	{"quorum.txtar", "collect --answer plan.json", 0, "without questions it has nothing to do"},
	{"quorum.txtar", "drop-peers n/store0 n/store3", 1, "the regions name the lost stores"},
	{
		"quorum.txtar",
		"--tail drop n/store0 n/store3",
		1,
		"--tail has no effect, also with several stores",
	},
	{
		"reset-mistakes.txtar",
		"--to-ts 1732164613 ",
		16,
		"a Unix time is named before a store is read",
	},
	{"quorum.txtar", "dump --at 470610676202602500 n/store0", 2, "it lacks a range, and says so"},
	{"quorum.txtar", "exists m/store3/panic_mark_file", Skip, "release takes several stores"},
}
