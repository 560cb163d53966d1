// Package progress shows what a run is doing and how far it has come. It also stops a run after
// Ctrl-C.
//
// work.go estimates the time that is left.
package progress

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Meter counts how much of a piece of work is done, in bytes or in other units. Workers add to it,
// and the printer reads it.
type Meter struct {
	// Total is the entire amount, or 0 if it is unknown. Done is the part that is done.
	Total, Done atomic.Int64
	// Rows counts rows beside the bytes.
	Rows atomic.Int64
}

// Pulse records what a run is doing. It watches the file system, because all long work reads or
// writes files. A watched file system counts the bytes that are read and written. Before each
// operation it checks whether the run must stop. Phases say what the bytes are for, and how many
// are expected. All methods may be called from any goroutine.
type Pulse struct {
	*control
	began time.Time
	// read and written count the bytes that have passed the watched file system.
	read, written atomic.Int64
	// regions is the sum of Did over all phases whose unit is "regions".
	regions atomic.Int64

	mu     sync.Mutex
	phases []*Phase // the phase that began last is the current one
	// Expect sets forecast to the work that is left, and goal to forecast plus the work done so
	// far.
	forecast, goal int64
	// known becomes true when Expect is called, or the main phase ends: the total work is known.
	known bool
}

// control is what the pulses of one run share.
type control struct {
	now  func() time.Time
	stop func() error
	// unwinding is set by Unwind: operations are allowed again. refused is set by checkStop when it
	// first refuses an operation.
	unwinding, refused atomic.Bool
}

// NewPulse makes a pulse. It calls stop before every file operation. If stop returns an error, the
// operation is not done and returns that error.
func NewPulse(now func() time.Time, stop func() error) *Pulse {
	return &Pulse{control: &control{now: now, stop: stop}, began: now()}
}

// Refused tells whether a file operation was not done because stop returned an error. Results
// printed after that may be incomplete.
func (p *Pulse) Refused() bool { return p.refused.Load() }

// checkStop returns an error if the run must stop, and records the refusal. It is called before
// every file operation.
func (p *Pulse) checkStop() error {
	if p.unwinding.Load() {
		return nil
	}
	err := p.stop()
	if err != nil {
		p.refused.Store(true)
	}
	return err
}

// pulseOf returns the pulse of a watched file system, or nil.
func pulseOf(fs vfs.FS) *Pulse { return fsys.Layer[watchedFS](fs).p }

// Stopped returns the error with which the run must stop, or nil. Loops that touch no file call it
// from time to time.
func Stopped(fs fsys.FS) error {
	p := pulseOf(fs)
	if p == nil || p.unwinding.Load() {
		return nil
	}
	return p.stop()
}

// Refused returns the error with which the run must stop, if a file operation was not done because
// of it. Then results from those operations are not valid. Otherwise it returns nil.
func Refused(fs fsys.FS) error {
	if p := pulseOf(fs); p != nil && p.refused.Load() {
		return p.stop()
	}
	return nil
}

// Unwind allows file operations again in a run that is being stopped. The run can then record its
// state and delete temporary files. It must not change anything else. If the run need not stop,
// Unwind does nothing.
func Unwind(fs fsys.FS) {
	if p := pulseOf(fs); p != nil && p.stop() != nil {
		p.unwinding.Store(true)
	}
}

// Counting is the unit of a phase.
type Counting uint8

const (
	// Nothing: the phase counts nothing. Only its time and the bytes read and written show
	// progress.
	Nothing Counting = iota
	// Bytes counts bytes that the phase adds.
	Bytes
	// BytesRead counts the bytes read from files during the phase.
	BytesRead
	// BytesWritten counts the bytes written to files during the phase.
	BytesWritten
	// Items counts SSTs, regions or files that the phase adds.
	Items
)

// Phase is one long step of a run. The zero phase, for a file system that is not watched, is never
// shown.
type Phase struct {
	*Meter
	p *Pulse
	// Begin sets name. Needs sets counting, and unit, which names the items.
	name, unit string
	counting   Counting
	began      time.Time
	// readBefore and writtenBefore are the pulse's byte counts at Begin.
	readBefore, writtenBefore int64
	// main is set by Main: nothing long follows this phase.
	main bool
}

// Begin starts a phase on the pulse that watches fs. End must be called. A phase inside another
// phase hides the outer one until it ends.
func Begin(fs fsys.FS, name string) *Phase {
	p := pulseOf(fs)
	if p == nil {
		return &Phase{Meter: new(Meter)}
	}
	return p.Begin(name, nil)
}

// Begin starts a phase. With a meter the phase counts bytes. With nil it counts nothing yet.
func (p *Pulse) Begin(name string, m *Meter) *Phase {
	ph := &Phase{Meter: m, p: p, name: name, began: p.now(), readBefore: p.read.Load(),
		writtenBefore: p.written.Load()}
	if m == nil {
		ph.Meter = new(Meter)
	} else {
		ph.counting = Bytes
	}
	p.mu.Lock()
	p.phases = append(p.phases, ph)
	p.mu.Unlock()
	return ph
}

// Needs sets what the phase counts and the expected total, 0 if unknown. unit names items
// ("regions").
func (ph *Phase) Needs(c Counting, total int64, unit string) *Phase {
	if ph.p != nil {
		ph.p.mu.Lock()
		defer ph.p.mu.Unlock()
	}
	ph.counting, ph.unit = c, unit
	ph.Total.Store(total)
	return ph
}

// Reads makes the phase count the bytes read, out of total.
func (ph *Phase) Reads(total int64) *Phase { return ph.Needs(BytesRead, total, "") }

// Items makes the phase count items, out of total.
func (ph *Phase) Items(total int, unit string) *Phase { return ph.Needs(Items, int64(total), unit) }

// Did adds n to the work done. It returns the error with which the run must stop, or nil.
func (ph *Phase) Did(n int64) error {
	ph.Done.Add(n)
	if ph.p != nil && ph.unit == "regions" {
		ph.p.regions.Add(n)
	}
	if ph.p == nil || ph.p.unwinding.Load() {
		return nil
	}
	return ph.p.stop()
}

// End ends the phase. A second call does nothing.
func (ph *Phase) End() {
	if ph.p == nil {
		return
	}
	ph.p.mu.Lock()
	defer ph.p.mu.Unlock()
	if i := slices.Index(ph.p.phases, ph); i >= 0 {
		ph.p.phases = slices.Delete(ph.p.phases, i, i+1)
		ph.p.known = ph.p.known || ph.main
	}
}

// Sign describes the current phase at one moment, and how far it has come.
type Sign struct {
	// Step is the name of the outermost phase, Phase that of the current one. Phase is "" if both
	// are the same.
	Step, Phase string
	Counting    Counting
	Unit        string // of items
	// Done of Total; Total is 0 if it is unknown.
	Done, Total int64
	Rows        int64
	// Read and Written are the bytes read from and written to files since the phase began.
	Read, Written int64
	// Since is the time since the phase began.
	Since time.Duration
	// Work is that of all phases.
	Work Work
}

// Sign describes the phase that began last. If no phase runs, ok is false, and only Work is set.
func (p *Pulse) Sign() (s Sign, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.phases)
	if n > 0 {
		s = p.phases[n-1].sign()
		s.Step = p.phases[0].name
	}
	if n > 1 {
		s.Phase = p.phases[n-1].name
	}
	s.Work = p.estimateWork()
	return s, n > 0
}

// MainLeft estimates the remaining time of the main phase. ok is false if none runs, or if no
// estimate is possible.
func (p *Pulse) MainLeft() (d time.Duration, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, ph := range p.phases {
		if ph.main {
			return ph.sign().Left()
		}
	}
	return 0, false
}

// sign returns the numbers of a phase. It needs the mutex of the pulse.
func (ph *Phase) sign() Sign {
	p := ph.p
	s := Sign{Counting: ph.counting, Unit: ph.unit, Rows: ph.Rows.Load(),
		Since: p.now().Sub(ph.began),
		Read:  p.read.Load() - ph.readBefore, Written: p.written.Load() - ph.writtenBefore,
		Done: ph.Done.Load(), Total: ph.Total.Load()}
	switch s.Counting {
	case BytesRead:
		s.Done = s.Read
	case BytesWritten:
		s.Done = s.Written
	}
	if s.Total > 0 {
		s.Done = min(s.Done, s.Total)
	}
	return s
}

// Rate returns the work done per second, or 0 if it is unknown.
func (s Sign) Rate() float64 {
	if t := s.Since.Seconds(); t > 0 {
		return float64(s.Done) / t
	}
	return 0
}

// Left estimates the remaining time from the rate so far. ok is false if no estimate is possible.
func (s Sign) Left() (d time.Duration, ok bool) {
	rate := s.Rate()
	if s.Total <= 0 || rate <= 0 {
		return 0, false
	}
	return time.Duration(float64(s.Total-s.Done) / rate * float64(time.Second)), true
}
