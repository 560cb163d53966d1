package problem

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const pageHead = `# Problems

Each problem has a name. The tool prints it with the facts of your case, and the next step. T is the
recovery point of a rewind, which deletes all later commits.

An error stops a repair before it writes. To continue anyway, accept the problem by its name:
` + "`--force=NAME`. `--yes`" + ` accepts no problem. Brackets show another severity that a
problem has in some cases.

<!-- Generated from core/problem/testdata/meanings.txt: UPDATE_SCRIPTS=1 make test PACKAGES=./core/problem -->
`

// The sections of the page.
const (
	acceptable = iota
	fatal
	readOnly
	warning
	note
)

var sectionTitles = [...]string{
	acceptable: "Errors that you can accept",
	fatal:      "Fatal problems: you cannot accept them",
	readOnly:   "Errors of `check` and `compare`: only `resume` can accept them",
	warning:    "Warnings: the repair continues",
	note:       "Notes",
}

type meaning struct{ what, cost string }

// meanings reads lines "name: meaning". An indented line after one is the cost of accepting.
func meanings(t *testing.T) map[string]meaning {
	b, err := os.ReadFile("testdata/meanings.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]meaning{}
	for line := range strings.Lines(strings.ReplaceAll(string(b), "\n  ", "\t")) {
		name, words, _ := strings.Cut(strings.TrimSpace(line), ": ")
		what, cost, _ := strings.Cut(words, "\t")
		if _, twice := all[name]; twice || !slices.Contains(Names(), name) {
			t.Errorf("meanings.txt has %q twice, or no problem has this name", name)
		}
		all[name] = meaning{what, cost}
	}
	return all
}

// severities returns the severities that each problem has, with any facts.
func severities() map[string]map[Severity]bool {
	ps, r := examples(), rand.New(rand.NewPCG(1, 2))
	for _, p := range allKinds {
		for range 100 {
			q := reflect.New(reflect.TypeOf(p).Elem())
			fill(r, q.Elem(), []string{"", "x", string(GCRestarted)})
			ps = append(ps, q.Interface().(Problem))
		}
	}
	out := map[string]map[Severity]bool{}
	for _, p := range ps {
		if out[p.Name()] == nil {
			out[p.Name()] = map[Severity]bool{}
		}
		out[p.Name()][p.Severity()] = true
		if _, d := DamageOf(Record{Name: p.Name()}.At(1)); d != nil {
			out[p.Name()][d.Severity()] = true
		}
	}
	return out
}

// repairSources returns the code that can give a problem to a repair.
func repairSources(t *testing.T) string {
	var code strings.Builder
	for _, dir := range []string{"internal/repair", "internal/repair/*", "internal/plan/planner",
		"internal/plan/planner/*", "internal/plan/clusterinfo", "scan", "scan/replay"} {
		files, _ := filepath.Glob("../../" + dir + "/*.go") // the patterns are valid
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(file, "_test.go") {
				code.Write(b)
			}
		}
	}
	return code.String()
}

// docs/problems.md has every problem, and the cost of each one that --force accepts.
func TestPage(t *testing.T) {
	// A repair reports these only as warnings.
	lowered := []string{"file-owner", "odd-replica"}
	words, levels, repairs := meanings(t), severities(), repairSources(t)
	kinds := Kinds()
	slices.SortFunc(kinds, func(a, b Problem) int { return strings.Compare(a.Name(), b.Name()) })
	var rows [len(sectionTitles)]string
	for _, p := range kinds {
		name := p.Name()
		m, has := words[name], levels[name]
		section, level := note, Info
		switch {
		case m.cost != "":
			section, level = acceptable, Error
		case has[Fatal]:
			section, level = fatal, Fatal
			delete(has, Error) // without a cost, no repair reports it as one
		case has[Error]:
			section, level = readOnly, Error
		case has[Warning]:
			section, level = warning, Warning
		}
		raised := strings.Contains(repairs, "&problem."+reflect.TypeOf(p).Elem().Name()+"{")
		switch {
		case m.what == "":
			t.Errorf("meanings.txt lacks %s", name)
		case !has[level]:
			t.Errorf("%s has a cost, but --force does not apply to it", name)
		case section == readOnly && raised && !slices.Contains(lowered, name):
			t.Errorf("meanings.txt lacks the cost of --force=%s", name)
		}
		var others []string
		for _, s := range []Severity{Fatal, Warning, Info} {
			if has[s] && s != level && (s != Info || level == Warning || !has[Warning]) {
				others = append(others, s.String())
			}
		}
		row := "| `" + name + "`"
		if others != nil {
			row += " (" + strings.Join(others, ", ") + ")"
		}
		row += " | " + m.what
		if m.cost != "" {
			row += " | " + m.cost
		}
		rows[section] += row + " |\n"
	}
	want := pageHead
	for section, title := range sectionTitles {
		head := "| problem | meaning |\n|---|---|"
		if section == acceptable {
			head = "| problem | meaning | cost of accepting it |\n|---|---|---|"
		}
		want += fmt.Sprintf("\n## %s\n\n%s\n%s", title, head, rows[section])
	}
	const file = "../../docs/problems.md"
	if os.Getenv("UPDATE_SCRIPTS") != "" {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if diff := cmp.Diff(string(got), want); diff != "" || err != nil {
		t.Errorf("docs/problems.md is outdated (%v); UPDATE_SCRIPTS=1 renews it:\n%s", err, diff)
	}
}
