package faults

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// site is the cluster of an outage, in memory.
type site struct {
	*outage
	t     testing.TB
	story *strings.Builder // all that has happened, for a person who reads a failure

	mem *vfs.MemFS
	// In sound, all stores open: only old rows have faults. readable is the cluster before its
	// files were damaged, and struck is the one that the operator finds.
	sound, readable, struck *vfs.MemFS
	// landed are the faults that have found something to damage.
	landed []blow
	// falsified are the rows of which a fault has changed a record under a good checksum.
	falsified map[string]bool
}

func (s *site) tell(format string, args ...any) { fmt.Fprintf(s.story, format+"\n", args...) }

func (s *site) store(i int) store { return store{s.t, s.mem, s.life.dirs[i]} }

// newSite lets a cluster live, and gives it its faults.
func newSite(t testing.TB, o *outage) *site {
	l := o.life
	s := &site{outage: o, t: t, story: new(strings.Builder), mem: clone(t, l.mem),
		falsified: map[string]bool{}}
	s.tell("seed %d: %s", o.seed, l)
	for i, own := range l.stores {
		s.store(i).follow(l.logs, storeLife{downAt: min(l.midlife, own.downAt)})
		if own.collectsUpTo != 0 {
			l.collect(s.store(i), own)
		}
	}
	s.strike(oldRecord)
	for i, own := range l.stores {
		l.settle(s.store(i), own)
		s.store(i).follow(l.logs, own)
	}
	if l.hasPD && !l.oldPD {
		l.updatePD(store{t, s.mem, pdDir})
	}
	s.sound = clone(t, s.mem)
	s.strike(newRecord)
	s.readable = clone(t, s.mem)
	if o.variant == withLeftovers {
		s.leaveLeftovers(stream(o.seed, ofLeftovers))
	}
	s.strike(file)
	s.strike(volume)
	if o.variant == moving {
		s.beginMoves(stream(o.seed, ofMoves))
	}
	s.struck = clone(t, s.mem)
	return s
}

// strike applies the faults of one stage.
func (s *site) strike(at stage) {
	for _, b := range s.blows {
		if b.stage != at {
			continue
		}
		s.tell("%s", b.describe(s.life.dirs))
		if s.land(b) {
			s.landed = append(s.landed, b)
		} else {
			s.tell("  it finds nothing to damage")
		}
	}
}

// land applies one fault. It returns false if the store has nothing of its kind, or if an earlier
// fault hides that.
func (s *site) land(b blow) (landed bool) {
	defer func() {
		if p := recover(); p != nil {
			missed, ok := p.(miss)
			if !ok {
				s.t.Errorf("seed %d: the fault %s panics: %v\n%s", s.seed, b.name, p, debug.Stack())
			}
			s.tell("  %s", missed)
		}
	}()
	v := victim{store: s.store(b.store), Rand: rand.New(rand.NewPCG(b.seed, 0)), aim: b.aim}
	v.t = faultLog{s.t, s}
	var edits []change
	v.edited = func(c change) { edits = append(edits, c) }
	landed = b.do(v)
	if !b.changesRow() && b.name != "unapplied-entry/wrong-value" {
		return landed
	}
	for _, c := range edits {
		row := c.key[1:]
		if c.cf != scan.CFLock {
			row, _, _ = mvcc.SplitLogKey(row)
		}
		s.falsified[string(row)] = true
		if b.copyTo >= 0 {
			v.dir = s.life.dirs[b.copyTo]
			v.replaceIfThere(c)
		}
	}
	return landed
}

// replaceIfThere makes a change if the store has a record at its key.
func (s store) replaceIfThere(c change) {
	s.look(func(o *scan.Store) {
		_, _, there, err := o.DB.CF(c.cf).Get(c.key)
		must(s.t, err)
		if there {
			s.commit(o.DB, c)
		}
	})
}

// miss is the reason why a fault cannot be applied.
type miss string

// faultLog is the test as a fault sees it. What the fault logs goes into the story. An error ends
// only the fault: its store may not open any more.
type faultLog struct {
	testing.TB
	site *site
}

func (l faultLog) Fatal(args ...any)               { panic(miss(fmt.Sprint(args...))) }
func (l faultLog) Log(args ...any)                 { l.site.tell("  %s", fmt.Sprint(args...)) }
func (l faultLog) Logf(format string, args ...any) { l.site.tell("  "+format, args...) }

// has tells whether a fault with this name has landed on a store.
func (s *site) has(store int, name string) bool {
	return slices.ContainsFunc(s.landed,
		func(b blow) bool { return b.store == store && b.name == name })
}

// undamaged tells whether all stores that are left are without a fault.
func (s *site) undamaged() bool {
	return !slices.ContainsFunc(s.landed, func(b blow) bool { return b.name != lostStore })
}
