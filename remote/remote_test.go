package remote_test

import (
	"bytes"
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
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
)

var (
	echo  = remote.Stream[int]("echo")
	count = remote.Items[int, int]("count")
	fail  = remote.Call[string, int]("fail")
	wait  = remote.Call[remote.None, remote.None]("wait")
	whoIs = remote.Call[remote.None, int]("uid")

	errOwn = errors.New("a sentinel of another package")
)

func server() *remote.Server {
	s := remote.NewServer(context.Background())
	s.Show(func() (progress.Sign, bool) { return progress.Sign{Step: "wait", Done: 7}, true })
	echo.Handle(s, func(_ context.Context, n int, in io.Reader, out io.Writer) error {
		fmt.Fprint(out, n)
		_, err := io.Copy(out, in)
		return err
	})
	count.Handle(s, func(_ context.Context, n int, send func(int) error) (err error) {
		for i := 0; i < n && err == nil; i++ {
			err = send(i)
		}
		return err
	})
	fail.Handle(s, func(_ context.Context, dir string) (int, error) {
		if dir == "" {
			panic("no directory")
		}
		fmt.Fprintln(s.Notes(), "a note")
		return 5, &base.Error{Class: base.ErrPartial, Op: "repair", Path: dir, Err: errOwn,
			Advice: advice.Say("`undo %D`", dir)}
	})
	wait.Handle(s, func(ctx context.Context, _ remote.None) (remote.None, error) {
		<-ctx.Done()
		return remote.None{}, &base.Error{Class: base.ErrPartial, Op: "stopped in order"}
	})
	whoIs.Handle(s, func(context.Context, remote.None) (int, error) { return os.Geteuid(), nil })
	return s
}

func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] == remote.FarFlag {
		pipes, err := remote.Stdio("v1")
		if err != nil {
			panic(err)
		}
		server().Serve(pipes)
		return
	}
	m.Run()
}

func open(t *testing.T, arg string, o remote.Options) *remote.Session {
	t.Helper()
	s := remote.NewSession(remote.Parse(arg), o)
	if err := s.Open(context.Background()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func inProcess() *hosts.Net {
	return &hosts.Net{Far: func(_ remote.Address, p io.ReadWriteCloser) { server().Serve(p) }}
}

func TestParse(t *testing.T) {
	for arg, want := range map[string]remote.Address{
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
		if got := remote.Parse(arg); got != want || got.String() != arg {
			t.Errorf("%s: %#v", arg, got)
		}
	}
}

func TestStreams(t *testing.T) {
	s := open(t, "h1:/data", inProcess().Options())
	in := bytes.Repeat([]byte("12\x00\xff"), 1<<19)
	var out bytes.Buffer
	if err := echo.Copy(t.Context(), s, 3, bytes.NewReader(in), &out); err != nil ||
		out.String() != "3"+string(in) {
		t.Errorf("%d bytes, %v", out.Len(), err)
	}
	if err := echo.Copy(t.Context(), s, 3, iotest.ErrReader(errOwn), &out); err != errOwn {
		t.Errorf("the input fails: %v", err)
	}
	for i, err := range count.All(t.Context(), s, 1<<40) {
		if err != nil {
			t.Fatal(err)
		}
		if i == 1000 {
			break
		}
	}
	if c := s.Traffic(); c.Calls != 3 || c.Sent < 2<<20 || c.Received < 2<<20 {
		t.Errorf("%+v", c)
	}
	if err := s.End(); err != nil {
		t.Error(err)
	}
}

func TestErrorKeepsClassAndGainsHost(t *testing.T) {
	o, notes := inProcess().Options(), ""
	o.Note = func(_ *remote.Session, text string) { notes += text }
	s := open(t, "tidb@h1:/my data", o)
	n, err := fail.Do(t.Context(), s, s.Dir)
	if n != 5 || !errors.Is(err, base.ErrPartial) || !errors.Is(err, errOwn) ||
		errors.Is(err, base.ErrIO) || remote.Unreachable(err) || notes != "a note\n" ||
		err.Error() != "h1: repair /my data: "+errOwn.Error() ||
		base.Next(err) != "tikv-repair undo 'tidb@h1:/my data'" {
		t.Errorf("%d, %v, next: %s, notes: %q", n, err, base.Next(err), notes)
	}
	if _, err := fail.Do(t.Context(), s, ""); err == nil || errors.As(err, new(*base.Error)) ||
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
			if _, err := wait.Do(ctx, s, remote.None{}); !errors.Is(err, base.ErrPartial) {
				t.Error(err)
			}
		}
	})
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
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		var cut atomic.Bool
		srv, freed := server(), make(chan time.Time, 1)
		srv.Defer(func() error { freed <- time.Now(); return nil })
		go srv.Serve(cable{far, &cut})
		link := func(remote.Address) (io.ReadWriteCloser, error) { return cable{near, &cut}, nil }
		s := open(t, "h1:/data", remote.Options{Link: link})
		at := time.Now().Add(10 * time.Second)
		time.AfterFunc(time.Until(at), func() { cut.Store(true) })
		_, err := wait.Do(t.Context(), s, remote.None{})
		if !remote.Unreachable(err) || time.Since(at) > 15*time.Second {
			t.Errorf("after %v: %v", time.Since(at), err)
		}
		if d := (<-freed).Sub(at); d > 15*time.Second {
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
			_, err := whoIs.Do(t.Context(), s, remote.None{})
			if remote.Unreachable(err) != (i > 1) {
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
	s := open(t, "h1:"+dir, remote.Options{Version: "v1", Rsh: tools(t, nil)})
	if uid, err := whoIs.Do(t.Context(), s, remote.None{}); err != nil || uid != want {
		t.Errorf("uid %d, want %d: %v", uid, want, err)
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
	with := func(name, script string) remote.Options {
		return remote.Options{Version: "v1", Rsh: tools(t, map[string]string{name: script})}
	}
	for want, o := range map[string]remote.Options{
		"/tikv-repair-linux-riscv64": with("uname", "[ $1 = -s ] && echo Linux || echo riscv64"),
		"/var/tmp is full":           with("df", "echo; echo disk 9 9 0"),
		"/tmp is mounted noexec":     with("chmod", ""),
		"has another hash":           with("sha256sum", "echo 00"),
		"No space left":              with("head", "echo No space left >&2; exit 1"),
		"/nowhere is not there":      {Rsh: hosts.Rsh, Program: "/nowhere"},
		"is v1, and this one is v2":  {Rsh: hosts.Rsh, Program: self, Version: "v2"},
		"reach h1:/data: no route":   {Rsh: `sh -c 'echo no route >&2; exit 255'`},
	} {
		err := remote.NewSession(remote.Parse("h1:/data"), o).Open(t.Context())
		if !strings.Contains(fmt.Sprint(err, base.Next(err)), want) || base.Next(err) == "" ||
			remote.Unreachable(err) != strings.HasPrefix(want, "reach") {
			t.Errorf("want %s: %v; next: %s", want, err, base.Next(err))
		}
	}
}
