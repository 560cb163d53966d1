package render

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// This file shows the problems of a repair in its preview, in three parts: damaged files, notes,
// and the errors that refuse the repair. It also builds the message of that refusal.
//
// The preview should fit on one screen, so each part is written twice. The form in Doc.Brief has
// one entry for a group of similar problems. With --verbose, the form in Doc.Verbose replaces it,
// and lists the problems one by one.

// Record.At converts a problem back from its JSON form, and takes the id of the reporting store.
// noStore is for callers to which that store does not matter.
const noStore = 0

func isDamage(p problem.Record) bool {
	_, d := problem.DamageOf(p.At(noStore))
	return d != nil
}

func problemName(p problem.Record) string { return p.Name }

// mergeProblems joins lists of problems, the worst first. A store and the plan can both report one
// problem, each with its own place and severity: the first report counts.
func mergeProblems(lists ...[]problem.Record) []problem.Record {
	var out []problem.Record
	earlier := map[problem.ID]bool{}
	for _, l := range lists {
		from := len(out)
		for _, p := range l {
			if !earlier[p.ID()] {
				out = append(out, p)
			}
		}
		for _, p := range out[from:] {
			earlier[p.ID()] = true
		}
	}
	slices.SortStableFunc(out, func(a, b problem.Record) int {
		return cmp.Compare(b.Severity, a.Severity)
	})
	return out
}

// place has the details of a problem by which the screen groups it.
type place struct {
	Store uint64 `json:"store_id"`
	Path  string `json:"path"`
}

func placeOf(p problem.Record) (at place) {
	_ = json.Unmarshal(p.Details, &at) // not all problems have a place
	return at
}

// problemsByKind is the result of classify. blocking problems refuse the repair. Of the others,
// damage is about damaged files, and notes are the rest. Each kind has its own part of the screen.
type problemsByKind struct{ damage, notes, blocking []problem.Record }

func (r CommandInfo) classify(all []problem.Record) (out problemsByKind) {
	for _, p := range all {
		switch {
		case problem.Blocks(p.At(noStore), r.Accepted):
			out.blocking = append(out.blocking, p)
		case isDamage(p):
			out.damage = append(out.damage, p)
		default:
			out.notes = append(out.notes, p)
		}
	}
	return out
}

// Blocking returns the problems that refuse the repair.
func (r CommandInfo) Blocking(all []problem.Record) []problem.Record {
	return r.classify(all).blocking
}

// FirstOfEachName returns one problem for all that have the same name.
func FirstOfEachName(all []problem.Record) []problem.Record {
	return mapSlice(groupBy(all, problemName), representative)
}

// repairedDamage returns a problem for each damaged place in the files that the repair of a store
// replaces. r.Lost has only the damage that costs records. So it adds a problem for each other SST
// in r.DamagedSSTs.
func repairedDamage(r *agent.Result) []problem.Record {
	ps := slices.DeleteFunc(slices.Clone(r.Lost),
		func(p problem.Record) bool { return !isDamage(p) })
	named := map[string]bool{}
	for _, p := range ps {
		named[placeOf(p).Path] = true
	}
	var lossless []problem.Problem
	for _, path := range r.DamagedSSTs {
		if !named[path] {
			lossless = append(lossless, &problem.DamagedFile{Store: r.StoreID, Path: path,
				Reason: "the SST is damaged, but none of its records is lost"})
		}
	}
	return append(ps, problem.Describe(lossless)...)
}

// addDamage lists the damaged files that the repair replaces. ps has one problem for each damaged
// place in a file. Files whose first problems have the same text share one entry: "FILE and 2 more
// files: TEXT".
func (s *screen) addDamage(ps []problem.Record) {
	type file = []problem.Record // the damaged places of one file
	files := groupBy(ps, placeOf)
	if len(files) == 0 {
		return
	}
	d := s.Section("Damage in %s; the repair keeps what can be read",
		humanize.Count(len(files), "file", "files"))
	alike := groupBy(files, func(f file) string { return f[0].What })
	// The first function prints one entry. The second counts the files beyond the limit.
	addList(d.Brief(), alike, max(s.listLimit-1, 1), func(d *term.Doc, sameDamage []file) {
		firstFile := sameDamage[0]
		where, what := firstFile[0].Where, firstFile[0].Brief()
		if len(sameDamage) > 1 {
			where += " and " + humanize.Count(len(sameDamage)-1, "more file", "more files")
		}
		if n := len(firstFile) - 1; n > 0 {
			what += " (and " + humanize.Count(n, "more place", "more places") + ")"
		}
		d.Item(term.Changed, "%s: %s", where, what)
	}, func(d *term.Doc, rest [][]file) { addRestCount(d, slices.Concat(rest...)) })
	for _, p := range ps[:min(len(ps), verboseLimit)] {
		d.Verbose().Item(term.Changed, "%s: %s (%s)", p.Where, p.What, p.Name)
	}
}

// representative returns one problem that stands for sameName, a group of problems with the same
// name. That is the first one, with a count of the others. Several missing stores become one new
// problem instead, whose advice names all of them in one --failed-stores.
func representative(sameName []problem.Record) problem.Record {
	p := sameName[0]
	if missing := MissingStores(sameName); len(missing) > 1 {
		next := hint.Say("add their data directories; if they are permanently lost: "+
			"`--failed-stores %s`", idList(missing))
		// Without an address, PD was not asked, and so has not said which stores are TiFlash.
		if facts, ok := problem.Decode[problem.MissingReport](p); ok && facts.Address == "" {
			next = hint.Say("%s; if some are TiFlash: `--pd PD-DIR` or `--tiflash-stores IDS`",
				next)
		}
		return problem.Record{Name: p.Name, Severity: p.Severity, Where: someStores(missing),
			What: "their data directories were not specified", Next: next.String(), Advice: next}
	}
	if len(sameName) == 1 {
		return p
	}
	others, differs := map[string]bool{}, false
	for _, q := range sameName {
		others[q.Where], differs = true, differs || q.What != p.What
	}
	delete(others, p.Where)
	// The text of one problem names only its own tables, and must not pass for the entire loss.
	count := humanize.Number(len(sameName))
	switch {
	case p.Name == emptyRegion:
		p.What = "no surviving store has a replica of " + count + " key ranges, and new regions " +
			`replace them. "Data loss" has their tables`
	case differs || len(others) == 0:
		p.Lead = "1 of " + count + ": "
		p.What = p.Lead + p.What
		return p
	}
	if len(others) > 0 {
		p.Where = cmp.Or(p.Where, "this") + " and " + humanize.Number(len(others)) + " more"
	}
	return p
}

var emptyRegion = (*problem.Hole)(nil).Name()

var missingReport = (*problem.MissingReport)(nil).Name()

// MissingStores returns the stores that some problems call missing.
func MissingStores(ps []problem.Record) (ids []uint64) {
	for _, p := range ps {
		if p.Name == missingReport {
			ids = append(ids, placeOf(p).Store)
		}
	}
	return ids
}

func idList(ids []uint64) string { return strings.ReplaceAll(humanize.IDs(ids), " ", "") }

// addNotes adds the problems that do not stop the repair, one entry for each name.
func (s *screen) addNotes(d *term.Doc, ps []problem.Record) {
	note := func(d *term.Doc, p problem.Record, showNext bool) {
		mark, head := term.Warning, p.Name
		if p.Severity == problem.Info {
			mark = term.Note
		} else if p.Severity == problem.Error { // only --force makes a note of an error
			head, showNext = head+", accepted", false
		}
		if p.Where != "" {
			head += ", " + p.Where
		}
		d.Item(mark, "%s: %s", head, p.What)
		if step := s.step(p); showNext && len(step) > 0 {
			d.Item(term.Unmarked, "next: %s", step)
		}
	}
	addList(d.Brief(), groupBy(ps, problemName), s.listLimit,
		func(d *term.Doc, g []problem.Record) {
			note(d, representative(g), s.isRoomy() && g[0].Severity != problem.Info)
		}, func(d *term.Doc, rest [][]problem.Record) {
			d.Item(term.Warning, "%s; see --verbose",
				joinFirst(mapSlice(rest, func(g []problem.Record) string {
					return g[0].Name
				}), len(rest)))
		})
	for _, p := range ps[:min(len(ps), verboseLimit)] {
		const withNextStep = true
		note(d.Verbose(), p, withNextStep)
	}
}

// step returns the advice of a problem, adapted to the running command. Format.Fit replaces or
// removes the suggestions that need a flag which this command lacks.
func (r CommandInfo) step(p problem.Record) hint.Message {
	if r.Format.Fit == nil {
		return p.NextStep()
	}
	return r.Format.Fit(p.NextStep())
}

// addErrors adds the problems that refuse the repair. No name is ever left out.
func (s *screen) addErrors(ps []problem.Record) {
	s.Gap()
	var shown []problem.Record
	for _, g := range groupBy(ps, problemName) {
		// If there is room, a first problem that reads differently gets an entry of its own.
		// Missing stores always share one, and so do lost key ranges.
		isShared := g[0].Name == missingReport || g[0].Name == emptyRegion
		if s.isRoomy() && len(g) > 1 && !isShared && g[0].Brief() != g[1].Brief() {
			shown, g = append(shown, g[0]), g[1:]
		}
		shown = append(shown, representative(g))
	}
	s.Brief().Problems(shown)
	s.Verbose().Problems(ps[:min(len(ps), verboseLimit)])
	s.Gap()
}

// Refusal returns the reason and the next step for the error of a refused repair. The reason is ""
// if no problem in all blocks the repair.
//
// If flags can settle all blocking problems, the next step lists them together, such as
// "--failed-stores 4,5 --pd PD-DIR". The operator then needs only one more run. Otherwise the next
// step is that of the first problem that no flag settles.
func (r CommandInfo) Refusal(all []problem.Record) (reason string, next hint.Message) {
	blocking := r.Blocking(all)
	if len(blocking) == 0 {
		return "", nil
	}
	var names, flags, force []string
	condition := ""
	for _, g := range groupBy(blocking, problemName) {
		p := g[0]
		names = append(names, p.Name)
		// Find the flag that settles the problems of this name. A flag that supplies a missing fact
		// is better than --force.
		firstUnforceable := slices.IndexFunc(g, func(p problem.Record) bool {
			return !p.Forceable || !r.offers(p, "--force="+p.Name)
		})
		switch ids := MissingStores(g); {
		case len(ids) > 0 && r.offers(p, "--failed-stores"):
			flags = append(flags, "--failed-stores", idList(ids))
			condition = ", if " + someStores(ids) + " will never return,"
		case p.Name == (*problem.UnknownSafePoint)(nil).Name() && r.offers(p, "--pd"):
			flags = append(flags, "--pd", "PD-DIR")
		case firstUnforceable < 0:
			force = append(force, "--force="+p.Name)
		case next == nil:
			next = representative(g[firstUnforceable:]).NextStep()
		}
	}
	// On a terminal or after 2>&1, the preview has just shown the problems, so their names are
	// enough. Otherwise, or with --quiet, the error may be read alone. It then describes the first
	// problem, and a single problem also keeps its own next step.
	reason = "refused because of " + strings.Join(names, ", ")
	if p := FirstOfEachName(blocking)[0]; r.Quiet || !r.Format.Terminal && !r.OneOutput {
		reason = p.Name + ": " + p.Brief()
		if len(names) > 1 {
			reason += "; also: " + strings.Join(names[1:], ", ")
		} else if len(blocking) == 1 {
			next = p.NextStep()
		}
	}
	reason += "; nothing was written"
	if next != nil {
		return reason, next
	}
	return reason, hint.Say("follow the advice of each error, or%s continue with `%s`",
		condition, slices.Concat(flags, force))
}

// offers tells whether a next step of a problem adds a flag to the running command.
func (r CommandInfo) offers(p problem.Record, flag string) bool {
	return slices.ContainsFunc(r.step(p), func(part hint.Part) bool {
		return slices.ContainsFunc(part.Flags, func(a hint.Arg) bool { return a.Text == flag })
	})
}
