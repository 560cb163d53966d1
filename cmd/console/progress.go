package console

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// longestSilence is the longest time between two signs of life of a run.
const longestSilence = 2 * time.Second

const (
	// plainEvery is shorter than longestSilence, because a busy machine prints late.
	plainEvery = longestSilence - 200*time.Millisecond
	barEvery   = 500 * time.Millisecond
)

// beat shows the progress of the run on standard error, until stop is called.
func (a *App) beat(command string) (stop func()) {
	done := a.pulse.Begin(command, nil).End
	mode := a.progress
	switch {
	case mode == "" && a.Quiet:
		mode = "none"
	case mode == "" && a.Terminal:
		mode = "bar"
	case mode == "":
		mode = "plain"
	}
	every, show := plainEvery, func(all []hostSign) {
		for _, s := range all {
			fmt.Fprintln(a.Stderr, s.prefix()+signText(s.Sign))
		}
	}
	switch mode {
	case "none":
		return done
	case "json":
		show = func(all []hostSign) {
			for _, s := range all {
				line := signJSON(s.Sign)
				line.Store = s.store
				if b, err := json.Marshal(line); err == nil {
					fmt.Fprintf(a.Stderr, "%s\n", b)
				}
			}
		}
	case "bar":
		every, show = barEvery, func(all []hostSign) { a.screen.draw(all, a.Columns()) }
	}
	ended := a.Every(every, func() {
		if all := a.signs(); len(all) > 0 && !a.screen.asking() {
			show(all)
		}
	})
	return func() { ended(); a.screen.clear(); done() }
}

// Watch shows the progress of m, under the name what, until stop is called.
func (a *App) Watch(what string, m *progress.Meter) (stop func()) {
	return a.pulse.Begin(what, m).End
}

// Compute runs a function that reads no file. Only file operations notice Ctrl-C, so Compute
// returns then and leaves the function running.
func (a *App) Compute(name string, do func() error) error {
	defer progress.Begin(a.FS, name).End()
	done := make(chan error, 1)
	go func() { done <- base.Catch(do) }()
	select {
	case <-a.ctx.Done():
		return a.interrupted()
	case err := <-done:
		if p, ok := err.(*base.Panic); ok {
			panic(p)
		}
		return err
	}
}

// signText is one line of progress: step, amount, speed, and the time left.
func signText(s progress.Sign) string {
	text := s.Step
	if s.Phase != "" && s.Phase != s.Step {
		text += ", " + s.Phase
	}
	return text + ": " + numbersText(s)
}

// numbersText is the amount, the speed, and the time left or, if that is not known, so far.
func numbersText(s progress.Sign) string {
	var parts []string
	amount := func(n int64) string { return Bytes(uint64(max(n, 0))) }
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
			p += " " + s.Unit
		}
		parts = append(parts, p)
	}
	if s.Rows > 0 {
		parts = append(parts, fmt.Sprintf("%d rows", s.Rows))
	}
	if s.Counting == progress.Nothing || s.Counting == progress.Items {
		if s.Read > 0 {
			parts = append(parts, Bytes(uint64(s.Read))+" read")
		}
		if s.Written > 0 {
			parts = append(parts, Bytes(uint64(s.Written))+" written")
		}
	}
	if rate := s.Rate(); counts && rate > 0 {
		if s.Counting == progress.Items {
			parts = append(parts, fmt.Sprintf("%.0f/s", rate))
		} else {
			parts = append(parts, Bytes(uint64(rate))+"/s")
		}
	}
	if left, ok := s.Left(); ok && counts {
		parts = append(parts, left.Round(time.Second).String()+" left")
	} else {
		parts = append(parts, s.Since.Round(time.Second).String()+" so far")
	}
	return strings.Join(parts, ", ")
}

// signLine is the form of --progress=json.
type signLine struct {
	Store   string   `json:"store,omitempty"` // on another host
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
}

func signJSON(s progress.Sign) signLine {
	l := signLine{Step: s.Step, Phase: s.Phase, Done: s.Done, Total: s.Total, Unit: "bytes",
		Rows: s.Rows, Read: s.Read, Written: s.Written, Seconds: s.Since.Seconds()}
	if s.Counting == progress.Items {
		l.Unit = s.Unit
	}
	if left, ok := s.Left(); ok {
		sec := left.Seconds()
		l.Left = &sec
	}
	return l
}
