package term

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/schollz/progressbar/v3"

	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// screen keeps the progress bar and all other output apart. Lines come from several goroutines, and
// on a terminal the bar must be erased before another line is written.
type screen struct {
	mu     sync.Mutex
	stderr io.Writer
	drawn  int // lines of progress on the terminal
	// asking is true while a prompt waits for the operator; no bar is drawn then. setAsking sets
	// it.
	asking bool
}

// screenWriter is App.Stdout or App.Stderr. It erases the progress bar before it writes to w.
type screenWriter struct {
	s *screen
	w io.Writer
	// escaper escapes control characters; nil: w gets the exact bytes, see keepDataExact.
	escaper *escaper
	// transcript gets a copy of the plain text, for --html. It is nil until App.Record sets it.
	transcript io.Writer
}

func (t screenWriter) Write(p []byte) (int, error) {
	shown := p
	if t.escaper != nil {
		shown = t.escaper.escape(p)
	}
	if err := t.put(p, shown); err != nil {
		return 0, err
	}
	return len(p), nil
}

// put writes shown to w, and text to the transcript. Either may be empty.
func (t screenWriter) put(text, shown []byte) error {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	var err error
	if len(shown) > 0 {
		t.s.wipe()
		_, err = t.w.Write(shown)
	}
	if err == nil && t.transcript != nil {
		_, err = t.transcript.Write(text)
	}
	return err
}

const eraseLine = "\r\x1b[2K"

// wipe erases the bar. A terminal that cannot be written is no reason to stop.
func (s *screen) wipe() {
	if s.drawn > 0 {
		_, _ = io.WriteString(s.stderr, s.eraser())
		s.drawn = 0
	}
}

// eraser erases the lines of progress, and leaves the cursor in the first.
func (s *screen) eraser() string {
	return eraseLine + strings.Repeat("\x1b[A"+eraseLine, max(s.drawn-1, 0))
}

func (s *screen) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wipe()
}

// maxLines of stores fit on every terminal. Lines that have scrolled away cannot be erased.
const maxLines = 20

// draw shows the bar of the command, and below it a line for each busy store.
func (s *screen) draw(r reading, columns int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asking {
		return // the question came after the caller of draw had checked
	}
	width, all := cmp.Or(columns, 80)-1, r.storeLines()
	lines := []string{barLine(r, width)}
	for _, l := range all[:min(len(all), maxLines)] {
		lines = append(lines, "  "+l.fit(width-2))
	}
	if len(all) > maxLines {
		lines = append(lines, humanize.AndMore(" ", len(all)-maxLines))
	}
	_, _ = io.WriteString(s.stderr, s.eraser()+strings.Join(lines, "\n"))
	s.drawn = len(lines)
}

// setAsking hides the progress while a question waits for its answer.
func (s *screen) setAsking(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asking = on
}

func (s *screen) isAsking() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asking
}

// The bar takes the room that the numbers leave.
const minBar, maxBar = 5, 40

// percentBar is the percentage with its bar. The library draws a line that is too long, so
// percentBar uses only this part of it.
func percentBar(percent, width int) string {
	b := progressbar.NewOptions(100, progressbar.OptionSetWriter(io.Discard),
		progressbar.OptionSetWidth(width), progressbar.OptionSetElapsedTime(false),
		progressbar.OptionSetPredictTime(false))
	_ = b.RenderBlank()
	_ = b.Set(percent)
	return strings.TrimRight(strings.TrimPrefix(b.String(), "\r"), " ")
}

// barLine returns the progress of the entire command in one line of at most width columns.
func barLine(r reading, width int) string {
	if !r.known {
		return cut(r.command+": "+r.times(), width)
	}
	bar := fmt.Sprintf("%4d%%", percent(r))
	// The bar keeps its width when the times get longer or shorter.
	const times = len(" 10m59s so far, 9m59s left")
	room := width - len(r.command) - len(bar) - len(" ||") - max(times, 1+len(r.times()))
	if room >= minBar {
		bar = percentBar(percent(r), min(room, maxBar))
	}
	return cut(r.command+bar+" "+r.times(), width)
}

// fit shortens a line to width columns. The name of a store loses its middle first: hosts differ at
// the beginning, and directories at the end.
func (l storeLine) fit(width int) string {
	name := []rune(l.store)
	if room := max(width-len([]rune(l.doing))-2, width/2, 3); len(name) > room {
		l.store = string(name[:room/3]) + "…" + string(name[len(name)-(room-room/3-1):])
	}
	return cut(l.String(), width)
}

func cut(text string, width int) string {
	line := []rune(text)
	return string(line[:max(min(len(line), width), 0)])
}
