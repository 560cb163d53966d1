package progress

import (
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file estimates how long a command will still run. A Pulse counts the bytes that pass through
// a file system, which is then "watched". These counts give the work that is done. The work that is
// left comes from the command's forecast (Expect), or from the total of a running Phase, a long
// step of the command. Left turns both into a time.

// Work is how far a command has come on one store. Its unit is the effort of reading a byte.
//
// All bytes that pass the file system count, and all regions of any phase. So a command need not
// list its passes: it only tells Expect, now and then, how much is left.
type Work struct {
	Done, Left int64
	// Known is false until Expect is called, or the main phase has a total.
	Known bool
	// Since is the time in which Done was done.
	Since time.Duration
}

// Writing returns the work of writing n bytes. They are compressed and synced.
func Writing(n int64) int64 { return 3 * n }

// PerRegion is the work of one pass over the records and the raft log of a region.
const PerRegion = 96 << 10

// Part returns fs with a new Pulse, so that the work on one of several stores is counted
// separately. Stopping the Pulse of fs also stops the new one. Part returns fs and nil if fs is not
// watched.
func Part(fs fsys.FS) (fsys.FS, *Pulse) {
	w, ok := fs.(watchedFS)
	if !ok {
		return fs, nil
	}
	p := &Pulse{control: w.p.control, began: w.p.now()}
	return p.Watch(w.FS), p
}

// Expect forecasts the work that is left on fs until the command ends. It replaces the last
// forecast.
func Expect(fs fsys.FS, left int64) {
	if p := pulseOf(fs); p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.known, p.forecast, p.goal = true, left, p.workDone()+left
	}
}

// Watch begins a phase on fs, and marks it as the main phase: see Main. The caller reports its
// progress in m, in bytes.
func Watch(fs fsys.FS, name string, m *Meter) *Phase {
	p := pulseOf(fs)
	if p == nil {
		return &Phase{Meter: m}
	}
	return p.Begin(name, m).Main()
}

// Main marks ph as the last long step of the command. The rest of this phase then serves as an
// estimate for the command, even without a call of Expect.
func (ph *Phase) Main() *Phase {
	if ph.p != nil {
		ph.p.mu.Lock()
		defer ph.p.mu.Unlock()
	}
	ph.main = true
	return ph
}

// WorkOn returns the work on fs. It is zero if fs is not watched.
func WorkOn(fs fsys.FS) Work {
	p := pulseOf(fs)
	if p == nil {
		return Work{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.estimateWork()
}

// workDone returns the work so far, in the unit of Work.
func (p *Pulse) workDone() int64 {
	return p.read.Load() + Writing(p.written.Load()) + p.regions.Load()*PerRegion
}

// estimateWork returns the work that is done and left. Left is the rest of the forecast, or the
// rest of a running phase if that is larger. The caller holds p.mu.
func (p *Pulse) estimateWork() Work {
	w := Work{Done: p.workDone(), Known: p.known, Since: p.now().Sub(p.began)}
	if p.forecast > 0 {
		// A forecast that was too low is likely to be wrong for some more time. So expect at least
		// half of the overrun again, and a twentieth of the forecast.
		rest, overrun := p.goal-w.Done, w.Done-p.goal
		w.Left = max(rest, overrun/2, p.forecast/20)
	}
	for _, ph := range p.phases {
		s := ph.sign() // the current counters of the phase; a Total of 0 is unknown
		if s.Total == 0 {
			continue
		}
		left := s.Total - s.Done
		if s.Counting == Items {
			// left is a number of items, not of bytes. Convert it by the average work of the
			// finished items. Only the main phase is estimated this way.
			if !ph.main || s.Done == 0 {
				continue
			}
			workPerItem := (s.Read + Writing(s.Written)) / s.Done
			left *= workPerItem
		}
		w.Left, w.Known = max(w.Left, left), w.Known || ph.main
	}
	return w
}

// Left estimates the time until all stores are done. hosts has the stores by their machine. Stores
// of one machine share its speed, and machines work side by side. A store without a forecast counts
// as an average one. ok is false if no estimate is possible.
func Left(hosts map[string][]Work) (d time.Duration, ok bool) {
	var known, total int64
	for _, stores := range hosts {
		for _, w := range stores {
			if w.Known {
				known, total = known+1, total+w.Done+w.Left
			}
		}
	}
	if known == 0 {
		return 0, false
	}
	// A machine that has waited for the others seems slower than it is. So the one with the most
	// work left decides.
	var busiest Work
	for _, stores := range hosts {
		var sum Work
		for _, w := range stores {
			if !w.Known {
				w.Left = max(w.Left, total/known-w.Done)
			}
			sum.Done, sum.Left = sum.Done+w.Done, sum.Left+w.Left
			sum.Since = max(sum.Since, w.Since)
		}
		if sum.Done > 0 && (busiest.Done == 0 || sum.Left > busiest.Left) {
			busiest = sum
		}
	}
	if busiest.Done == 0 {
		return 0, false
	}
	// Assume that the machine keeps its speed. The limits keep the Duration positive and in range.
	left := float64(busiest.Since) * float64(busiest.Left) / float64(busiest.Done)
	return time.Duration(min(max(left, 1), 1e18)), true
}
