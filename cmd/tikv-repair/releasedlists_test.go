package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Programs that were written for an earlier release find everything that it had: commands, flags,
// exit statuses, names of problems, and the fields of --json with their types.
//
// UPDATE_PROMISES=1 adds to the list what is new. Nothing takes a line out.
func TestReleasedLists(t *testing.T) {
	fixtures.Long(t)
	root, err := fixtures.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(root, "tests", "promise")
	text, err := os.ReadFile(filepath.Join(dir, "lists.txt"))
	if err != nil {
		t.Fatal(err)
	}
	have := today(t)
	t.Run("sessions", func(t *testing.T) { // returns when all parallel ones have ended
		var mu sync.Mutex
		for _, s := range sessions(t, filepath.Join(dir, "sessions.txt")) {
			t.Run(s[0], func(t *testing.T) {
				t.Parallel()
				seen := play(t, s)
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(have, seen)
			})
		}
	})
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	first := slices.Index(lines, "") + 1 // behind the comment
	for _, line := range lines[first:] {
		// A flag of one command may have become one of all commands.
		if !have[line] && !have[flagOfOne.ReplaceAllString(line, "flag --")] {
			t.Errorf("gone: %s", line)
		}
		if list, ok := strings.CutSuffix(line, " array"); ok && have[list+" null"] {
			t.Errorf("null instead of an empty list: %s", list)
		}
	}
	maps.DeleteFunc(have, func(line string, _ bool) bool {
		return strings.HasSuffix(line, " null") || slices.Contains(lines, line)
	})
	if len(have) == 0 {
		return
	}
	if os.Getenv("UPDATE_PROMISES") == "" {
		t.Logf("%d new lines: UPDATE_PROMISES=1 adds them to the list", len(have))
		return
	}
	lines = append(lines, slices.Collect(maps.Keys(have))...)
	slices.Sort(lines[first:])
	if err := os.WriteFile(filepath.Join(dir, "lists.txt"),
		[]byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

var flagOfOne = regexp.MustCompile(`^flag [a-z-]+ --`)

// today has what the command line and its help know.
func today(t *testing.T) map[string]bool {
	have := map[string]bool{}
	a := quietApp(t, new(strings.Builder), new(strings.Builder))
	flags := func(prefix string, set *pflag.FlagSet) {
		set.VisitAll(func(f *pflag.Flag) { have["flag "+prefix+"--"+f.Name] = true })
	}
	a.Root.Version = "any" // without one there is no --version
	a.Root.InitDefaultHelpFlag()
	a.Root.InitDefaultVersionFlag()
	flags("", a.Root.Flags())
	flags("", a.Root.PersistentFlags())
	for _, cmd := range a.Root.Commands() {
		cmd.InitDefaultHelpFlag()
		for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
			have["command "+name] = true
			flags(name+" ", cmd.LocalNonPersistentFlags())
		}
	}
	for _, name := range problem.Names() {
		if _, err := parseForce([]string{name}); err == nil {
			have["problem "+name] = true
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^  (\d+) +\w`).FindAllStringSubmatch(term.ExitHelp,
		-1) {
		have["exit "+m[1]] = true
	}
	return have
}

// sessions reads the commands: each session begins with the name of its fixture.
func sessions(t *testing.T, file string) [][]string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var out [][]string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "fixture "); ok {
			out = append(out, []string{name})
		} else if line != "" && line[0] != '#' {
			out[len(out)-1] = append(out[len(out)-1], line)
		}
	}
	return out
}

// play runs the commands of a session in memory, and returns the fields that they print.
func play(t *testing.T, session []string) map[string]bool {
	mem := fixtures.Mem(t, session[0], fixtures.WithPD())
	have := map[string]bool{}
	for _, line := range session[1:] {
		var stdout, stderr bytes.Buffer
		args := strings.Fields(line)
		if args[0] == "damage" {
			hurt(t, mem, args[1], func(b []byte) []byte {
				for i := range 64 {
					b[len(b)/10+i] ^= 0xff
				}
				return b
			})
			continue
		}
		status := newApp(memEnv(mem, &stdout, &stderr)).Run(context.Background(),
			append(args, "--json"))
		if status == 16 || status == 70 {
			t.Errorf("%s: status %d\n%s", line, status, &stderr)
		}
		for d := json.NewDecoder(&stdout); ; {
			var doc any
			if err := d.Decode(&doc); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			types("json "+args[0], doc, have)
		}
	}
	return have
}

// anyKey are the keys that are data: paths, ids and bytes.
var anyKey = regexp.MustCompile(`^(/.*|\d+|[0-9A-F]{8,}|store ?\d.*)$`)

// types adds the path of each field with its type.
func types(path string, v any, have map[string]bool) {
	switch v := v.(type) {
	case nil:
		have[path+" null"] = true
	case map[string]any:
		have[path+" object"] = true
		for k, x := range v {
			types(path+"."+anyKey.ReplaceAllString(k, "*"), x, have)
		}
	case []any:
		have[path+" array"] = true
		for _, x := range v {
			types(path+"[]", x, have)
		}
	case string:
		have[path+" string"] = true
	case bool:
		have[path+" bool"] = true
	default:
		have[path+" number"] = true
	}
}
