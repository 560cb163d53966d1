package arch

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// page returns the text of one Markdown file, by its path from the module's root.
func page(t *testing.T, name string) string {
	t.Helper()
	for _, s := range sources(t, name) {
		if s.name == name {
			return string(s.text)
		}
	}
	t.Fatalf("there is no %s", name)
	return ""
}

// sections returns the parts of a page that begin with a heading of the second level.
func sections(text string) []string { return strings.Split(text, "\n## ")[1:] }

// A user reads the entry of a release before an upgrade, and scripts depend on exit statuses.
func TestReleasesBeginWithExitStatuses(t *testing.T) {
	releases := sections(page(t, "CHANGELOG.md"))
	if len(releases) == 0 {
		t.Fatal("CHANGELOG.md has no release")
	}
	for _, text := range releases {
		name, _, _ := strings.Cut(text, "\n")
		if i := strings.Index(text, "\n### Exit statuses"); i > strings.Index(text, "\n### ") {
			t.Errorf("CHANGELOG.md: %s must begin with its exit statuses", name)
		}
	}
}

// If the map needs more rows, the packages are misnamed.
func TestMapIsShort(t *testing.T) {
	for _, text := range sections(page(t, "docs/internals/development.md")) {
		if !strings.HasPrefix(text, "Where to change what\n") {
			continue
		}
		rows := len(regexp.MustCompile(`(?m)^\|`).FindAllString(text, -1)) - 2 // without the header
		if rows < 1 || rows > 15 {
			t.Errorf("the map of docs/internals/development.md has %d rows, must have 1 to 15", rows)
		}
		return
	}
	t.Error("docs/internals/development.md has no map")
}

// An operator must be able to read the limits that cost data before a repair.
func TestWorstLimitsAreShort(t *testing.T) {
	worst := sections(page(t, "docs/limits.md"))[0]
	if !strings.HasPrefix(worst, "Limits that can cause data loss\n") {
		t.Error("docs/limits.md must begin with the limits that can cause data loss")
	}
	if n := len(strings.Fields(worst)); n >= 1000 {
		t.Errorf("these limits have %d words, must be under 1,000", n)
	}
}

// The manual is short, has one page of limits, and sends no operator to the internals.
func TestManual(t *testing.T) {
	limits := regexp.MustCompile(`(?m)^#+ Limits$`)
	words := 0
	for _, s := range sources(t, ".md") {
		if below(s.name, "docs") {
			words += len(strings.Fields(string(s.text)))
		} else if !strings.HasPrefix(s.name, "README") {
			continue
		}
		if s.name != "docs/limits.md" && limits.Match(s.text) {
			t.Errorf("%s has limits, which belong in docs/limits.md", s.name)
		}
		isForContributors := s.name == "docs/README.md" || below(s.name, "docs/internals")
		if !isForContributors && strings.Contains(string(s.text), "internals/") {
			t.Errorf("%s sends an operator to docs/internals", s.name)
		}
	}
	if words == 0 || words > 50_000 {
		t.Errorf("docs has %d words, must have at most 50,000", words)
	}
}

// architecture.md names each package that has code on both ends of a session.
func TestArchitectureIsComplete(t *testing.T) {
	_, hosts, _ := strings.Cut(page(t, "docs/internals/architecture.md"), "| on both:")
	onBoth, _, _ := strings.Cut(hosts, "\n")
	for _, s := range sources(t, ".go") {
		if s.isTest() || below(s.name, "tests") {
			continue
		}
		selectors(parse(t, s), func(pkg, name string) {
			isListed := strings.Contains(onBoth, "`"+path.Base(path.Dir(s.name))+"`")
			if pkg == "rpc" && strings.HasPrefix(name, "New") && name != "NewLocal" && !isListed {
				t.Errorf("architecture.md does not say that code of %s runs on a host", s.name)
			}
		})
	}
}

// A contributor finds each layer in the table of tests.
func TestTableOfTestsCoversLayers(t *testing.T) {
	for _, layer := range layers {
		if !strings.Contains(page(t, "CONTRIBUTING.md"), "`"+layer) {
			t.Errorf("CONTRIBUTING.md does not say which tests cover %s", layer)
		}
	}
}
