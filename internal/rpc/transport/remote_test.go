package transport_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

var errOwn = errors.New("a sentinel of another package")

// serve answers the calls of these tests.
func serve(s *transport.Server, pipes io.ReadWriteCloser) {
	s.Show(func() (progress.Sign, bool) { return progress.Sign{Step: "wait", Done: 7}, true })
	s.Serve(pipes, func(ctx context.Context, name string, in io.Reader, out *bufio.Writer) error {
		arg, err := io.ReadAll(in)
		switch name {
		case "echo":
			_, err = out.Write(arg)
		case "endless":
			for err == nil {
				_, err = out.WriteString("more")
			}
		case "fail":
			if len(arg) == 0 {
				panic("no directory")
			}
			fmt.Fprintln(s.Notes(), "a note")
			fmt.Fprint(out, 5)
			return &errs.Error{Class: errs.ErrPartial, Op: "repair", Path: string(arg), Err: errOwn,
				Advice: hint.Say("`undo %D`", string(arg))}
		case "note":
			_, err = s.Notes().Write(arg)
		case "note-and-wait":
			_, _ = s.Notes().Write(arg)
			fallthrough
		case "wait":
			<-ctx.Done()
			return &errs.Error{Class: errs.ErrPartial, Op: "stopped in order"}
		case "read":
			var b []byte
			b, err = fsys.ReadFile(fsys.NewOS(), string(arg), fsys.LargeFile)
			_, _ = out.Write(b)
		case "write":
			err = os.WriteFile(string(arg), nil, 0o600)
		case "exit":
			fmt.Fprintln(os.Stderr, "out of memory")
			os.Exit(1)
		case "uid":
			fmt.Fprint(out, os.Geteuid())
		case "end":
			return s.End()
		}
		return err
	})
}

func call(ctx context.Context, s *transport.Session, name, arg string) (string, error) {
	r, err := s.Call(ctx, name, strings.NewReader(arg))
	if err != nil {
		return "", err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	return string(b), err
}

func server() *transport.Server { return transport.NewServer(context.Background()) }

func TestMain(m *testing.M) {
	if transport.Far(os.Args[1:]) {
		err := transport.ServeStdio("v1", os.Args[1:],
			func(p io.ReadWriteCloser) { serve(server(), p) })
		if err != nil {
			panic(err)
		}
		return
	}
	m.Run()
}

func open(t *testing.T, arg string, o transport.Options) *transport.Session {
	t.Helper()
	if o.Logins == nil {
		o.Logins = new(transport.Logins)
	}
	t.Cleanup(o.Logins.Close)
	s := transport.NewSession(transport.Parse(arg), o)
	if err := s.Open(context.Background()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func inProcess() *hosts.Net {
	return &hosts.Net{Far: func(_ transport.Address, p io.ReadWriteCloser) { serve(server(), p) }}
}

func TestParse(t *testing.T) {
	for arg, want := range map[string]transport.Address{
		"h1:/data":               {Host: "h1", Dir: "/data"},
		"tidb@10.0.1.1:data:1":   {User: "tidb", Host: "10.0.1.1", Dir: "data:1"},
		"a@b.org@[fe80::1%e0]:/": {User: "a@b.org", Host: "fe80::1%e0", Dir: "/"},
		"h1:":                    {Host: "h1"},
		"./h1:/data":             {Dir: "./h1:/data"},
		"/backup/12:30":          {Dir: "/backup/12:30"},
		"-v:/data":               {Dir: "-v:/data"},
		"a b:/data":              {Dir: "a b:/data"},
		"::1:/data":              {Dir: "::1:/data"},
	} {
		if got := transport.Parse(arg); got != want || got.String() != arg {
			t.Errorf("%s: %#v", arg, got)
		}
	}
}

func TestStreams(t *testing.T) {
	s := open(t, "h1:/data", inProcess().Options())
	in := strings.Repeat("12\x00\xff", 1<<19)
	if out, err := call(t.Context(), s, "echo", in); err != nil || out != in {
		t.Errorf("%d bytes, %v", len(out), err)
	}
	r, err := s.Call(t.Context(), "endless", nil)
	if err == nil {
		_, err = io.CopyN(io.Discard, r, 1<<20)
		r.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	if c := s.Traffic(); c.Calls != 2 || c.Sent < 2<<20 || c.Received < 2<<20 {
		t.Errorf("%+v", c)
	}
	if _, err := call(t.Context(), s, "end", ""); err != nil {
		t.Error(err)
	}
}

func TestErrorKeepsClassAndGainsHost(t *testing.T) {
	o, notes := inProcess().Options(), ""
	o.Note = func(_ *transport.Session, text string) { notes += text }
	s := open(t, "tidb@h1:/my data", o)
	n, err := call(t.Context(), s, "fail", s.Dir)
	if n != "5" || !errors.Is(err, errs.ErrPartial) || !errors.Is(err, errOwn) ||
		errors.Is(err, errs.ErrIO) || transport.Unreachable(err) || notes != "a note\n" ||
		err.Error() != "h1: repair /my data: "+errOwn.Error() ||
		errs.Next(err) != "tikv-repair undo 'tidb@h1:/my data'" {
		t.Errorf("%s, %v, next: %s, notes: %q", n, err, errs.Next(err), notes)
	}
	if _, err := call(t.Context(), s, "fail", ""); err == nil || errors.As(err, new(*errs.Error)) ||
		!strings.Contains(err.Error(), "remote_test.go") {
		t.Errorf("a panic: %v", err)
	}
}

func TestCancelledCallStillAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "h1:/data", inProcess().Options())
		ctx, cancel := context.WithCancel(t.Context())
		// Pings keep a quiet link alive.
		time.AfterFunc(time.Minute, func() {
			if sign, ok := s.Progress(); !ok || sign.Done != 7 {
				t.Errorf("progress: %+v", sign)
			}
			cancel()
		})
		for range 2 {
			if _, err := call(ctx, s, "wait", ""); !errors.Is(err, errs.ErrPartial) {
				t.Error(err)
			}
		}
	})
}

func TestLimitOfOneNote(t *testing.T) {
	s := open(t, "h1:/data", inProcess().Options())
	_, err := call(t.Context(), s, "note-and-wait", strings.Repeat("x", 17<<20))
	if !transport.Unreachable(err) || !strings.Contains(err.Error(), "line of more than 16 MiB") {
		t.Errorf("one long note: %v", err)
	}
}

func TestLimitOfAllNotes(t *testing.T) {
	fixtures.Long(t)
	s, err := open(t, "h1:/data", inProcess().Options()), error(nil)
	for i := 0; i < 65 && err == nil; i++ { // on a busy machine, larger ones hold up the pings
		_, err = call(t.Context(), s, "note", strings.Repeat("x", 1<<20))
	}
	if !transport.Unreachable(err) ||
		!strings.Contains(err.Error(), "more than 64 MiB of messages") {
		t.Errorf("many notes: %v", err)
	}
}

// cable loses all bytes once it is cut, and tells nobody.
type cable struct {
	net.Conn
	cut *atomic.Bool
}

func (c cable) Write(p []byte) (int, error) {
	if c.cut.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c cable) Close() error { return nil }

func TestBothEndsNoticeCutLink(t *testing.T) {
	// After a stall of one minute, TCP may need another one to go on.
	isInTime := func(d time.Duration) bool { return d > 2*time.Minute && d < 135*time.Second }
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		var cut atomic.Bool
		srv, freed := server(), make(chan time.Time, 1)
		srv.Defer(func() error { freed <- time.Now(); return nil })
		go serve(srv, cable{far, &cut})
		link := func(transport.Address) (io.ReadWriteCloser, error) {
			return cable{near, &cut},
				nil
		}
		s := open(t, "h1:/data", transport.Options{Link: link})
		at := time.Now().Add(10 * time.Second)
		time.AfterFunc(time.Until(at), func() { cut.Store(true) })
		_, err := call(t.Context(), s, "wait", "")
		if !transport.IsCut(err) || !isInTime(time.Since(at)) {
			t.Errorf("after %v: %v", time.Since(at), err)
		}
		if d := (<-freed).Sub(at); !isInTime(d) {
			t.Errorf("the far end has ended after %v", d)
		}
	})
}

func TestCutAtCall(t *testing.T) {
	for _, after := range []bool{false, true} {
		n := inProcess()
		n.CutAt, n.CutAfter = 2, after
		s := open(t, "h1:/data", n.Options())
		for i := 1; i <= 3; i++ {
			_, err := call(t.Context(), s, "uid", "")
			if transport.Unreachable(err) != (i > 1) {
				t.Errorf("call %d: %v", i, err)
			}
		}
		n.Wait()
	}
}

// tools returns a value of --rsh whose shell prints, and has these scripts in place of programs.
func tools(t *testing.T, scripts map[string]string) string {
	dir := t.TempDir()
	for name, text := range scripts {
		err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text), 0o755)
		if err != nil {
			t.Fatal(err)
		}
	}
	return `env PATH=` + dir + `:"$PATH" sh -c 'printf "Welcome to %h"; exec "$@"' rsh`
}

func TestProgramIsCopiedAndLeavesNothing(t *testing.T) {
	tmp, dir := t.TempDir(), filepath.Join(t.TempDir(), "it's $HOME")
	t.Setenv("TMPDIR", tmp)
	want := os.Geteuid()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if want == 0 && os.Chown(dir, 2379, 2379) == nil {
		want = 2379
	}
	s := open(t, "h1:"+dir, transport.Options{Version: "v1", Rsh: tools(t, nil)})
	if uid, err := call(t.Context(), s, "uid", ""); err != nil || uid != fmt.Sprint(want) {
		t.Errorf("uid %s, want %d: %v", uid, want, err)
	}
	if files, err := os.ReadDir(tmp); err != nil || len(files) > 0 || s.Dir != dir {
		t.Errorf("%v, %v, %s", files, err, s.Dir)
	}
}

func TestHostCannotRunProgram(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	with := func(name, script string) transport.Options {
		return transport.Options{Version: "v1", Rsh: tools(t, map[string]string{name: script})}
	}
	for want, o := range map[string]transport.Options{
		"GOARCH=riscv64 go build": with("uname", "[ $1 = -s ] && echo Linux || echo riscv64"),
		// The file tikv-repair-plan-x.json beside the program is not for the host.
		"no build for a host":       with("uname", "[ $1 = -s ] && echo plan || echo x.json"),
		"more than 1 MiB":           {Rsh: `sh -c 'head -c 2000000 /dev/zero; cat >&2'`},
		"/var/tmp is full":          with("df", "echo; echo disk 9 9 0"),
		"/tmp is mounted noexec":    with("chmod", ""),
		"has another hash":          with("sha256sum", "echo 00"),
		"No space left":             with("head", "echo No space left >&2; exit 1"),
		"/nowhere is not there":     {Rsh: hosts.Rsh, Program: "/nowhere"},
		"is v1, and this one is v2": {Rsh: hosts.Rsh, Program: self, Version: "v2"},
		"is an older release": {Rsh: tools(t, map[string]string{
			"old": `echo "error: usage: unknown flag: $1" >&2; exit 16`}), Program: "old"},
		"remove -t from --rsh":     {Rsh: `sh -c 'printf "tikv-repair: home /\r\n"; cat >&2'`},
		"reach h1:/data: no route": {Rsh: `sh -c 'echo no route >&2; exit 255'`},
	} {
		o.Logins = new(transport.Logins)
		err := transport.NewSession(transport.Parse("h1:/data"), o).Open(t.Context())
		if !strings.Contains(fmt.Sprint(err, errs.Next(err)), want) || errs.Next(err) == "" ||
			transport.Unreachable(err) != strings.HasPrefix(want, "reach") {
			t.Errorf("want %s: %v; next: %s", want, err, errs.Next(err))
		}
	}
}

func TestLoginThatBreaksHasAnswered(t *testing.T) {
	o := transport.Options{Logins: new(transport.Logins),
		Rsh: `sh -c 'echo "tikv-repair: home /"; echo Broken pipe >&2; exit 255'`}
	if err := transport.NewSession(transport.Parse("h1:/data"),
		o).Open(t.Context()); !transport.IsCut(err) {
		t.Error(err)
	}
}
