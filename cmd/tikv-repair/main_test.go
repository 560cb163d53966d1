package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/faults"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"tikv-repair": main, "tikv-repair-peak": mainWithPeak,
		"tikv-repair-here": mainHere})
}

// mainHere runs the tool and takes the current directory out of what it prints: the scripts name
// directories below it, the tool prints absolute paths.
func mainHere() {
	here, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	os.Setenv("COLUMNS", "10000") // else lines would break by the length of that directory
	var printed sync.WaitGroup
	relative := func(to *os.File) *os.File {
		r, w, err := os.Pipe()
		if err != nil {
			panic(err)
		}
		printed.Go(func() {
			text, err := io.ReadAll(r)
			if err == nil {
				_, err = to.Write(bytes.ReplaceAll(text, []byte(here+"/"), nil))
			}
			if err != nil {
				panic(err)
			}
		})
		return w
	}
	os.Stdout, os.Stderr = relative(os.Stdout), relative(os.Stderr)
	status := Main()
	os.Stdout.Close()
	os.Stderr.Close()
	printed.Wait()
	os.Exit(status)
}

// The scripts of tests/cli drive the real command line on real directories. UPDATE_SCRIPTS=1 renews
// their golden files.
func TestScripts(t *testing.T) { testscript.Run(t, scripts(t)) }

func scripts(t *testing.T) testscript.Params {
	return testscript.Params{
		Dir:           "../../tests/cli",
		UpdateScripts: os.Getenv("UPDATE_SCRIPTS") != "",
		Setup: func(env *testscript.Env) error {
			env.Setenv("GOGC", os.Getenv("GOGC")) // see TEST in the Makefile
			return nil
		},
		Condition: func(name string) (bool, error) {
			if name != "root" {
				return false, errors.New("unknown condition " + name)
			}
			return os.Geteuid() == 0, nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			// fixture NAME DIR [pd] unpacks an archive, with PD's directory if asked.
			"fixture": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) < 2 || len(args) > 3 || len(args) == 3 && args[2] != "pd" {
					ts.Fatalf("usage: fixture NAME DIR [pd]")
				}
				var with []fixtures.Option
				if len(args) == 3 {
					with = append(with, fixtures.WithPD())
				}
				fixtures.DirAt(t, args[0], ts.MkAbs(args[1]), with...)
			},
			// timeless prints the last output again, without what depends on the clock.
			"timeless": func(ts *testscript.TestScript, _ bool, _ []string) {
				fmt.Fprint(ts.Stdout(), faults.Timeless(ts.ReadFile("stdout")))
			},
			// shop DIR makes a store with a database of TiDB.
			"shop": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) != 1 {
					ts.Fatalf("usage: shop DIR")
				}
				fixtures.CopyToDisk(t, shop.Mem(t), "/data", ts.MkAbs(args[0]))
			},
			// changerow DIR changes one row of a store.
			"changerow": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) != 1 {
					ts.Fatalf("usage: changerow DIR")
				}
				shop.ChangeRow(t, fsys.NewOS(), ts.MkAbs(args[0]))
			},
			// status N ARGS… runs tikv-repair and wants exit status N.
			"status": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) < 1 {
					ts.Fatalf("usage: status N ARGS…")
				}
				// On a busy machine a sign of life would be in the output.
				err := ts.Exec("tikv-repair-here",
					append([]string{"--progress=none"}, args[1:]...)...)
				got := 0
				var exit *exec.ExitError
				if errors.As(err, &exit) {
					got = exit.ExitCode()
				} else if err != nil {
					ts.Fatalf("%v", err)
				}
				if strconv.Itoa(got) != args[0] {
					ts.Fatalf("exit status %d, want %s", got, args[0])
				}
				_, err = parsePrinted(ts.ReadFile("stdout") + ts.ReadFile("stderr"))
				ts.Check(err)
			},
			// keys FILE prints the names of all fields of a JSON document, one path a line, into
			// keys.txt.
			"keys": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) != 1 {
					ts.Fatalf("usage: keys FILE")
				}
				var doc any
				ts.Check(json.Unmarshal([]byte(ts.ReadFile(args[0])), &doc))
				seen := map[string]bool{}
				var out strings.Builder
				fields("", doc, func(path string) {
					if !seen[path] {
						seen[path] = true
						out.WriteString(path + "\n")
					}
				})
				ts.Check(os.WriteFile(ts.MkAbs("keys.txt"), []byte(out.String()), 0o666))
			},
		},
	}
}

// fields walks a decoded JSON document; elements of an array share one path.
func fields(path string, v any, fn func(string)) {
	switch v := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			fn(path + k)
			fields(path+k+".", v[k], fn)
		}
	case []any:
		for _, e := range v {
			fields(path, e, fn)
		}
	}
}

// inMemory is an app on a fixture in memory: no file of the machine is touched.
func inMemory(t *testing.T, fixture string) (a *term.App, mem *vfs.MemFS, stdout,
	stderr *bytes.Buffer) {
	t.Helper()
	mem, stdout, stderr = fixtures.Mem(t, fixture), new(bytes.Buffer), new(bytes.Buffer)
	return newApp(memEnv(mem, stdout, stderr)), mem, stdout, stderr
}

func memEnv(mem *vfs.MemFS, stdout, stderr io.Writer) term.Env {
	clock := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	return term.Env{
		Version: version, FS: memfs.New(mem), Stdin: strings.NewReader(""), Stdout: stdout,
		Stderr: stderr, OutputDirs: []string{"/"},
		TempDir: "/tmp", Now: func() time.Time { return clock },
		Every:   func(time.Duration, func()) func() { return func() {} },
		Columns: func() int { return 0 },
	}
}

// newApp is a command line in the world of a test.
func newApp(e term.Env) *term.App {
	a := term.New(e)
	addCommands(a)
	return a
}

func TestDumpInMemory(t *testing.T) {
	a, _, stdout, stderr := inMemory(t, "single-default")
	at := fixtures.Facts(t, "single-default").T2
	if status := a.Run(context.Background(),
		[]string{"dump", "--at", fmt.Sprint(at), "/data"}); status != 0 {
		t.Fatalf("status %d\n%s", status, stderr)
	}
	if !bytes.Equal(stdout.Bytes(), fixtures.ExpectAt(t, "single-default", at)) {
		t.Error("the rows differ")
	}
	if want := fmt.Sprintf("timestamp %d = 2026-11-21T", at); !strings.Contains(stderr.String(),
		want) || !strings.Contains(stderr.String(), "before the newest commit") {
		t.Errorf("T is not echoed:\n%s", stderr)
	}
}

func TestInterrupted(t *testing.T) {
	a, _, _, stderr := inMemory(t, "single-default")
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if status := a.Run(ctx, []string{"dump", "--at", "470610466663301130",
		"/data"}); status != 130 {
		t.Errorf("status %d\n%s", status, stderr)
	}
}

// TiKV's log line format, so that the same tools read it; a second run appends.
func TestLogFile(t *testing.T) {
	mem := fixtures.Mem(t, "single-default")
	line := regexp.MustCompile(
		`^\[2026/01/02 15:04:05\.000 \+00:00\] \[(INFO|WARN|ERROR)\] \[[a-z]+\.go:\d+\] \[("(\\.|[^"\\])*"|[^] "]+)\]( \[[a-z_]+=("(\\.|[^"\\])*"|[^] "]*)\])*$`)
	seen := 0
	for range 2 {
		var stdout, stderr bytes.Buffer
		a := newApp(memEnv(mem, &stdout, &stderr))
		if status := a.Run(context.Background(), []string{"mvcc", "--table", "70", "--handle",
			"100", "--log-file", "/repair.log", "/data"}); status != 0 {
			t.Fatalf("status %d\n%s", status, &stderr)
		}
		b, err := fsys.ReadFile(memfs.New(mem), "/repair.log", fsys.LargeFile)
		if err != nil {
			t.Fatal(err)
		}
		all := strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
		for _, l := range all {
			if !line.MatchString(l) {
				t.Errorf("not a line of TiKV's format: %s", l)
			}
		}
		if len(all) <= seen || !strings.Contains(all[len(all)-1], "[exit_status=0]") {
			t.Errorf("%d lines after %d: %q", len(all), seen, all)
		}
		seen = len(all)
	}
}
