package rewrite

import (
	"context"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file helps to verify a rewind. It applies the rules of the rewind once more, to the result.
// If the rules would still delete or change a record, the rewind has missed it: it is a leftover.

// Leftover is a record that a rewind would delete or change.
type Leftover struct {
	CF, Path string
	Key      []byte
	GCFence  bool  // the record is kept, but has a gc_fence above T
	Err      error // not nil: the record cannot be decoded
}

// MayChange tells whether an SST may hold a record that the rewind deletes or changes.
func (w *Rewriter) MayChange(number uint64) bool {
	return w.candidates[number] || w.rawCandidates[number]
}

// Leftovers looks for records that the rewind would delete or change, tombstones and hidden records
// included. It calls found for the first one of each file, from several goroutines.
func (w *Rewriter) Leftovers(ctx context.Context, found func(Leftover)) error {
	for _, name := range []string{scan.CFWrite, scan.CFDefault} {
		// A rule says of each record whether the rewind keeps, changes or deletes it. It is nil if
		// the rewind keeps all records. The default column family has a rule only for raw data of
		// API V2.
		rule := w.rule(name)
		if rule == nil {
			continue
		}
		// Only these SSTs, by file number, may have a record above T.
		cf := w.store.DB.CF(name)
		if err := firstLeftover(ctx, cf.Log().Iter(), rule, func(l Leftover) {
			l.CF, l.Path = name, "the write-ahead logs"
			found(l)
		}); err != nil {
			return err
		}
		g, ctx := fsys.NewGroup(ctx)
		g.SetLimit(w.Threads())
		for _, f := range cf.Files() {
			if !w.isCandidate(name, f.Number) {
				continue
			}
			g.Go(func() error {
				r, done, err := cf.Table(f.FileMeta)
				if err != nil {
					return err
				}
				defer done()
				defer w.store.DB.Budget.Hold(r.Memory())()
				// Each goroutine needs a rule of its own.
				return firstLeftover(ctx, r.NewIter(), w.rule(name), func(l Leftover) {
					l.CF, l.Path = name, r.Path()
					found(l)
				})
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// firstLeftover calls found for the first leftover of an iterator, and closes the iterator.
func firstLeftover(ctx context.Context, it ikey.Iter, rule ruleFunc, found func(Leftover)) error {
	defer it.Close()
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		verdict, _, err := rule(it.Key(), it.Value())
		if err != nil || verdict != recordKept {
			found(Leftover{Key: it.Key().User, GCFence: verdict == recordChanged, Err: err})
			return nil
		}
		n++
		if n%interruptInterval == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return it.Err()
}
