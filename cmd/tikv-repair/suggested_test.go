package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// placeholder matches a word that the reader or the shell replaces.
var placeholder = regexp.MustCompile(`[A-Z]{2}|^[A-Z]\d?$|[…$<{]`)

func newRoot() *cobra.Command {
	root := newApp(memEnv(vfs.NewMem(), io.Discard, io.Discard)).Root
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	return root
}

// parse reads a command line with the real flags. If it is whole, the command must accept the
// number of its arguments, too.
func parse(args []string, whole bool) error {
	cmd, rest, err := newRoot().Find(args)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	flags := cmd.Flags()
	flags.AddFlagSet(cmd.InheritedFlags())
	err = flags.ParseAll(rest, func(f *pflag.Flag, value string) error {
		if placeholder.MatchString(value) {
			flags.Lookup(f.Name).Changed = true
			return nil
		}
		if f.Name == "force" {
			for name := range strings.SplitSeq(value, ",") {
				if !slices.Contains(problem.Names(), name) {
					return errors.New("there is no problem " + name)
				}
			}
		}
		return flags.Set(f.Name, value)
	})
	if err != nil || !whole || flags.Changed("help") {
		return err
	}
	return cmd.ValidateArgs(flags.Args())
}

// parseAdvice parses the commands of a text. Some command must have each of its lone flags.
func parseAdvice(text hint.Message) error {
	for _, p := range text {
		for _, name := range hint.FlagNames(p.Flags) {
			if !placeholder.MatchString(name) && !slices.ContainsFunc(realRoot().Commands(),
				func(c *cobra.Command) bool { return c.Flag(name) != nil }) {
				return errors.New("no command has --" + name)
			}
		}
		var args []string
		for _, a := range p.Command {
			if a.Kind != hint.Literal && !strings.HasPrefix(a.Text, "--") {
				a.Text = "VALUE"
			}
			args = append(args, a.Text)
		}
		if args == nil || args[0] == "VALUE" {
			continue
		}
		if err := parse(args, true); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
	}
	return nil
}

// realRoot is only read.
var realRoot = sync.OnceValue(func() *cobra.Command {
	root := newRoot()
	for _, c := range root.Commands() {
		c.InheritedFlags() // fills caches
	}
	return root
})

var commandStart = sync.OnceValue(func() *regexp.Regexp {
	var names []string
	for _, c := range realRoot().Commands() {
		names = append(names, c.Name())
	}
	return regexp.MustCompile(`\btikv-repair (` + strings.Join(names, "|") + `)(?:[^-\w:]|$)`)
})

var (
	// shellWord matches a space and one word. Punctuation and two spaces end a command.
	shellWord = regexp.MustCompile(
		`^ ((?:'[^']*'|"(?:\$\([^)]*\)|[^"])*"|\\.|\$\([^)]*\)|[,.:]+[^\s"'` + "`" + `)]|[^\s'"\\;,.:|&<>#()` + "`" + `])+)`)
	proseWord = regexp.MustCompile(`^[a-z]+$`)
)

// printedCommands finds the commands in a text for people, as words for a shell.
func printedCommands(text string) (all [][]string) {
	text = regexp.MustCompile(` *\\\n\s*`).ReplaceAllString(text, " ")
	for {
		at := commandStart().FindStringSubmatchIndex(text)
		if at == nil {
			return all
		}
		var words []string
		for text = text[at[2]-1:]; ; {
			m := shellWord.FindStringSubmatch(text)
			if m == nil || len(words) > 0 && proseWord.MatchString(m[1]) &&
				!strings.HasPrefix(words[len(words)-1], "-") {
				break
			}
			words, text = append(words, m[1]), text[len(m[0]):]
		}
		all = append(all, words)
	}
}

// parsePrinted parses all commands of a text for people, and returns their number.
func parsePrinted(text string) (int, error) {
	var errs []error
	all := printedCommands(text)
	for _, words := range all {
		for i, w := range words {
			words[i] = strings.NewReplacer("'", "", `"`, "").Replace(w)
		}
		if err := parse(words, false); err != nil {
			errs = append(errs, fmt.Errorf("tikv-repair %s: %w", strings.Join(words, " "), err))
		}
	}
	return len(all), errors.Join(errs...)
}

func TestParsePrinted(t *testing.T) {
	for text, good := range map[string]bool{
		"or: tikv-repair reset --to-ts consistent '/a b' --yes; then --other": true,
		"tikv-repair check /d tells more. Leave out --other":                  true,
		"or: tikv-repair reset --to-ts T '/a b' --other-store /c":             false,
		"$ tikv-repair check \\\n  --force=damaged-file DIR":                  false,
		"`tikv-repair recover --force=no-such-problem`":                       false,
		"tikv-repair check --memory much DIR":                                 false,
	} {
		if n, err := parsePrinted(text); n != 1 || (err == nil) != good {
			t.Errorf("%s: %d commands, %v", text, n, err)
		}
	}
}

// eachFile calls do with the files of the checkout that have this ending, except those of tests.
func eachFile(t *testing.T, ending string, do func(name, text string)) {
	t.Helper()
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, "../../")
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{"tests", ".git", ".cache", "dist"}, name):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(name, ending) || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		b, err := os.ReadFile(path)
		do(name, string(b))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestCommandsOfDocsParse(t *testing.T) {
	t.Parallel()
	total := 0
	for _, ending := range []string{".md", "help.txt"} {
		eachFile(t, ending, func(name, text string) {
			n, err := parsePrinted(text)
			total += n
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	if total < 200 {
		t.Errorf("only %d commands were found", total)
	}
}

// constant joins the string literals of a sum. Other operands are left out.
func constant(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		s, _ := strconv.Unquote(e.Value)
		return s
	case *ast.BinaryExpr:
		return constant(e.X) + constant(e.Y)
	}
	return ""
}

// All hints of errors and results are in the code as formats of hint.Say, so none has to happen
// to be tested. A command in a plain string would escape both this test and the quoting.
func TestCommandsOfCodeParse(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	total := 0
	values := slices.Repeat([]any{"VALUE"}, 20)
	// The help of a flag has one word between backticks, and SQL has its names there.
	format := regexp.MustCompile("^[^`]*`(--|[a-z][a-z-]* [^`]*`)")
	verb := regexp.MustCompile(`%[-+# .\d]*[a-zA-CEG-Z]`)
	eachFile(t, ".go", func(name, source string) {
		if !strings.Contains(source, "tikv-repair ") && !strings.Contains(source, "/hint\"") &&
			!strings.Contains(source, "/term\"") || strings.HasPrefix(name, "cmd/dist/") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			e, _ := n.(ast.Expr)
			s := constant(e)
			if printedCommands(s) != nil && !strings.HasPrefix(name, "cmd/internal/term/") {
				t.Errorf("%s: use hint.Say for %q", name, s)
			}
			if format.MatchString(s) && !strings.HasPrefix(s, "SELECT ") {
				total++
				text := hint.Say(verb.ReplaceAllString(s, "%s"), values...)
				if err := parseAdvice(text); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
			return s == ""
		})
	})
	if total < 100 {
		t.Errorf("only %d commands were found", total)
	}
}

// shellReads returns the arguments that a real shell gives to each of these commands.
func shellReads(t *testing.T, commands []string) (all [][]string) {
	t.Helper()
	script := `PD_URL='"${PD_URL:?}"'; f() { printf '%s\0' "$@"; printf '\1'; }`
	for _, c := range commands {
		script += "\nf " + strings.TrimPrefix(c, hint.Program+" ")
	}
	sh := exec.Command("sh")
	sh.Stdin, sh.Dir = strings.NewReader(script), t.TempDir()
	out, err := sh.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, script)
	}
	for line := range strings.SplitSeq(strings.TrimSuffix(string(out), "\x00\x01"), "\x00\x01") {
		all = append(all, strings.Split(line, "\x00"))
	}
	return all
}

var oddDirs = []string{"a b$(id)", "-x", "it's `id`; \x1b[2J"}

// invent gives each field of a problem one of a few values, and each directory an odd name.
func invent(r *rand.Rand, v reflect.Value, field string, words []string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			invent(r, v.Field(i), v.Type().Field(i).Name, words)
		}
	case reflect.Slice:
		if n := r.IntN(3); v.Type() != reflect.TypeFor[problem.NextStep]() {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		for i := range v.Len() {
			invent(r, v.Index(i), field, words)
		}
	case reflect.String:
		if slices.Contains([]string{"Dir", "Dirs", "LookIn", "Undo"}, field) {
			words = oddDirs
		}
		v.SetString(words[r.IntN(len(words))])
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Int, reflect.Int64:
		v.SetInt(r.Int64N(3))
	case reflect.Uint8, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64N(3))
	}
}

func TestCommandsOfProblemsParse(t *testing.T) {
	t.Parallel()
	texts, err := os.ReadFile("../../core/problem/texts.txt")
	if err != nil {
		t.Fatal(err)
	}
	var commands []string
	var want [][]string
	seen := map[string]bool{}
	for _, kind := range problem.Kinds() {
		// The words that the text compares its facts with.
		words := []string{"", "raft"}
		_, entry, _ := strings.Cut(string(texts), "\n"+kind.Name()+"\n")
		entry, _, _ = strings.Cut(entry, "\n\n")
		for _, m := range regexp.MustCompile(`eq \.\w+ "(.*?)"`).FindAllStringSubmatch(entry, -1) {
			words = append(words, m[1])
		}
		r := rand.New(rand.NewPCG(1, 2))
		for range 100 {
			v := reflect.New(reflect.TypeOf(kind).Elem())
			invent(r, v.Elem(), "", words)
			for _, p := range problem.Advice(v.Interface().(problem.Problem)) {
				if strings.Contains(p.Words, hint.Program+" ") ||
					strings.Contains(p.Words, "--force") {
					t.Fatalf("%s: no backticks in %q", kind.Name(), p.Words)
				}
				if p.Words != "" || seen[p.String()] {
					continue
				}
				seen[p.String()] = true
				if err := parseAdvice(hint.Message{p}); err != nil {
					t.Errorf("%s: %v", kind.Name(), err)
				}
				var args []string
				for _, a := range slices.Concat(p.Command, p.Flags) {
					args = append(args, strings.Replace(a.Text, "-x", "./-x", 1))
				}
				commands, want = append(commands, p.String()), append(want, args)
			}
		}
	}
	for i, got := range shellReads(t, commands) {
		if !slices.Equal(got, want[i]) {
			t.Errorf("%s: the shell reads %q", commands[i], got)
		}
	}
}

// oddStore is a store in a directory whose name means something to a shell and to a terminal.
type oddStore struct {
	t   *testing.T
	mem *vfs.MemFS
}

const oddDir = "/a b$(id)\x1b[2J"

func newOddStore(t *testing.T, fixture, dir string) oddStore {
	mem := fixtures.Mem(t, fixture)
	if err := mem.Rename(dir, oddDir); err != nil {
		t.Fatal(err)
	}
	return oddStore{t, mem}
}

// run returns what a command prints on a terminal without colours.
func (s oddStore) run(args ...string) string {
	var out bytes.Buffer
	e := memEnv(s.mem, &out, &out)
	e.OutColumns = func() int { return 200 }
	newApp(e).Run(context.Background(), append(args, "--progress=none", oddDir))
	if strings.ContainsFunc(strings.ReplaceAll(out.String(), "\n", ""), hint.IsControl) {
		s.t.Errorf("%s prints a control character: %q", args[0], &out)
	}
	return out.String()
}

// suggests runs a command. A shell must read the directory out of each command that it prints, and
// one of them must have this name.
func (s oddStore) suggests(name string, args ...string) {
	s.t.Helper()
	out := s.run(args...)
	var commands []string
	for _, words := range printedCommands(out) {
		commands = append(commands, strings.Join(words, " "))
	}
	found := false
	for _, got := range shellReads(s.t, commands) {
		found = found || got[0] == name && slices.Contains(got, oddDir)
		if slices.Contains(got, "/a") {
			s.t.Errorf("%s: the shell reads %q", args[0], got)
		}
	}
	if !found {
		s.t.Errorf("%s does not suggest %s with the directory:\n%s", args[0], name, out)
	}
}

func TestOddDirectoryIsQuoted(t *testing.T) {
	t.Parallel()
	s := newOddStore(t, "single-default", "/data")
	s.suggests("region", "raft-log", "--region", "999")
	s.suggests("status", "undo", "--yes")
	s.suggests("reset", "verify", "--to-ts", "2020-01-01T00:00:00Z")
	s.suggests("undo", "reset", "--to-ts", "2020-01-01T00:00:00Z", "--safe-point", "0", "--yes",
		"--force=nothing-left,raft-tail")
	s.suggests("discard", "status")
	s.suggests("discard", "inspect", "--space")
	s = newOddStore(t, "single-default", "/data")
	hurt(t, s.mem, oddDir+"/db/CURRENT", nil)
	s.suggests("mend", "check")
	s.suggests("undo", "mend", "--yes")
}

// A command recommends only flags that it has.
func TestAdviceKnowsItsCommand(t *testing.T) {
	t.Parallel()
	s := newOddStore(t, "multi3-merging-late", "/store0")
	out := s.run("reset", "--to-ts", "2026-11-21T05:57:20Z", "--safe-point", "0", "--dry-run")
	if !strings.Contains(out, "with --failed-stores 1,4") {
		t.Errorf("reset:\n%s", out)
	}
	s = newOddStore(t, "single-levels", "/data")
	for _, file := range storeFiles(t, s.mem, oddDir) {
		if strings.HasSuffix(file, ".sst") {
			hurt(t, s.mem, file, nil)
			break
		}
	}
	out = s.run("check", "--verbose")
	if !strings.Contains(out, "damaged-file") || strings.Contains(out, "--force") {
		t.Errorf("check:\n%s", out)
	}
}
