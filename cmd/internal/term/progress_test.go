package term

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// beating is an app whose heart beats when the test says so.
func beating(out io.Writer) (a *App, clock *time.Time, beat *func(), every *time.Duration) {
	e := memEnv(vfs.NewMem(), io.Discard, out)
	clock, beat, every = new(time.Time), new(func()), new(time.Duration)
	*clock = e.Now()
	e.Now = func() time.Time { return *clock }
	e.Every = func(d time.Duration, do func()) func() {
		*every, *beat = d, do
		return func() { *beat = nil }
	}
	return New(e), clock, beat, every
}

// What each form of progress says at a beat, of a phase with and without numbers.
func TestProgress(t *testing.T) {
	type phase func(a *App) *progress.Phase
	bytesOf := func(a *App) *progress.Phase {
		p := progress.Begin(a.FS, "reading what is above T").Needs(progress.Bytes, 4<<30, "")
		p.Rows.Store(12)
		p.Done.Store(1 << 30)
		return p
	}
	items := func(a *App) *progress.Phase {
		p := progress.Begin(a.FS, "collecting").Items(4000, "regions")
		if err := p.Did(1000); err != nil {
			t.Error(err)
		}
		return p
	}
	for _, c := range []struct {
		mode  string
		phase phase
		want  string
	}{
		{"plain", bytesOf, "reset: 1m10s so far; reading what is above T, 1GiB of 4GiB, 12 rows, " +
			"102.4MiB/s, 30s more for this step\n"},
		{"plain", items,
			"reset: 1m10s so far; collecting, 1000 of 4000 regions, 30s more for this step\n"},
		{"plain", func(a *App) *progress.Phase { return items(a).Main() },
			"reset: 70%, 1m10s so far, 30s left; collecting, 1000 of 4000 regions\n"},
		{"plain", func(a *App) *progress.Phase {
			return progress.Begin(a.FS, "deciding the locks")
		}, "reset: 1m10s so far; deciding the locks\n"},
		{"plain", func(a *App) *progress.Phase {
			return progress.Begin(a.FS, "replaying").Reads(1 << 20)
		}, "reset: 1m10s so far; replaying, 0B of 1MiB\n"},
		{"plain", nil, "reset: 1m10s so far\n"},
		{"json", bytesOf,
			`{"step":"reset","phase":"reading what is above T","done":1073741824,"total":4294967296,"unit":"bytes","rows":12,"bytes_read":0,"bytes_written":0,"seconds":10,"seconds_left":30}` + "\n"},
		{"json", items,
			`{"step":"reset","phase":"collecting","done":1000,"total":4000,"unit":"regions","rows":0,"bytes_read":0,"bytes_written":0,"seconds":10,"seconds_left":30}` + "\n"},
		{"none", items, ""},
	} {
		var out bytes.Buffer
		a, clock, beat, every := beating(&out)
		a.progress = c.mode
		stop := a.startProgress("reset")
		*clock = clock.Add(time.Minute)
		if c.phase != nil {
			defer c.phase(a).End()
		}
		*clock = clock.Add(10 * time.Second)
		if c.mode == "none" {
			if *beat != nil {
				t.Errorf("--progress=none beats")
			}
			stop()
			continue
		}
		if *every <= 0 || *every > longestSilence {
			t.Errorf("%s: a beat every %s", c.mode, *every)
		}
		(*beat)()
		if got := out.String(); got != c.want {
			t.Errorf("%s: %q, want %q", c.mode, got, c.want)
		}
		stop()
	}
}

// Phases hide each other, whichever ends first.
func TestPhases(t *testing.T) {
	a, _, _, _ := beating(io.Discard)
	at := func() string {
		s, ok := a.pulse.Sign()
		if !ok {
			return "-"
		}
		return s.Step + "/" + s.Phase
	}
	got := []string{at()}
	one := progress.Begin(a.FS, "one")
	got = append(got, at())
	two := progress.Begin(a.FS, "two")
	three := progress.Begin(a.FS, "three")
	got = append(got, at())
	two.End()
	two.End()
	got = append(got, at())
	three.End()
	got = append(got, at())
	one.End()
	got = append(got, at())
	if want := "- one/ one/three one/three one/ -"; strings.Join(got, " ") != want {
		t.Errorf("%s, want %s", strings.Join(got, " "), want)
	}
}

// The heart beats while nothing else happens, and not after its end.
func TestEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		stop := runEvery(time.Second, func() { n++ })
		time.Sleep(10*time.Second + time.Millisecond) // of the clock in this bubble
		stop()
		time.Sleep(10 * time.Second)
		if n != 10 {
			t.Errorf("%d beats in 10 seconds", n)
		}
	})
}

// A question ends with the run.
func TestInterruptedQuestion(t *testing.T) {
	e := memEnv(vfs.NewMem(), io.Discard, io.Discard)
	in, _ := io.Pipe() // nobody answers
	e.Stdin, e.Answers = in, true
	a := New(e)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	a.ctx = ctx
	if ok, err := a.Ask("Sure?", false); ok || !errors.Is(err, errs.ErrInterrupted) {
		t.Errorf("%v, %v", ok, err)
	}
}

// Only "yes" is yes. Whoever typed something else is told so.
func TestAnswers(t *testing.T) {
	for answer, want := range map[string]string{"yes\n": "",
		"y\n": `you typed "y", not "yes"; nothing was written`, "YES": `you typed "YES"`,
		"\n": ""} {
		e := memEnv(vfs.NewMem(), io.Discard, io.Discard)
		e.Stdin, e.Answers = strings.NewReader(answer), true
		ok, err := New(e).Ask("Sure?", false)
		if ok != (answer == "yes\n") || (err != nil) != (want != "") ||
			err != nil && (exitStatus(err) != 32 || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, %v", answer, ok, err)
		}
	}
}

func buggy() error { panic("a bug") }

// A computation is left behind by Ctrl-C; its error and its bug come out.
func TestCompute(t *testing.T) {
	a := New(memEnv(vfs.NewMem(), io.Discard, io.Discard))
	want := errors.New("no")
	if err := a.Compute("x", func() error { return want }); err != want {
		t.Error(err)
	}
	func() {
		defer func() {
			var b bytes.Buffer
			reportBug(&b, "v1", recover(), debug.Stack())
			if s := b.String(); !strings.Contains(s, "error: internal error: a bug\n") ||
				!strings.Contains(s, "term.buggy(") {
				t.Errorf("it does not say where the bug is:\n%s", s)
			}
		}()
		_ = a.Compute("x", buggy)
	}()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	a.ctx = ctx
	never := make(chan struct{})
	defer close(never)
	if err := a.Compute("x", func() error { <-never; return nil }); !errors.Is(err,
		errs.ErrInterrupted) {
		t.Error(err)
	}
}

func memEnv(mem *vfs.MemFS, stdout, stderr io.Writer) Env {
	clock := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	return Env{
		FS: memfs.New(mem), Stdin: strings.NewReader(""), Stdout: stdout, Stderr: stderr,
		TempDir: "/tmp", Now: func() time.Time { return clock },
		Every:   func(time.Duration, func()) func() { return func() {} },
		Columns: func() int { return 0 },
	}
}
