package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// aboutText are the commands of a script that look at what a command printed.
var aboutText = regexp.MustCompile(`^(! )?(stdout|stderr|cmp|cmpenv|grep) `)

// The scripts of earlier releases still end with the same exit statuses.
func TestReleasedScripts(t *testing.T) {
	fixtures.Long(t)
	files := []string{} // nil would mean the current directory
	dir := t.TempDir()
	for _, file := range promise.Files(t, "tests/cli/*.txtar") {
		a, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		a.Comment = []byte(statusesOnly(file, string(a.Comment)))
		if now, err := txtar.ParseFile(filepath.Join("../../tests/cli",
			filepath.Base(file))); err == nil && promise.Played(commands(a), commands(now)) {
			continue
		}
		release := filepath.Base(filepath.Dir(filepath.Dir(filepath.Dir(file))))
		files = append(files, filepath.Join(dir, release+"-"+filepath.Base(file)))
		if err := os.WriteFile(files[len(files)-1], txtar.Format(a), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p := scripts(t)
	p.Dir, p.Files, p.UpdateScripts = "", files, false
	p.ContinueOnError = true
	testscript.Run(t, p)
}

// commands returns the lines of a script that do not compare texts. A line that reads a file of the
// archive has the content of the file behind it, unless that is only a text to compare.
func commands(a *txtar.Archive) (out []string) {
	for line := range strings.Lines(string(a.Comment)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || aboutText.MatchString(line) {
			continue
		}
		for _, f := range a.Files {
			if strings.Contains(line, f.Name) && !strings.HasSuffix(f.Name, ".golden") {
				line += "\n" + string(f.Data)
			}
		}
		out = append(out, line)
	}
	return out
}

// statusesOnly takes out of a script what compares texts, and puts in the exceptions.
func statusesOnly(file, script string) string {
	lines := strings.Split(script, "\n")
	for i, l := range lines {
		lines[i] = promise.Today(file, l)
		if aboutText.MatchString(l) {
			lines[i] = ""
		}
	}
	return strings.Join(lines, "\n")
}
