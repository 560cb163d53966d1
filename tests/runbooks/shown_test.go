package runbooks

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

var (
	ourVerb = regexp.MustCompile(`tikv-repair ([a-z][a-z-]+)((?:\s+[^|&;#'"]+)?)`)
	ourFlag = regexp.MustCompile(`(?:^|\s)(--[a-z][a-z-]*|-[a-z])\b`)
	yaml    = strings.NewReplacer("[", " ", "]", " ", ",", " ")
)

// inline is a command in running text or in a table.
var inline = regexp.MustCompile("`(tikv-repair [^`]+)`")

// readable are all pages for operators, also those without commands that are run.
func readable(t *testing.T) []string {
	t.Helper()
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	var more []string
	for _, dir := range []string{"docs", "docs/internals"} {
		found, err := filepath.Glob(filepath.Join(root, dir, "*.md"))
		if err != nil || len(found) == 0 {
			t.Fatalf("%d pages in %s, %v", len(found), dir, err)
		}
		more = append(more, found...)
	}
	for _, name := range []string{"README.zh.md", "CONTRIBUTING.md", "SECURITY.md"} {
		more = append(more, filepath.Join(root, name))
	}
	return slices.Compact(slices.Sorted(slices.Values(append(pages(t), more...))))
}

// What a page shows without running it exists all the same: each command, and each of its flags.
func TestShownCommandsExist(t *testing.T) {
	w := newWorld(t, "shown", []string{"single-default", "data=/data/tikv"}, false)
	root, _ := w.shell(t, "tikv-repair --help --verbose") // with the flags of all commands
	help := map[string]string{"": strings.Join(root, "\n")}
	commands := 0
	for _, file := range readable(t) {
		p := readPage(t, file)
		lines := p.shown
		for i, l := range p.lines {
			for _, m := range inline.FindAllStringSubmatch(l, -1) {
				lines = append(lines, shown{i, m[1]})
			}
		}
		for _, s := range lines {
			commands += checkShown(t, w, help, file, s)
		}
	}
	if commands < 50 {
		t.Errorf("%d commands found", commands)
	}
}

// checkShown looks up the commands of one line in their help texts, which help keeps. It returns
// how many there are.
func checkShown(t *testing.T, w *world, help map[string]string, file string, s shown) int {
	t.Helper()
	line := s.text
	if strings.Contains(line, "command: [") {
		line = yaml.Replace(line)
	}
	found := ourVerb.FindAllStringSubmatch(strings.Join(strings.Fields(line), " "), -1)
	for _, m := range found {
		verb := m[1]
		text, ok := help[verb]
		if !ok {
			out, status := w.shell(t, "tikv-repair "+verb+" --help --verbose")
			if status != 0 {
				t.Errorf("%s:%d: there is no command %s", filepath.Base(file), s.line+1, verb)
			}
			text = strings.Join(out, "\n")
			help[verb] = text
		}
		for _, f := range ourFlag.FindAllStringSubmatch(m[2], -1) {
			if !regexp.MustCompile(`(?m)^\s+(-\w, )?` + f[1] + `\b|^\s+` + f[1] +
				`,`).MatchString(text + "\n" + help[""]) {
				t.Errorf("%s:%d: %s has no flag %s", filepath.Base(file), s.line+1, verb, f[1])
			}
		}
	}
	return len(found)
}

var link = regexp.MustCompile(`\]\(([^)#]*)(#[^)]*)?\)`)

// anchor is the name that a heading gets in the rendered page.
func anchor(heading string) string {
	var b strings.Builder
	for _, r := range strings.ToLower(strings.TrimSpace(strings.TrimLeft(heading, "# "))) {
		switch {
		case r == ' ':
			b.WriteByte('-')
		case r == '-' || r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z':
			b.WriteRune(r)
		}
	}
	return b.String()
}

// A link of the pages leads to a file of the checkout, and to a heading that it has.
func TestLinks(t *testing.T) {
	links := 0
	for _, file := range readable(t) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(text), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			links++
			to := file
			if m[1] != "" {
				to = filepath.Join(filepath.Dir(file), m[1])
			}
			target, err := os.ReadFile(to)
			if err != nil {
				if st, err := os.Stat(to); err == nil && st.IsDir() {
					continue
				}
				t.Errorf("%s: %v", filepath.Base(file), err)
				continue
			}
			found := m[2] == ""
			for l := range strings.Lines(string(target)) {
				found = found || strings.HasPrefix(l, "#") && "#"+anchor(l) == m[2]
			}
			if !found {
				t.Errorf("%s: %s has no heading for %s", filepath.Base(file), filepath.Base(to),
					m[2])
			}
		}
	}
	if links < 20 {
		t.Errorf("%d links found", links)
	}
}

var cited = regexp.MustCompile(`([a-z-]+)\.md[ ,(]+(?:sections? )?(\d+(?:\.\d+)?)\b`)

// Comments cite the pages about formats by section. The sections exist.
func TestCitedSections(t *testing.T) {
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	citations := 0
	err = filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && strings.HasPrefix(d.Name(), "."):
			return filepath.SkipDir
		case filepath.Ext(file) != ".go":
			return nil
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		oneLine := strings.Join(strings.Fields(strings.ReplaceAll(string(text), "//", "")), " ")
		for _, m := range cited.FindAllStringSubmatch(oneLine, -1) {
			citations++
			page, err := os.ReadFile(filepath.Join(root, "docs/internals/formats", m[1]+".md"))
			if err != nil {
				t.Errorf("%s: %v", file, err)
				continue
			}
			heading := `(?m)^#+ ` + regexp.QuoteMeta(m[2]) + `\.? `
			if !regexp.MustCompile(heading).Match(page) {
				t.Errorf("%s cites section %s of %s.md, which has none", file, m[2], m[1])
			}
		}
		return nil
	})
	if err != nil || citations < 10 {
		t.Errorf("%d citations found, %v", citations, err)
	}
}
