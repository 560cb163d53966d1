package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

// controlHost has the files /plan, /secret and /pd/file. Each contains its name.
func controlHost(t *testing.T) *vfs.MemFS {
	mem := vfs.NewMem()
	err := mem.MkdirAll("/pd", 0o700)
	for _, name := range []string{"/plan", "/secret", "/pd/file"} {
		if err == nil {
			err = base.WriteFileSync(base.NewMem(mem), name, []byte(name), "")
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return mem
}

// withMock runs a line whose command is replaced by mock on the host h1.
func withMock(t *testing.T, control *vfs.MemFS, line string,
	mock func(*console.App) error) (status int, output string, calls []hosts.Call) {
	n := &hosts.Net{Far: func(at remote.Address, pipes io.ReadWriteCloser) {
		console.ServeFar(t.Context(), memEnv(vfs.NewMem(), nil, nil), func(a *console.App) {
			addCommands(a)
			for _, cmd := range a.Root.Commands() {
				if at.Host == "h1" {
					cmd.RunE = func(*cobra.Command, []string) error { return mock(a) }
				}
			}
		}, pipes)
	}}
	var out strings.Builder
	status = newApp(overNet(memEnv(control, &out, &out), n)).Run(t.Context(), strings.Fields(line))
	calls, _ = n.Wait()
	return status, out.String(), calls
}

func TestHostGetsOnlyWhatTheLineNames(t *testing.T) {
	t.Parallel()
	errands := map[string]func(a *console.App, path string) error{
		"reach": func(a *console.App, place string) error {
			_, err := a.ReachFlag(place)
			return err
		},
	}
	const mend = "mend --key raw --pd /pd --other-store h2:/data"
	for _, c := range []struct{ command, errand, allowed, forbidden string }{
		{mend, "reach", "/pd h2:/data", "/ /pd/file h2:/ root@h2:/data h3:/data"},
	} {
		for i, path := range strings.Fields(c.allowed + " " + c.forbidden) {
			control, granted := controlHost(t), false
			status, out, calls := withMock(t, control, c.command+" h1:/data",
				func(a *console.App) error {
					granted = errands[c.errand](a, path) == nil
					return nil
				})
			what := fmt.Sprintf("%s: %s %s: status %d\n%s", c.command, c.errand, path, status, out)
			if i < len(strings.Fields(c.allowed)) {
				written, _ := base.ReadFile(base.NewMem(control), path)
				if status != 0 || !granted || c.errand == "write" && string(written) != "new" {
					t.Error(what)
				}
				continue
			}
			files := fixtures.Tree(t, control, "/", "")
			delete(files, "/log")
			if status != 8 || granted ||
				!strings.Contains(out, fmt.Sprintf("the host asks to %s %q", c.errand, path)) ||
				!maps.Equal(files, fixtures.Tree(t, controlHost(t), "/", "")) {
				t.Error(what)
			}
			for _, call := range calls {
				if call.Session.Host != "h1" {
					t.Errorf("call %s to %s; %s", call.Name, call.Session, what)
				}
			}
		}
	}
}

// Through a relay, a host can only read. It can neither give flags, nor run a command.
func TestRelayOnlyReads(t *testing.T) {
	t.Parallel()
	for _, place := range []string{"/pd", "h2:/"} {
		status, out, _ := withMock(t, controlHost(t), "mend --key=raw --pd "+place+" h1:/data",
			func(a *console.App) error {
				s, err := a.ReachFlag(place)
				if err != nil {
					return err
				}
				call := func(name string) error {
					return remote.Stream[remote.None](name).Copy(t.Context(), s.Session,
						remote.None{}, nil, io.Discard)
				}
				for _, name := range []string{"begin", "run", "tiup/revive", "clean", "store/open",
					"store/commit", "pd/set-aside"} {
					if err := call(name); !strings.Contains(fmt.Sprint(err), "has no call") {
						t.Errorf("%s: %s: %v", place, name, err)
					}
				}
				return call("other/is-file")
			})
		if status != 0 {
			t.Errorf("%s: status %d\n%s", place, status, out)
		}
	}
}

// sending returns a network whose far ends answer each command with one event.
func sending(event map[string]any) *hosts.Net {
	return &hosts.Net{Far: func(_ remote.Address, pipes io.ReadWriteCloser) {
		s := remote.NewServer(context.Background())
		for name, answer := range map[string]any{"begin": nil, "judge": nil, "run": event} {
			remote.Stream[any](name).Handle(s,
				func(_ context.Context, _ any, _ io.Reader, out io.Writer) error {
					return json.NewEncoder(out).Encode(answer)
				})
		}
		s.Serve(pipes)
	}}
}

func TestUnknownErrandIsAnError(t *testing.T) {
	var out strings.Builder
	e := overNet(memEnv(vfs.NewMem(), &out, &out), sending(map[string]any{"Errand": "dance"}))
	if status := newApp(e).Run(t.Context(),
		[]string{"mend", "--key=raw", "h1:/data"}); status != 8 ||
		!strings.Contains(out.String(), `the host asks to do "dance"`) {
		t.Errorf("status %d\n%s", status, &out)
	}
}

func TestTextOfAHostIsEscaped(t *testing.T) {
	const text = "\x1b[31mred\x1b[0m\t\x1b[8m\x1b]0;title\a\r\u009b\n"
	const rest = "\t" + `\x1b[8m\x1b]0;title\x07\x0d\u009b` + "\n"
	const plain, coloured = `\x1b[31mred\x1b[0m` + rest, "\x1b[31mred\x1b[0m" + rest
	for _, c := range []struct {
		stream  string
		columns int
		colors  bool
		want    string
	}{
		{"Stdout", 80, true, coloured},
		{"Stdout", 80, false, plain},
		{"Stdout", 0, true, text}, // a file gets the exact bytes of rows
		{"Stderr", 0, true, coloured},
		{"Stderr", 0, false, plain},
	} {
		var out strings.Builder
		e := overNet(memEnv(vfs.NewMem(), &out, &out),
			sending(map[string]any{c.stream: []byte(text)}))
		e.OutColumns, e.Colors = func() int { return c.columns }, c.colors
		if status := newApp(e).Run(t.Context(),
			[]string{"mend", "--key=raw", "h1:/data"}); status != 0 ||
			out.String() != c.want {
			t.Errorf("%+v: status %d, %q", c, status, &out)
		}
	}
}

// recover continues with the plan that it finds on a host, and names each backup by its id.
func TestPlanIDIsNoPath(t *testing.T) {
	for id, valid := range map[string]bool{"recover-1": true, "../../x": false, "..": false} {
		p := &plan.Plan{Format: plan.PlanFormat, PlanID: id}
		p.Seal()
		if _, err := plan.DecodePlan(must(p.Encode())); (err == nil) != valid {
			t.Errorf("%s: %v", id, err)
		}
	}
}

func TestResultOfAHostDoesNotReplaceThePlan(t *testing.T) {
	control := vfs.NewMem()
	p := &plan.Plan{Format: plan.PlanFormat, PlanID: "plan-1"}
	p.Seal()
	if err := base.WriteFileSync(base.NewMem(control), "/plan", must(p.Encode()), ""); err != nil {
		t.Fatal(err)
	}
	status, out, _ := withMock(t, control, "apply --plan /plan -o /plan h1:/data",
		func(*console.App) error { return nil })
	if status != 16 || !strings.Contains(out, "this file is a plan") {
		t.Errorf("status %d\n%s", status, out)
	}
}
