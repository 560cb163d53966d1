package raftlog

import (
	"context"
	"unsafe"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// roundSize is the memory of the batches of one round, in bytes. Two rounds exist at a time.
const roundSize = 2 << 20

// heldBatch is a batch of a round, with the index of its entries block.
type heldBatch struct {
	batch
	block uint32
}

// rounds gathers the batches of a file. While one round is read, the round before it is replayed,
// and joins the history. With one thread, a round is one batch, and nothing overlaps.
type rounds struct {
	threads int
	replay  func(b *batch, block uint32) error
	past    *pastRuns // may be nil

	next, last []heldBatch
	size       int         // of next
	busy       *base.Group // works on last; nil: nobody
}

// add takes the buffers of b, and gives it those of a batch that is done.
func (r *rounds) add(b *batch, block uint32) error {
	if r.threads <= 1 {
		r.past.add(b, block)
		return r.replay(b, block)
	}
	var spare batch
	if n := len(r.next); n < cap(r.next) {
		spare = r.next[:n+1][n].batch
	}
	r.next = append(r.next, heldBatch{*b, block})
	r.size += int(unsafe.Sizeof(*b)) + cap(b.stored) + cap(b.section) +
		cap(b.items)*int(unsafe.Sizeof(item{}))
	b.stored, b.section, b.items = spare.stored, spare.section, spare.items
	if r.size < roundSize {
		return nil
	}
	return r.start()
}

// start begins the work on the batches that add has gathered.
func (r *rounds) start() error {
	if err := r.wait(); err != nil {
		r.next = nil
		return err
	}
	round := r.next
	clear(round[len(round):cap(round)]) // size has not counted these buffers
	r.next, r.last, r.size = r.last[:0], round, 0
	r.busy, _ = base.NewGroup(context.Background())
	r.busy.Go(func() error {
		for i := range round {
			if err := r.replay(&round[i].batch, round[i].block); err != nil {
				return err
			}
		}
		return nil
	})
	r.busy.Go(func() error { return r.past.addRound(round, r.threads) })
	return nil
}

func (r *rounds) wait() error {
	g := r.busy
	r.busy = nil
	if g == nil {
		return nil
	}
	return g.Wait()
}

// finish returns when all batches are replayed.
func (r *rounds) finish() error {
	if len(r.next) > 0 {
		if err := r.start(); err != nil {
			return err
		}
	}
	return r.wait()
}

// addRound is add for many batches. It decodes their entries side by side.
func (p *pastRuns) addRound(round []heldBatch, threads int) error {
	if p.full() {
		return nil
	}
	parts := min(threads, len(round))
	return base.InOrder(threads, parts, func(i int, then base.Then) error {
		part := round[i*len(round)/parts : (i+1)*len(round)/parts]
		var plain []byte
		for k := range part {
			eachAdmin(&part[k].batch, &plain, func(region uint64, a *raftstate.Admin) {
				then.Do(func() { p.steps.note(region, a) })
			})
		}
		then.Do(func() {
			for k := range part {
				p.place(&part[k].batch, part[k].block)
			}
		})
		return nil
	})
}
