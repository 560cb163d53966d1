package runbooks

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// What the README and the runbooks of earlier releases say still works. Releases share most of
// their examples, so an example is left out if a page of today, or another example, contains it.
func TestReleasedPages(t *testing.T) {
	fixtures.Long(t)
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	var played [][]string
	for _, file := range pages(t) {
		for _, p := range readPage(t, file).examples() {
			played = append(played, p.commands(""))
		}
	}
	releases := filepath.Join(root, "tests", "promise") + "/"
	for _, file := range append(promise.Files(t, "docs/runbooks/*.md"),
		promise.Files(t, "README.md")...) {
		for _, p := range readPage(t, file).examples() {
			commands := p.commands(file)
			if slices.ContainsFunc(played, func(other []string) bool {
				return promise.Played(commands, other)
			}) {
				continue
			}
			played = append(played, commands)
			t.Run(strings.TrimPrefix(file, releases), func(t *testing.T) {
				t.Parallel()
				p.replay(t, file)
			})
		}
	}
}

// examples splits a page before each fixture. The parts can be played independently.
func (p *page) examples() (out []*page) {
	var moved []step // holds for all later fixtures
	for _, s := range p.steps {
		if slices.Equal(s.directive, []string{"moved"}) {
			moved = []step{s}
			continue
		}
		if len(out) == 0 || len(s.directive) > 0 && s.directive[0] == "fixture" {
			out = append(out, &page{name: p.name, lines: p.lines, steps: slices.Clone(moved)})
		}
		last := out[len(out)-1]
		last.steps = append(last.steps, s)
	}
	return out
}

// commands returns the directives and the commands of a page, each command with its exit status.
// With the name of a released file, they are those of promise.Today.
func (p *page) commands(file string) (out []string) {
	for i, s := range p.steps {
		if len(s.directive) > 0 {
			out = append(out, strings.Join(s.directive, " "))
		} else if s.command != askStatus {
			out = append(out, fmt.Sprintf("%s: %d", promise.Today(file, s.command), p.status(i)))
		}
	}
	return out
}

// status returns the exit status that the page shows for command i.
func (p *page) status(i int) int {
	want := 0
	if i+1 < len(p.steps) && p.steps[i+1].command == askStatus {
		want, _ = strconv.Atoi(p.lines[p.steps[i+1].from])
	}
	return want
}

// replay plays a page, and compares the exit statuses and the rows, not the texts.
func (p *page) replay(t *testing.T, file string) {
	var at stage
	for i, s := range p.steps {
		where := fmt.Sprintf("%s:%d", p.name, s.line+1)
		if len(s.directive) > 0 {
			at.follow(t, where, s.directive)
			continue
		}
		if s.command == askStatus {
			continue
		}
		command, want := promise.Today(file, s.command), p.status(i)
		if out, got := at.world.shell(t, command); got != want {
			t.Errorf("%s: %s\nended with status %d, not %d\n%s", where, command, got, want,
				strings.Join(out, "\n"))
		}
	}
}
