package term

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// This file runs the progress display, and words it as text or JSON. A reading is the progress of
// the command at one moment. It has a sign, a sample of the counters, for each busy store.

// longestSilence is the longest time between two signs of life of a run.
const longestSilence = 2 * time.Second

const (
	// plainEvery is shorter than longestSilence, because a busy machine prints late.
	plainEvery = longestSilence - 200*time.Millisecond
	barEvery   = 500 * time.Millisecond
)

// startProgress shows the progress of the run on standard error, until stop is called.
func (a *App) startProgress(command string) (stop func()) {
	endPhase := a.pulse.Begin(command, nil).End
	mode := a.progress
	switch {
	case mode == "" && a.Quiet:
		mode = "none"
	case mode == "" && a.Terminal:
		mode = "bar"
	case mode == "":
		mode = "plain"
	}
	every, show := plainEvery, func(r reading) { fmt.Fprintln(a.Stderr, plainText(r)) }
	switch mode {
	case "none":
		return endPhase
	case "json":
		show = func(r reading) {
			for _, s := range r.stores {
				if b, err := json.Marshal(signJSON(r, s)); err == nil {
					fmt.Fprintf(a.Stderr, "%s\n", b)
				}
			}
		}
	case "bar":
		every, show = barEvery, func(r reading) { a.screen.draw(r, a.Columns()) }
	}
	a.total.last = a.Now()
	stopTicker := a.Every(every, func() {
		if r, ok := a.takeReading(command); ok {
			show(r)
		}
	})
	return func() { stopTicker(); a.screen.clear(); endPhase() }
}

// Compute runs a function that reads no file. Only file operations notice Ctrl-C, so Compute
// returns then and leaves the function running.
func (a *App) Compute(name string, do func() error) error {
	defer progress.Begin(a.FS, name).End()
	done := make(chan error, 1)
	go func() { done <- fsys.Catch(do) }()
	select {
	case <-a.ctx.Done():
		return a.interruptError()
	case err := <-done:
		if p, ok := err.(*fsys.Panic); ok {
			panic(p)
		}
		return err
	}
}

// plainText is a reading for a log: one line, and one more for each store if several work.
func plainText(r reading) string {
	head := r.command + ": "
	if r.known {
		head += fmt.Sprintf("%d%%, ", percent(r))
	}
	lines := r.storeLines()
	if len(lines) == 1 {
		return head + r.times() + "; " + lines[0].String()
	}
	head += r.times()
	for _, l := range lines {
		head += "\n  " + l.String()
	}
	return head
}

func percent(r reading) int { return int(r.share * 100) }

// times is the time so far and, if it is known, the time left.
func (r reading) times() string {
	text := r.elapsed.Round(time.Second).String() + " so far"
	if r.known {
		text += ", " + roughDuration(r.left) + " left"
	}
	return text
}

// roughDuration prints an estimate without the digits that it does not know.
func roughDuration(d time.Duration) string {
	if d < 10*time.Minute {
		return max(d.Round(time.Second), time.Second).String()
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}

// storeLine says what one store does.
type storeLine struct{ store, doing string }

func (l storeLine) String() string { return strings.TrimPrefix(l.store+": "+l.doing, ": ") }

// storeLines describes the work of each busy store.
func (r reading) storeLines() (lines []storeLine) {
	for _, s := range r.stores {
		parts := amounts(s.Sign)
		if s.Phase != "" && s.Phase != r.command {
			parts = slices.Insert(parts, 0, escape(s.Phase))
		}
		// The estimate for one step shows only if there is none for the entire command.
		if left, ok := s.Left(); ok && !r.known {
			parts = append(parts, roughDuration(left)+" more for this step")
		}
		if len(parts) == 0 && s.store != "" {
			parts = []string{"working"}
		}
		if len(parts) > 0 {
			lines = append(lines, storeLine{escape(s.store) + s.nth, strings.Join(parts, ", ")})
		}
	}
	return lines
}

// amounts says how far a phase has come, and at which speed.
func amounts(s progress.Sign) (parts []string) {
	amount := func(n int64) string { return humanize.Bytes(uint64(max(n, 0))) }
	if s.Counting == progress.Items {
		amount = func(n int64) string { return fmt.Sprint(n) }
	}
	counts := s.Counting != progress.Nothing
	if counts && (s.Total > 0 || s.Done > 0) {
		p := amount(s.Done)
		if s.Total > 0 {
			p += " of " + amount(s.Total)
		}
		if s.Unit != "" {
			p += " " + escape(s.Unit)
		}
		parts = append(parts, p)
	}
	if s.Rows > 0 {
		parts = append(parts, fmt.Sprintf("%d rows", s.Rows))
	}
	// A phase that counts bytes shows its speed. Any other phase shows its file traffic.
	if !counts || s.Counting == progress.Items {
		if s.Read > 0 {
			parts = append(parts, humanize.Bytes(uint64(s.Read))+" read")
		}
		if s.Written > 0 {
			parts = append(parts, humanize.Bytes(uint64(s.Written))+" written")
		}
	} else if rate := s.Rate(); rate > 0 {
		parts = append(parts, humanize.Bytes(uint64(rate))+"/s")
	}
	return parts
}

// signLine is the form of --progress=json.
type signLine struct {
	Store   string   `json:"store,omitempty"`
	Step    string   `json:"step"`
	Phase   string   `json:"phase,omitempty"`
	Done    int64    `json:"done"`
	Total   int64    `json:"total"`
	Unit    string   `json:"unit"`
	Rows    int64    `json:"rows"`
	Read    int64    `json:"bytes_read"`
	Written int64    `json:"bytes_written"`
	Seconds float64  `json:"seconds"`
	Left    *float64 `json:"seconds_left,omitempty"`
	// Overall is the same in all lines of a moment; nil until the command knows its total.
	Overall *commandProgress `json:"command,omitempty"`
}

type commandProgress struct {
	Percent int     `json:"percent"`
	Seconds float64 `json:"seconds"`
	Left    float64 `json:"seconds_left"`
}

func signJSON(r reading, s storeSign) signLine {
	l := signLine{Store: s.store, Step: r.command, Phase: s.Phase, Done: s.Done, Total: s.Total,
		Unit: "bytes", Rows: s.Rows, Read: s.Read, Written: s.Written,
		Seconds: s.Since.Seconds()}
	if r.known {
		l.Overall = &commandProgress{percent(r), r.elapsed.Seconds(), r.left.Seconds()}
	}
	if s.Counting == progress.Items {
		l.Unit = s.Unit
	}
	if left, ok := s.Left(); ok {
		l.Left = new(left.Seconds())
	}
	return l
}
