package raftlog

import (
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// TiKV writes the entries of many regions into one block, with one checksum. To read the logs
// region by region would read each block once for each of them. A sweep reads the blocks in the
// order of the files, and lets all logs advance side by side.

// Reader takes a part of one region's log in a Sweep.
type Reader struct {
	// The entries are those in [From, To) that exist: of Run, or of the live log if Run is nil.
	// From advances: if Visit has failed, it is the index after that entry.
	Region, From, To uint64
	Run              *Run
	// Visit gets them in the order of their indexes, as the function of Store.Entries does.
	Visit func(raftstate.Entry) error
	// SkipsDamage lets the reader go on after an entry that cannot be read.
	SkipsDamage bool
	// Err has ended the reader: an error of Visit, or of reading. Sweep sets it.
	Err error

	// left are the positions of the entries from From on.
	left []pos
	// keeps marks the reader of Keep. It has nothing but left, which can be of many regions.
	keeps bool
}

// Lane has readers that never run at the same time, so that they can share their state.
type Lane []*Reader

// sweepBytes is how many bytes of blocks a sweep has in memory, before their decompression.
const sweepBytes = 4 << 20

// Sweep serves all readers, on up to threads goroutines. It fails only if it is interrupted.
func Sweep(fs fsys.FS, s Store, threads int, lanes []Lane) error {
	// The runs of History can have an Engine of their own.
	var engines []*Engine
	lanesOf := map[*Engine][]Lane{}
	for _, lane := range lanes {
		var e *Engine
		for _, r := range lane {
			if e = r.locate(s); e == nil {
				r.readAlone(s)
			}
		}
		if e == nil {
			if err := progress.Stopped(fs); err != nil {
				return err
			}
			continue
		}
		if lanesOf[e] == nil {
			engines = append(engines, e)
		}
		lanesOf[e] = append(lanesOf[e], lane)
	}
	for _, e := range engines {
		if err := e.sweep(threads, lanesOf[e]); err != nil {
			return err
		}
	}
	return nil
}

// locate sets r.left, and returns the engine of these positions; nil for another kind of store.
func (r *Reader) locate(s Store) *Engine {
	var g *group
	e, _ := s.(*Engine)
	if r.Run != nil {
		e, g = r.Run.engine, r.Run.group
	} else if e != nil {
		g = e.groups[r.Region]
	}
	if !r.keeps {
		r.From, r.left = g.within(r.From, r.To)
	}
	return e
}

// readAlone serves a reader of a store that keeps each log in one piece.
func (r *Reader) readAlone(s Store) {
	visit := func(e raftstate.Entry) error {
		r.From, r.Err = e.Index+1, r.Visit(e)
		return r.Err
	}
	for ; r.From < r.To; r.From++ { // skips the entry that cannot be read
		var err error
		if r.Run != nil {
			err = r.Run.Entries(r.From, r.To, visit)
		} else {
			err = s.Entries(r.Region, r.From, r.To, visit)
		}
		if err == nil || r.Err != nil || !r.skips(err) {
			r.Err = err
			return
		}
	}
}

func (r *Reader) skips(err error) bool { return r.SkipsDamage && errs.Unreadable(err) }

func (r *Reader) isDone() bool { return len(r.left) == 0 || r.Err != nil }

// stretch is a part of Engine.blocks that begins at first. decoded is nil for a block that no
// reader needs.
type stretch struct {
	first   uint32
	decoded []func() ([]byte, error)
}

// within returns the positions that a reader takes next from the stretch.
func (s stretch) within(r *Reader) []pos {
	n := 0
	for !r.isDone() && n < len(r.left) && r.left[n].block >= s.first &&
		int(r.left[n].block-s.first) < len(s.decoded) {
		n++
	}
	return r.left[:n]
}

func (e *Engine) sweep(threads int, lanes []Lane) error {
	ph := progress.Begin(e.fs, "reading the raft logs").Reads(e.bytesFor(lanes))
	defer ph.End()
	c := e.acquireCursor()
	defer c.close()
	for {
		lanes = slices.DeleteFunc(lanes, func(l Lane) bool {
			return !slices.ContainsFunc(l, func(r *Reader) bool { return !r.isDone() })
		})
		if err := progress.Stopped(e.fs); err != nil || len(lanes) == 0 {
			return err
		}
		s, busy := e.readStretch(c, lanes)
		_ = fsys.InOrder(threads, len(busy), func(i int, _ fsys.Then) error {
			for _, r := range busy[i] {
				e.advance(r, s)
			}
			return nil
		})
	}
}

// bytesFor returns the size of the blocks that some lanes need.
func (e *Engine) bytesFor(lanes []Lane) (n int64) {
	isCounted := make([]bool, len(e.blocks))
	for _, lane := range lanes {
		for _, r := range lane {
			for _, p := range r.left {
				if !isCounted[p.block] {
					isCounted[p.block], n = true, n+e.blocks[p.block].len
				}
			}
		}
	}
	return n
}

// readStretch reads the blocks from the first one that a reader waits for. busy are the lanes that
// have entries in them.
func (e *Engine) readStretch(c *blockCursor, lanes []Lane) (s stretch, busy []Lane) {
	s.first = uint32(len(e.blocks))
	for _, lane := range lanes {
		for _, r := range lane {
			if !r.isDone() {
				s.first = min(s.first, r.left[0].block)
			}
		}
	}
	blocks, size, n := e.blocks[s.first:], int64(0), 0
	for ; n < len(blocks) && size < int64(limits.Of(sweepBytes)); n++ {
		size += blocks[n].len
	}
	s.decoded = make([]func() ([]byte, error), n)
	isNeeded := make([]bool, n+1)
	for _, lane := range lanes {
		isBusy := false
		for _, r := range lane {
			for _, p := range s.within(r) {
				isNeeded[p.block-s.first], isBusy = true, true
			}
		}
		if isBusy {
			busy = append(busy, lane)
		}
	}
	const denseRun = 8 // so many needed blocks in a row are worth a read ahead
	for i := range s.decoded {
		if isNeeded[i] {
			readsAhead := !slices.Contains(isNeeded[i:min(i+denseRun, n+1)], false)
			s.decoded[i] = sync.OnceValues(c.fetch(s.first+uint32(i), readsAhead))
		}
	}
	return s, busy
}

// advance gives a reader its entries in a stretch.
func (e *Engine) advance(r *Reader, s stretch) {
	for _, p := range s.within(r) {
		var entry raftstate.Entry
		data, err := s.decoded[p.block-s.first]()
		if r.keeps {
			e.kept.put(p, data) // later readers meet err
			r.left = r.left[1:]
			continue
		}
		if err == nil {
			if entry, err = cutEntry(data, p.span, r.From); err != nil {
				err = e.corruptError(p.block, err)
			}
		}
		r.From, r.left = r.From+1, r.left[1:]
		if err == nil {
			r.Err = r.Visit(entry)
		} else if !r.skips(err) {
			r.Err = err
		}
		if r.Err != nil {
			return
		}
	}
}
