package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// run returns the standard output of a command in the module's root.
func run(name string, args ...string) string {
	cmd := exec.Command(name, args...)
	cmd.Dir = "../.."
	out, err := cmd.Output()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, exit.Stderr)
	}
	return string(must(out, err))
}

// writeHelp lets the tool print its completions and help texts. Each help text becomes a man page.
func writeHelp() {
	tool := must(filepath.Abs(binary(runtime.GOARCH)))
	for shell, name := range map[string]string{
		"bash": "bash-completion/completions/tikv-repair",
		"zsh":  "zsh/site-functions/_tikv-repair",
		"fish": "fish/vendor_completions.d/tikv-repair.fish",
	} {
		writeText(name, run(tool, "completion", shell))
	}
	writeText("man/man1/tikv-repair.1", manPage("tikv-repair", run(tool, "--help", "--verbose")))
	// __complete, which shells call, prints a line for each command, with a tab after its name.
	for line := range strings.Lines(run(tool, "__complete", "")) {
		if command, _, ok := strings.Cut(line, "\t"); ok {
			name := "tikv-repair-" + command
			writeText("man/man1/"+name+".1",
				manPage(name, run(tool, command, "--help", "--verbose")))
		}
	}
}

var (
	heading     = regexp.MustCompile(`^([A-Z][A-Za-z ]+):$`)
	roffEscaper = strings.NewReplacer(`\`, `\e`, `-`, `\-`, `'`, `\(aq`, "`", `\(ga`, `^`, `\(ha`,
		`~`, `\(ti`, "…", `\&...`)
)

// manPage converts a help text to roff. It keeps the lines as they are, because they are laid out
// for 80 columns.
func manPage(name, help string) string {
	short, help, _ := strings.Cut(help, "\n")
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 %s \"tikv-repair %s\"\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n.in 0\n.nf\n",
		strings.ToUpper(name), commitTime.Format("2006-01-02"), version, roffEscaper.Replace(name),
		roffEscaper.Replace(strings.TrimSuffix(short, ".")))
	for line := range strings.Lines(strings.TrimSpace(help)) {
		line = strings.TrimSuffix(line, "\n")
		if m := heading.FindStringSubmatch(line); m != nil {
			fmt.Fprintf(&b, ".SH %s\n.in 0\n.nf\n", strings.ToUpper(m[1]))
			continue
		}
		line = roffEscaper.Replace(line)
		if strings.HasPrefix(line, ".") {
			line = `\&` + line
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}

var license = regexp.MustCompile(`(?i)^(licen[cs]e|notice|copying|patents)`)

// writeLicenses collects the licenses of all modules in the binary, which must go with it.
func writeLicenses(binary string) {
	modules := []string{"list", "-m", "-f", "{{.Path}} {{.Dir}}"}
	for _, m := range must(buildinfo.ReadFile(binary)).Deps {
		modules = append(modules, m.Path)
	}
	var b strings.Builder
	list := "Go " + strings.TrimSpace(run("go", "env", "GOROOT")) + "\n" + run("go", modules...)
	for line := range strings.Lines(list) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		var found []string
		for _, f := range must(os.ReadDir(dir)) {
			if license.MatchString(f.Name()) {
				found = append(found, listFiles(filepath.Join(dir, f.Name()))...)
			}
		}
		if len(found) == 0 {
			check(fmt.Errorf("%s has no license in %s", module, dir))
		}
		for _, f := range found {
			fmt.Fprintf(&b, "=== %s: %s\n\n%s\n", module, filepath.Base(f), must(os.ReadFile(f)))
		}
	}
	writeText("doc/tikv-repair/copyright", string(must(os.ReadFile("../../LICENSE"))))
	writeText("doc/tikv-repair/licenses-of-modules", b.String())
}

// writeManual copies the pages, where the program looks for them.
func writeManual() {
	const docs = "../../docs"
	for _, f := range listFiles(docs) {
		name := must(filepath.Rel(docs, f))
		writeText(filepath.Join("doc/tikv-repair", name), string(must(os.ReadFile(f))))
	}
}

// writeText writes a file below share.
func writeText(name, text string) {
	write(filepath.Join(share, name), func(w io.Writer) { must(io.WriteString(w, text)) })
}
