package readcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
)

// Steps prints a next step, each of its alternatives on a line. A command that ends an alternative
// gets a line of its own, so that it can be copied.
func Steps(d *term.Doc, next hint.Message) {
	for len(next) > 0 {
		n := slices.IndexFunc(next, func(p hint.Part) bool { return p.Words == hint.Or })
		if n < 0 {
			n = len(next)
		}
		switch step := next[:n]; {
		case n > 1 && step[n-1].Command != nil && strings.HasSuffix(step[n-2].Words, ": "):
			d.Line("%s", step[:n-1])
			d.Command("%s", step[n-1:])
		case n > 0:
			d.Line("%s", step)
		}
		next = next[min(n+1, len(next)):]
	}
}

// Stores names n of the stores that a command was given.
func Stores(n, of int) string { return recommend.Share(n, of, "this store", "stores") }

// SomeDirs names the first directories of a list.
func SomeDirs(dirs []string) string { return recommend.SomeDirs(dirs) }

// formatCounts returns "3 a, 1 b", sorted by name.
func formatCounts[N int | uint64](m map[string]N) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, fmt.Sprintf("%d %s", m[k], k))
	}
	return strings.Join(parts, ", ")
}

// SomeLines prints the first lines of a list, and all of them with --verbose.
func SomeLines(d *term.Doc, limit int, lines []string) {
	d.List(len(lines), limit, func(d *term.Doc, i int) { d.Line("%s", lines[i]) })
}

// failedDir is a directory that a command could not read.
type failedDir struct {
	Dir   string `json:"dir"`
	Error string `json:"error"`
	Next  string `json:"next,omitempty"`
}

// failuresShown is the number of errors that a command prints for its directories. Usually all
// have one cause, such as a missing master key.
const failuresShown = 2

// failures gathers the errors of a command that goes on after a directory that it cannot read.
type failures struct {
	Failed []failedDir `json:"failed"`
	// firstErr is the first error. It decides the exit status.
	firstErr error
}

// recordFailure notes the error of a directory. If the command has several directories, it prints
// the error at once.
func (a *App) recordFailure(f *failures, dir string, err error, several bool) {
	if several && (len(f.Failed) < failuresShown || a.Verbose) {
		a.PrintError(err)
	}
	f.firstErr = cmp.Or(f.firstErr, err)
	f.Failed = append(f.Failed, failedDir{dir, err.Error(), a.Spell(a.NextStep(err)).String()})
}
