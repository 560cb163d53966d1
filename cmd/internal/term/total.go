package term

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// trackedStore is one of the stores whose work makes up the total of a command.
type trackedStore struct {
	Store
	// fs and pulse are set by Track: pulse counts the work on fs. Both are nil for a remote store,
	// whose session reports the progress.
	fs    fsys.FS
	pulse *progress.Pulse
}

// total is the overall progress of a command, on all its stores. The display calls takeReading at
// intervals. That collects a sign (progress.Sign, a sample of the counters) from each store, and
// estimates the time that is left.
type total struct {
	mu sync.Mutex
	// stores are the reachable stores of the last call of Track.
	stores []trackedStore
	last   time.Time // of the last reading
	// elapsed counts from the start of the command, and working from the last Track. Both leave out
	// the time in which a prompt waits for the operator.
	elapsed, working time.Duration
	// share is the fraction of the work that is done. takeReading raises it, to at most 0.99.
	share float64
}

// Track makes the work on these stores the total of the progress display.
func (a *App) Track(stores []Store) {
	var tracked []trackedStore
	for _, s := range stores {
		l := trackedStore{Store: s}
		if s.Session == nil {
			l.fs, l.pulse = progress.Part(a.FS)
		}
		if s.Err == nil {
			tracked = append(tracked, l)
		}
	}
	w := &a.total
	w.mu.Lock()
	defer w.mu.Unlock()
	const waiting = false
	w.advanceClocks(a.Now(), waiting)
	w.stores, w.working = tracked, 0
}

// StoreFS returns FS for the work on a local store. After Track, the progress names that store.
func (a *App) StoreFS(dir string) fsys.FS {
	a.total.mu.Lock()
	defer a.total.mu.Unlock()
	for _, l := range a.total.stores {
		if l.fs != nil && l.Dir == dir {
			return l.fs
		}
	}
	return a.FS
}

// advanceClocks adds the time since its last call to elapsed and working, and returns that time. It
// adds nothing if a prompt is waiting.
func (w *total) advanceClocks(now time.Time, waiting bool) (d time.Duration) {
	if !waiting && !w.last.IsZero() {
		d = now.Sub(w.last)
	}
	w.last, w.elapsed, w.working = now, w.elapsed+d, w.working+d
	return d
}

// reading is the progress of a command at one moment.
type reading struct {
	command string
	elapsed time.Duration
	// share and left are valid if known is true.
	known bool
	share float64
	left  time.Duration
	// stores are the busy stores; there is at least one.
	stores []storeSign
}

// storeSign is the progress of a store or, without a name, of this process.
type storeSign struct {
	store string
	nth   string // " (2 of 3)"
	progress.Sign
}

// takeReading returns the present progress. While a prompt waits, it only stops the clocks, and ok
// is false.
func (a *App) takeReading(command string) (r reading, ok bool) {
	w := &a.total
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting := a.screen.isAsking()
	sinceLast := w.advanceClocks(a.Now(), waiting)
	own, running := a.pulse.Sign()
	if waiting || !running {
		return r, false
	}
	r = reading{command: command, elapsed: w.elapsed}
	// Collect the signs of the busy stores for the display, and the work of all stores for the
	// estimate.
	hosts := map[string][]progress.Work{}
	for i, l := range w.stores {
		s, busy := l.sign(command)
		s.Work.Since = w.working
		host := transport.Parse(l.Name).Host
		hosts[host] = append(hosts[host], s.Work)
		if busy {
			r.stores = append(r.stores, storeSign{l.Name, nth(i, len(w.stores)), s})
		}
	}
	r.stores = append(r.stores, a.untrackedSigns(w.stores)...)
	// This process gets the first line if no store is busy, or if it has a phase of its own.
	if len(r.stores) == 0 || own.Phase != "" {
		if len(w.stores) > 0 && own.Phase == "" {
			own.Read, own.Written = 0, 0 // they lack the bytes of the stores
		}
		r.stores = slices.Insert(r.stores, 0, storeSign{Sign: own})
	}
	if len(hosts) == 0 {
		own.Work.Since = w.working
		hosts[""] = []progress.Work{own.Work}
	}
	// Prefer the estimate of the main phase of this process to that from the work on the hosts.
	if r.left, r.known = a.pulse.MainLeft(); !r.known {
		r.left, r.known = progress.Left(hosts)
		// The stores know nothing of a step of this process, such as saving the deleted rows.
		if left, ok := own.Left(); ok && len(w.stores) > 0 {
			r.left += left
		}
	}
	if r.known && w.elapsed > 0 {
		w.advanceShare(sinceLast, r.left)
	}
	r.share = w.share
	return r, true
}

// advanceShare moves the bar by the time that has passed, given the time that is left. The bar
// never moves back: if the estimate grows, the rest of the bar fills more slowly.
func (w *total) advanceShare(sinceLast, left time.Duration) {
	rest := 1 - w.share
	w.share += rest * float64(sinceLast) / float64(max(sinceLast+left, time.Nanosecond))
	shareOfTime := float64(w.elapsed) / float64(w.elapsed+left)
	w.share = min(max(w.share, shareOfTime), 0.99)
}

func nth(i, n int) string {
	if n == 1 {
		return ""
	}
	return fmt.Sprintf(" (%d of %d)", i+1, n)
}

// sign describes the work on a store. busy is false if the store waits.
func (l trackedStore) sign(command string) (s progress.Sign, busy bool) {
	if l.Session != nil {
		return l.Session.Progress()
	}
	s, busy = l.pulse.Sign()
	s.Phase = cmp.Or(s.Phase, s.Step)
	s.Step = command
	return s, busy
}

// untrackedSigns returns the progress of the busy remote stores that are not among stores.
func (a *App) untrackedSigns(stores []trackedStore) (all []storeSign) {
	a.Hosts.mu.Lock()
	defer a.Hosts.mu.Unlock()
	for _, s := range a.Hosts.links {
		tracked := slices.ContainsFunc(stores, func(l trackedStore) bool {
			return l.Session == s.Session
		})
		if sign, busy := s.Progress(); busy && !tracked {
			all = append(all, storeSign{store: s.arg, Sign: sign})
		}
	}
	return all
}
