package raftlog

import (
	"context"
	"unsafe"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// roundSize is the memory of the batches of one round, in bytes. Two rounds exist at a time.
const roundSize = 2 << 20

// heldBatch is a log batch that waits for its replay. block identifies the block of the file that
// has the raft entries of the batch. The memtables store it to find these entries later.
type heldBatch struct {
	batch
	block uint32
}

// rounds lets the reading of a raft-engine file overlap with its replay, by double buffering. The
// reader passes each log batch to add, and calls finish at the end. add gathers batches until they
// take roundSize bytes: that is one round. Goroutines then replay the round, while the reader fills
// the next one. So the error of a replay can come from a later call of add, or from finish.
//
// With one thread, add replays each batch at once.
type rounds struct {
	threads int
	// replay applies one batch to the memtables. It is called in the order of the file.
	replay func(b *batch, block uint32) error
	// past gets each batch, too. It builds the history: an index of all entries that the files
	// still hold, even compacted ones. If no history is wanted, past is nil and ignores the
	// batches.
	past *historyBuilder

	// filling is the round that add appends to. replaying is the round before it. start swaps them.
	filling, replaying []heldBatch
	size               int         // bytes of filling
	busy               *fsys.Group // the goroutines that work on replaying; nil if there are none
}

// add queues b, and starts the round if it is full. To avoid a copy, it takes the buffers of b, and
// gives b those of a batch that is already replayed.
func (r *rounds) add(b *batch, block uint32) error {
	if r.threads <= 1 {
		r.past.add(b, block)
		return r.replay(b, block)
	}
	var spare batch
	if n := len(r.filling); n < cap(r.filling) {
		// Beyond its length, the slice can still have a batch of an earlier round.
		spare = r.filling[:n+1][n].batch
	}
	r.filling = append(r.filling, heldBatch{*b, block})
	r.size += int(unsafe.Sizeof(*b)) + cap(b.stored) + cap(b.section) +
		cap(b.items)*int(unsafe.Sizeof(item{}))
	b.stored, b.section, b.items = spare.stored, spare.section, spare.items
	if r.size < roundSize {
		return nil
	}
	return r.start()
}

// start waits for the previous round, and then starts the goroutines for the gathered batches.
func (r *rounds) start() error {
	if err := r.wait(); err != nil {
		r.filling = nil
		return err
	}
	round := r.filling
	// Free the spare buffers that add has not reused. They are not counted in roundSize.
	clear(round[len(round):cap(round)])
	r.filling, r.replaying, r.size = r.replaying[:0], round, 0
	r.busy, _ = fsys.NewGroup(context.Background())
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
	if len(r.filling) > 0 {
		if err := r.start(); err != nil {
			return err
		}
	}
	return r.wait()
}

// addRound adds the batches of a round to the history: their splits and merges (lineage), and the
// positions of their entries. It does nothing if p is nil, or has used up its memory.
//
// Each thread decodes one part of the round. Only the functions given to then.Do change p. InOrder
// runs them one at a time, in the order of the file.
func (p *historyBuilder) addRound(round []heldBatch, threads int) error {
	if p.isFull() {
		return nil
	}
	parts := min(threads, len(round))
	return fsys.InOrder(threads, parts, func(i int, then fsys.Then) error {
		part := round[i*len(round)/parts : (i+1)*len(round)/parts]
		var plain []byte // eachAdmin reuses this buffer for each decoded block
		for k := range part {
			eachAdmin(&part[k].batch, &plain, func(region uint64, a *raftstate.Admin) {
				then.Do(func() { p.lineage.addAdmin(region, a) })
			})
		}
		then.Do(func() {
			for k := range part {
				p.addPositions(&part[k].batch, part[k].block)
			}
		})
		return nil
	})
}
