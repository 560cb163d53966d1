package console

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// onTerminal runs do while the progress moves on a terminal, and returns what was written to it.
// The clock is that of a synctest bubble.
func onTerminal(t *testing.T, do func(a *App)) string {
	t.Helper()
	var out bytes.Buffer
	synctest.Test(t, func(*testing.T) {
		e := memEnv(vfs.NewMem(), io.Discard, &out)
		e.Now, e.Every, e.Terminal, e.Columns = time.Now, every, true, func() int { return 100 }
		a := New(e)
		stop := a.beat("reset")
		do(a)
		stop()
	})
	return out.String()
}

// lastBar is the last line that was drawn.
func lastBar(out string) string {
	lines := strings.Split(strings.TrimSuffix(out, eraseLine), eraseLine)
	return lines[len(lines)-1]
}

// A bar tells how much is done, how fast it goes and how long it still takes.
func TestBar(t *testing.T) {
	work := func(n int, each int64, begin func(a *App) *progress.Phase) func(a *App) {
		return func(a *App) {
			ph := begin(a)
			defer ph.End()
			time.Sleep(50 * time.Millisecond) // never at the moment in which the bar is drawn
			for range n {
				if err := ph.Did(each); err != nil {
					t.Error(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
	}
	for _, c := range []struct {
		do   func(a *App)
		want string
	}{
		{work(100, 10<<20, func(a *App) *progress.Phase {
			return progress.Begin(a.FS, "reading rows").Needs(progress.Bytes, 4<<30, "")
		}),
			"reading rows  24% |" + strings.Repeat("█", 9) + strings.Repeat(" ", 31) +
				"| 1000MiB of 4GiB, 100MiB/s, 31s left"},
		{work(100, 10, func(a *App) *progress.Phase {
			return progress.Begin(a.FS, "collecting").Items(4000, "regions")
		}),
			"collecting  25% |" + strings.Repeat("█", 10) + strings.Repeat(" ", 30) +
				"| 1000 of 4000 regions, 100/s, 30s left"},
		{work(100, 10, func(a *App) *progress.Phase {
			return progress.Begin(a.FS, "full").Items(1000, "regions")
		}),
			"full 100% |" + strings.Repeat("█", 40) + "| 1000 of 1000 regions, 100/s, 0s left"},
		{work(100, 0, func(a *App) *progress.Phase {
			return progress.Begin(a.FS, "nothing moves").Items(4000, "regions")
		}),
			"nothing moves   0% |" + strings.Repeat(" ", 40) + "| 0 of 4000 regions, 10s so far"},
		{func(*App) { time.Sleep(time.Minute + time.Second/4) }, "reset: 1m0s so far"},
	} {
		out := onTerminal(t, c.do)
		if got := lastBar(out); got != c.want {
			t.Errorf("%s, want %s", got, c.want)
		}
		if !strings.HasSuffix(out, eraseLine) {
			t.Errorf("the bar stays on the terminal: %q", out[max(0, len(out)-200):])
		}
	}
}

// Whatever the width, a bar fits into one line, and says how long the work takes.
func TestBarFits(t *testing.T) {
	now := progress.Sign{Step: "recover", Phase: "reading /data/tikv-20160 for the second time",
		Counting: progress.Bytes, Done: 1<<40 + 1<<30, Total: 1 << 42, Since: 3 * time.Hour}
	for width := minWidth - 1; width <= maxWidth; width++ {
		line := barLine(now, width)
		if n := utf8.RuneCountInString(line); n > width || !strings.HasSuffix(line, " left") ||
			!strings.Contains(line, " 25% ") ||
			width > 120 && !strings.Contains(line, "time  25% |██") {
			t.Errorf("%d columns, %d used: %s", width, n, line)
		}
	}
}

// A printed line takes the bar away first. Nothing is drawn over a question, not even by one who
// looked before it was put.
func TestBarAndTalk(t *testing.T) {
	out := onTerminal(t, func(a *App) {
		time.Sleep(time.Second + time.Millisecond)
		a.Say("hello")
		time.Sleep(time.Second)
		a.screen.ask(true)
		fmt.Fprint(a.Stderr, "Sure? ")
		now, _ := a.pulse.Sign()
		a.screen.draw([]hostSign{{Sign: now}}, 80)
		time.Sleep(time.Minute)
		a.screen.ask(false)
	})
	if !strings.Contains(out, eraseLine+"hello\n") || !strings.HasSuffix(out, eraseLine+"Sure? ") {
		t.Errorf("%q", out)
	}
}
