package runbooks

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// What the README and the runbooks of earlier releases say still works.
func TestReleasedPages(t *testing.T) {
	fixtures.Long(t)
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	releases := filepath.Join(root, "tests", "promise") + "/"
	for _, file := range append(promise.Files(t, "docs/runbooks/*.md"),
		promise.Files(t, "README.md")...) {
		name := strings.TrimPrefix(file, releases)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := readPage(t, file)
			_, page, _ := strings.Cut(name, "/")
			page = filepath.Join(root, page)
			if _, err := os.Stat(page); err == nil && promise.Played(p.commands(file),
				readPage(t, page).commands("")) {
				return
			}
			p.replay(t, file)
		})
	}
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
