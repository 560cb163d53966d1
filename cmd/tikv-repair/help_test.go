package main

import (
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// quietApp is a command line whose output can be read.
func quietApp(t *testing.T, stdout, stderr *strings.Builder) *term.App {
	t.Helper()
	return newApp(term.Env{FS: fsys.NewOS(), Stdin: strings.NewReader(""), Stdout: stdout,
		Stderr: stderr, TempDir: t.TempDir(), Now: time.Now,
		Every:   func(time.Duration, func()) func() { return func() {} },
		Columns: func() int { return 0 }})
}

// Each help fits a terminal, and answers what a command changes, when it refuses, and how to go
// back.
func TestHelp(t *testing.T) {
	a := quietApp(t, new(strings.Builder), new(strings.Builder))
	for _, cmd := range append(a.Root.Commands(), a.Root) {
		switch cmd.Name() {
		case "help", "version", "completion":
			continue
		}
		for _, a.Verbose = range []bool{false, true} {
			checkHelp(t, cmd, a.Verbose)
		}
		if f := cmd.Flag("quick"); f != nil && f.Usage != term.QuickHelp {
			t.Errorf("%s --quick has a meaning of its own: %s", cmd.Name(), f.Usage)
		}
		if cmd != a.Root {
			checkAnswers(t, cmd)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if _, usage := pflag.UnquoteUsage(f); len(strings.Fields(usage)) > 10 {
				t.Errorf("%s --%s: more than ten words: %s", cmd.Name(), f.Name, usage)
			}
		})
	}
}

func checkHelp(t *testing.T, cmd *cobra.Command, verbose bool) {
	t.Helper()
	var b strings.Builder
	cmd.SetOut(&b)
	if err := cmd.Help(); err != nil {
		t.Fatal(err)
	}
	text := b.String()
	for line := range strings.SplitSeq(text, "\n") {
		if n := utf8.RuneCountInString(line); n > 80 {
			t.Errorf("%s: a line of %d columns: %s", cmd.Name(), n, line)
		}
	}
	switch first, _, _ := strings.Cut(cmd.Long, "\n\n"); {
	case verbose &&
		(!strings.Contains(text, cmd.Long) || !strings.HasSuffix(text, term.ExitHelp)):
		t.Errorf("%s: the help with --verbose is not whole:\n%s", cmd.Name(), text)
	case !verbose && (strings.Count(text, "\n") > 40 || !strings.Contains(text, first)):
		t.Errorf("%s: the help does not fit:\n%s", cmd.Name(), text)
	}
}

func TestHelpBeginsWithAnOutage(t *testing.T) {
	var stdout strings.Builder
	quietApp(t, &stdout, new(strings.Builder)).Run(t.Context(), []string{"--help"})
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z]+)  | (--[a-z-]+) [\w ]*  `).
		FindAllStringSubmatch(stdout.String(), -1) {
		got = append(got, m[1]+m[2])
	}
	if want := "check recover resume undo discard dump --tiup --pd --failed-stores --to-ts " +
		"--dry-run --force"; strings.Join(got, " ") != want {
		t.Errorf("%q in\n%s", got, &stdout)
	}
}

func checkAnswers(t *testing.T, cmd *cobra.Command) {
	t.Helper()
	if cmd.GroupID == "" {
		t.Errorf("%s is in no group of the help", cmd.Name())
	}
	if cmd.Short == "" || strings.ContainsAny(cmd.Short, ".;:") {
		t.Errorf("%s does not begin with one plain sentence: %s", cmd.Name(), cmd.Short)
	}
	lines := strings.Split(cmd.Long, "\n")
	for _, label := range []string{"Changes", "Refuses", "Go back"} {
		answered := false
		for _, l := range lines {
			answered = answered || strings.HasPrefix(l, label+"   ") && len(l) > 10
		}
		if !answered {
			t.Errorf("%s: the help has no answer to %q", cmd.Name(), label)
		}
	}
}

// A word with a mistake leads to the command or flag that was meant.
func TestSuggestions(t *testing.T) {
	for _, c := range []struct {
		args []string
		next string
	}{
		{[]string{"recovr", "x"}, "next: tikv-repair recover\n"},
		{[]string{"frobnicate"}, "next: tikv-repair help\n"},
		{[]string{"reset", "--dryrun", "x"}, "next: use --dry-run; all flags: tikv-repair reset"},
		{[]string{"reset", "--frobnicate", "x"}, "next: tikv-repair reset --help\n"},
	} {
		var stderr strings.Builder
		a := quietApp(t, new(strings.Builder), &stderr)
		if status := a.Run(t.Context(), c.args); status != 16 ||
			!strings.Contains(stderr.String(), c.next) {
			t.Errorf("%q: status %d, %s", c.args, status, stderr.String())
		}
	}
}

// The shell completes names of problems, and the ids of the repairs of a directory.
func TestCompletion(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"recover", "--force=empty"}, "empty-region\n"},
		{[]string{"undo", t.TempDir(), "--plan-id", ""}, ":4\n"},
	} {
		var stdout strings.Builder
		a := quietApp(t, &stdout, new(strings.Builder))
		status := a.Run(t.Context(), append([]string{cobra.ShellCompNoDescRequestCmd}, c.args...))
		if status != 0 || !strings.Contains(stdout.String(), c.want) {
			t.Errorf("%q: status %d, %s", c.args, status, stdout.String())
		}
	}
}
