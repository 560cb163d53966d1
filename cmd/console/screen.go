package console

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/schollz/progressbar/v3"

	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// screen keeps the progress bar and all other output apart. Lines come from several goroutines, and
// on a terminal the bar must be erased before another line is written.
type screen struct {
	mu       sync.Mutex
	err      io.Writer
	drawn    int // lines of progress on the terminal
	question bool
}

// talker erases the progress bar before it writes to w.
type talker struct {
	s *screen
	w io.Writer
	// filter escapes control characters; nil: w is a file or a pipe, and gets the exact bytes.
	filter *filter
	// copied gets the plain text, too; nil: nobody does.
	copied io.Writer
}

func (t talker) Write(p []byte) (int, error) {
	shown := p
	if t.filter != nil {
		shown = t.filter.escape(p)
	}
	if err := t.put(p, shown); err != nil {
		return 0, err
	}
	return len(p), nil
}

// put writes a text in the form that fits w.
func (t talker) put(text, shown []byte) error {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.s.wipe()
	_, err := t.w.Write(shown)
	if err == nil && t.copied != nil {
		_, err = t.copied.Write(text)
	}
	return err
}

const eraseLine = "\r\x1b[2K"

// wipe erases the bar. A terminal that cannot be written is no reason to stop.
func (s *screen) wipe() {
	if s.drawn > 0 {
		_, _ = io.WriteString(s.err, s.eraser())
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

// maxBars lines fit on every terminal. Lines that have scrolled away cannot be erased.
const maxBars = 20

// draw shows a line for each phase.
func (s *screen) draw(all []hostSign, columns int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.question {
		return // the question came after the caller of draw had checked
	}
	var lines []string
	width := cmp.Or(columns, 80) - 1
	for _, now := range all[:min(len(all), maxBars)] {
		name := []rune(now.prefix())
		name = name[:min(len(name), width/2)]
		lines = append(lines, string(name)+barLine(now.Sign, width-len(name)))
	}
	if len(all) > maxBars {
		lines = append(lines, fmt.Sprintf("and %d more", len(all)-maxBars))
	}
	_, _ = io.WriteString(s.err, s.eraser()+strings.Join(lines, "\n"))
	s.drawn = len(lines)
}

// ask hides the progress while a question waits for its answer.
func (s *screen) ask(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.question = on
}

func (s *screen) asking() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.question
}

// The bar takes the room that the name of the phase and the numbers leave. The numbers matter more
// than the name.
const minBar, maxBar, minName = 5, 40, 12

// percentBar is the percentage with its bar. The library would write more than fits into a line, so
// that only this part of its line is used.
func percentBar(now progress.Sign, width int) string {
	b := progressbar.NewOptions64(now.Total, progressbar.OptionSetWriter(io.Discard),
		progressbar.OptionSetWidth(width), progressbar.OptionSetElapsedTime(false),
		progressbar.OptionSetPredictTime(false))
	_ = b.RenderBlank()
	_ = b.Set64(min(now.Done, now.Total))
	return strings.TrimRight(strings.TrimPrefix(b.String(), "\r"), " ")
}

// barLine is one line of at most width columns: what is done, how far it is, and how long it takes.
func barLine(now progress.Sign, width int) string {
	name, numbers := []rune(Escape(cmp.Or(now.Phase, now.Step))), ": "+numbersText(now)
	if now.Total > 0 {
		numbers = numbers[1:]
		percent := fmt.Sprintf("%4d%%", now.Done*100/now.Total)
		room := width - len(name) - len(percent) - len(" ||") - len(numbers)
		if room = min(room, maxBar); room >= minBar {
			percent = percentBar(now, room)
		}
		numbers = percent + numbers
	}
	if room := max(width-len([]rune(numbers)), minName); len(name) > room {
		name = append(name[:room-1], '…')
	}
	line := append(name, []rune(numbers)...)
	return string(line[:min(len(line), width)])
}
