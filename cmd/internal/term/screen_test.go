package term

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// onTerminal runs do while the progress moves on a terminal, and returns what was written to it.
// The clock is that of a synctest bubble.
func onTerminal(t *testing.T, do func(a *App)) string {
	t.Helper()
	var out bytes.Buffer
	synctest.Test(t, func(*testing.T) {
		e := memEnv(vfs.NewMem(), io.Discard, &out)
		e.Now, e.Every, e.Terminal, e.Columns = time.Now, runEvery, true, func() int { return 100 }
		a := New(e)
		stop := a.startProgress("reset")
		do(a)
		stop()
	})
	return out.String()
}

// lastFrame is what was drawn last.
func lastFrame(out string) string {
	frames := strings.Split(strings.ReplaceAll(out, "\x1b[A"+eraseLine, ""), eraseLine)
	return frames[len(frames)-2]
}

func bar(done int) string {
	return "|" + strings.Repeat("█", done) + strings.Repeat(" ", maxBar-done) + "|"
}

// work reads a file of 1,000 bytes n times, once a second.
func work(t *testing.T, fs fsys.FS, phase string, n int) {
	defer progress.Begin(fs, phase).Reads(int64(n) * 1000).End()
	for range n {
		if _, err := fsys.ReadFile(fs, "/file", fsys.LargeFile); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
	}
}

// twoStores begins a command that expects to read each of two stores for 20 seconds.
func twoStores(t *testing.T, a *App) (first, second fsys.FS) {
	if err := fsys.WriteFileSync(a.Disk(), "/file", make([]byte, 1000), ""); err != nil {
		t.Fatal(err)
	}
	a.Track([]Store{{Name: "/a", Dir: "/a"}, {Name: "/b", Dir: "/b"}})
	first, second = a.StoreFS("/a"), a.StoreFS("/b")
	progress.Expect(first, 20_000)
	progress.Expect(second, 20_000)
	time.Sleep(time.Millisecond) // never at the moment in which the bar is drawn
	return first, second
}

// One bar goes through all stores and phases. The stores that work have a line each.
func TestBar(t *testing.T) {
	for _, c := range []struct {
		do   func(a *App)
		want string
	}{
		{func(a *App) {
			first, second := twoStores(t, a)
			work(t, first, "reading", 10)
			work(t, first, "writing", 10)
			progress.Expect(first, 0)
			work(t, second, "reading", 10)
		}, "reset  76% " + bar(30) + " 30s so far, 10s left\n" +
			"  /b (2 of 2): reading, 9.8KiB of 9.8KiB, 1000B/s"},
		{func(a *App) {
			first, second := twoStores(t, a)
			go work(t, first, "reading", 10)
			work(t, second, "writing", 10)
		}, "reset  53% " + bar(21) + " 10s so far, 10s left\n" +
			"  /a (1 of 2): reading, 9.8KiB of 9.8KiB, 1000B/s\n" +
			"  /b (2 of 2): writing, 9.8KiB of 9.8KiB, 1000B/s"},
		{func(a *App) { // the time of a question does not count
			first, second := twoStores(t, a)
			work(t, first, "reading", 10)
			a.screen.setAsking(true)
			time.Sleep(time.Hour)
			a.screen.setAsking(false)
			work(t, second, "writing", 10)
		}, "reset  52% " + bar(20) + " 20s so far, 20s left\n" +
			"  /b (2 of 2): writing, 9.8KiB of 9.8KiB, 1000B/s"},
		{func(*App) { time.Sleep(time.Minute + time.Second/4) }, "reset: 1m0s so far"},
	} {
		out := onTerminal(t, c.do)
		if got := lastFrame(out); got != c.want {
			t.Errorf("got\n%s\nwant\n%s", got, c.want)
		}
		if !strings.HasSuffix(out, eraseLine) {
			t.Errorf("the bar stays on the terminal: %q", out[max(0, len(out)-200):])
		}
	}
}

// If there is more work than expected, the time grows, and the bar does not go back.
func TestBarNeverFalls(t *testing.T) {
	out := onTerminal(t, func(a *App) {
		first, second := twoStores(t, a)
		work(t, first, "reading", 20)
		progress.Expect(first, 0)
		progress.Expect(second, 100_000)
		work(t, second, "reading", 50)
	})
	last := 0
	for _, m := range regexp.MustCompile(`(\d+)% `).FindAllStringSubmatch(out, -1) {
		now, _ := strconv.Atoi(m[1])
		if now < last {
			t.Fatalf("%d%% after %d%%", now, last)
		}
		last = now
	}
	if got := lastFrame(out); last < 70 || !strings.Contains(got, "1m10s so far, 50s left") {
		t.Error(got)
	}
}

// Whatever the width, each line fits, and keeps the time and both ends of the store's name.
func TestBarFits(t *testing.T) {
	r := reading{command: "recover", known: true, share: 0.25, elapsed: 3 * time.Hour,
		left: 9*time.Hour + time.Second}
	store := storeLine{"tikv-7.example.com:/mnt/nvme0/tidb-data/tikv-20160 (7 of 30)",
		"reading the properties of family write, 1000 of 4000 SSTs"}
	for width := minWidth - 1; width <= maxWidth; width++ {
		line := barLine(r, width)
		if n := utf8.RuneCountInString(line); n > width || !strings.HasSuffix(line, " 9h0m left") ||
			!strings.Contains(line, " 25% ") || width > 70 && !strings.Contains(line, "% |██") {
			t.Errorf("%d columns, %d used: %s", width, n, line)
		}
		line = store.fit(width)
		if n := utf8.RuneCountInString(line); n > width || !strings.HasPrefix(line, "tikv-7") ||
			!strings.Contains(line, "20160 (7 of 30): reading") {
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
		a.screen.setAsking(true)
		fmt.Fprint(a.Stderr, "Sure? ")
		a.screen.draw(reading{command: "reset"}, 80)
		time.Sleep(time.Minute)
		a.screen.setAsking(false)
	})
	if !strings.Contains(out, eraseLine+"hello\n") || !strings.HasSuffix(out, eraseLine+"Sure? ") {
		t.Errorf("%q", out)
	}
}
