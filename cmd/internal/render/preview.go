// Package render has the screens of check, inspect, region and history, and those of the commands
// that write: before a repair, and after it.
//
// Each screen names exceptions before details, and each fact once. The verdict is last, and the
// loss is close to it. Lists are shortened until the screen fits; --verbose and the page have all
// of them.
package render

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// CommandInfo describes the command for which a screen is made.
type CommandInfo struct {
	Command string
	Format  term.Format
	// Accepted are the names that --force has accepted.
	Accepted map[string]bool
	// Consistent says how to run the same repair with --to-ts consistent.
	Consistent hint.Message
	// WithT returns the same command with another value of --to-ts; "": without the flag. It is
	// nil if that is not enough for another T.
	WithT func(value string) hint.Message
	// History returns the command history for the same stores, with some flags. It is nil if the
	// command does not reach all stores.
	History func(flags []hint.Arg) hint.Message
	// Replaces is the id of the repair that a rewind has undone; "": none. A dry run cannot do
	// that, and sets IsStillInPlace.
	Replaces       string
	IsStillInPlace bool
	// Quiet: the preview is not shown, so the last lines must stand alone.
	Quiet bool
	// OneOutput: an error is printed directly below the preview.
	OneOutput bool
	// Held: the deployment keeps the servers stopped until resume.
	Held bool
	// ForbidsTiDB: an earlier repair has accepted the loss of TiDB's schema.
	ForbidsTiDB bool

	// previewed is set if the operator has just seen a preview; see NotePreview.
	previewed *previewedLoss
}

// previewedLoss is what a preview has said about the loss and the transactions.
type previewedLoss struct {
	lines   []LabeledLine
	verdict []string
}

// screen is a preview that is being built. Its add methods append one part each.
type screen struct {
	term.Doc
	CommandInfo
	// listLimit is how many entries a list shows without --verbose. fitToScreen sets it.
	listLimit int
	// isRefused: problems keep the command from running, so they matter more than its data loss.
	isRefused bool
}

// fitToScreen returns a document that build fills when it is printed. If the text is too long for
// the screen, build runs again with a lower listLimit, from term.Roomy down to 0.
func (r CommandInfo) fitToScreen(build func(*screen)) *term.Doc {
	doc := new(term.Doc)
	doc.Fit(func(d *term.Doc, room int) {
		s := &screen{CommandInfo: r, listLimit: room}
		build(s)
		d.Append(&s.Doc)
	})
	return doc
}

// isRoomy tells whether explanations have room.
func (s *screen) isRoomy() bool { return s.listLimit > 2 }

// showsOnlyRefusal tells whether this is the shortest form of a refused preview.
func (s *screen) showsOnlyRefusal() bool { return s.isRefused && s.listLimit == 0 }

// ifRoomy returns d, or its part for --verbose if the screen is full.
func (s *screen) ifRoomy(d *term.Doc) *term.Doc {
	if s.isRoomy() {
		return d
	}
	return d.Verbose()
}

// verboseLimit bounds a list with --verbose; --json has all of it.
const verboseLimit = 1000

// addList calls add for each element. Only --verbose shows those after the first most elements;
// without it, more sums them up. A single remaining element is always shown.
func addList[T any](d *term.Doc, all []T, most int, add func(*term.Doc, T),
	more func(*term.Doc, []T)) {
	if len(all) <= most+1 {
		most = len(all)
	}
	for _, x := range all[:most] {
		add(d, x)
	}
	if most == len(all) {
		return
	}
	more(d.Brief(), all[most:])
	verbose := d.Verbose()
	for _, x := range all[most:min(len(all), verboseLimit)] {
		add(verbose, x)
	}
	if len(all) > verboseLimit {
		verbose.Item(term.Unmarked, "and %s more; --json lists all",
			humanize.Number(len(all)-verboseLimit))
	}
}

// addRestCount ends a shortened list with "and 12 more".
func addRestCount[T any](d *term.Doc, rest []T) {
	d.Item(term.Unmarked, "and %s more", humanize.Number(len(rest)))
}

// joinFirst joins the first names: "a, b and 12 more".
func joinFirst[T any](names []T, most int) string {
	most = max(most, 1)
	if len(names) <= most+1 {
		return humanize.List(names, len(names))
	}
	return humanize.List(names[:most], most) + " and " + humanize.Number(len(names)-most) + " more"
}

// A line names about this many stores or directories, and counts the others.
const storesNamed, maxDirsNamed = 8, 2

// someStores is humanize.Stores for a list of any length.
func someStores(ids []uint64) string {
	if len(ids) == 1 {
		return humanize.Stores(ids)
	}
	return "stores " + joinFirst(ids, storesNamed)
}

func regionCount[N int | int64](n N) string { return humanize.Count(n, "region", "regions") }
func storeCount(n int) string               { return humanize.Count(n, "store", "stores") }
func size[N int64 | uint64](n N) string     { return humanize.Bytes(uint64(n)) }

// groupBy divides a list by a key. The groups are in the order of their first elements.
func groupBy[T any, K comparable](all []T, key func(T) K) (groups [][]T) {
	at := map[K]int{}
	for _, x := range all {
		k := key(x)
		if _, ok := at[k]; !ok {
			at[k], groups = len(groups), append(groups, nil)
		}
		groups[at[k]] = append(groups[at[k]], x)
	}
	return groups
}

func keep[T any](all []T, is func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return !is(x) })
}

func mapSlice[T, U any](all []T, f func(T) U) []U {
	out := make([]U, len(all))
	for i, x := range all {
		out[i] = f(x)
	}
	return out
}

// addDryRunVerdict adds the verdict of --dry-run, and returns d.
func addDryRunVerdict(d *term.Doc) *term.Doc {
	d.Verdict(term.Unmarked, "Dry run, nothing was written. To apply, repeat without --dry-run.")
	return d
}

// addNothingToDo adds the verdict of a command that finds no work, and returns d.
func addNothingToDo(d *term.Doc, format string, args ...any) *term.Doc {
	d.Result(term.OK, "Nothing to do: %s. Nothing was written.", hint.Say(format, args...))
	return d
}
