package check

import (
	"bytes"
	"context"
	"errors"
	"maps"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Survey is what one pass over the data of a store shows to a repair: the errors that Check would
// find in records with good checksums.
type Survey struct {
	// Good are the SSTs of which all blocks were read, and are good.
	Good map[uint64]bool
	// Mislabelled are SSTs whose properties do not fit their records.
	Mislabelled []uint64
	// Gaps are the records that do not decode, and the values that readers need and do not find.
	Gaps []rocks.Gap
	// Disordered are versions whose timestamps contradict each other.
	Disordered []problem.Problem
	// StaleLocks: Doubts has a prewritten lock beside the commit record of its transaction.
	StaleLocks bool
	// Partial: the pass could not read everything.
	Partial bool
	// Doubts are the rows that need a second look, see scan.Store.Checked. They are all rows if the
	// pass could not begin.
	Doubts scan.RowSet
}

// Records reads the data column families of an opened store once. It reads the values of blob files
// only for scan.Options.Sums. badBlobs are the damaged ones of those files.
func Records(ctx context.Context, s *scan.Store, threads int, badBlobs map[uint64]bool) (*Survey,
	error) {
	c := surveyor(s, threads, badBlobs)
	if len(badBlobs) == 0 { // else a repair needs all rows that point into them
		c.passed = s.Passed()
	}
	var size int64
	for _, name := range []string{scan.CFWrite, scan.CFDefault, scan.CFLock} {
		for _, f := range s.DB.CF(name).Files() {
			size += int64(f.Size)
		}
	}
	defer progress.Begin(s.FS, "reading all rows").Reads(size).End()
	good, err := c.join(ctx)
	out := &Survey{Good: good}
	if err != nil || c.firstPass == nil {
		out.Doubts.Add(nil, []byte{0xFF})
		return out, err
	}
	maps.Copy(out.Good, c.passed.GoodSSTs)
	c.keepSums()
	for _, r := range c.firstPass.absent {
		out.Doubts.Add(r.Bounds())
	}
	for _, w := range c.firstPass.shards {
		out.Gaps, out.Partial = append(out.Gaps, w.gaps...), out.Partial || w.again != nil
		out.StaleLocks = out.StaleLocks || w.staleLocks
		out.Doubts.Join(&w.doubts)
		if w.again != nil {
			out.Doubts.Add(w.parts[0].Lower, w.parts[len(w.parts)-1].Upper)
		}
		for _, p := range w.found {
			if _, ok := p.(*problem.TimestampOrder); ok && len(out.Disordered) < maxAlike {
				out.Disordered = append(out.Disordered, p)
			}
		}
	}
	write := s.DB.CF(scan.CFWrite)
	for _, f := range write.Files() {
		if !c.firstPass.reads.tables[f.Number].odd {
			continue
		}
		name := new(problem.WrongProperties).Name()
		before := c.alike[name]
		if err := c.table(ctx, write, f); err != nil {
			return nil, err
		}
		if c.alike[name] > before {
			out.Mislabelled = append(out.Mislabelled, f.Number)
		}
	}
	return out, nil
}

// surveyor returns a checker for an opened store, whose problems nobody prints.
func surveyor(s *scan.Store, threads int, badBlobs map[uint64]bool) *checker {
	return &checker{s: s, survey: true, badBlobs: badBlobs,
		o:   CheckOptions{Threads: threads, Meter: new(scan.Meter)},
		res: &CheckResult{More: map[string]uint64{}}, alike: map[string]int{},
		paths: map[string]*problem.DamagedFile{}, places: map[string]bool{}}
}

// doubt notes the row of a key for a second look.
func (w *shard) doubt(key []byte) { w.doubts.Add(key, key) }

// noteGap notes a record for a Survey. From maxAlike records on, it widens the last gap of the
// column family. Outside the regions, TiKV may have been deleting values. But a record that does
// not decode is damage there, too: a rewind reads it.
func (w *shard) noteGap(cf string, key []byte, why error) {
	w.doubt(key)
	if !w.c.survey || !w.at.live && errors.Is(why, errNoValue) {
		return
	}
	key = bytes.Clone(key)
	for i := len(w.gaps) - 1; i >= maxAlike; i-- {
		if g := &w.gaps[i]; g.CF == cf {
			g.First, g.Last = scan.MinKey(g.First, key), scan.MaxKey(g.Last, key)
			return
		}
	}
	w.gaps = append(w.gaps, rocks.Gap{CF: cf, First: key, Last: key,
		Err: &base.Error{Class: base.ErrCorrupt, Reason: why.Error()}})
}

// passesBlob tells whether a Survey goes on without reading a value of a blob file. It notes the
// row if the checksums of that file do not vouch for the value.
func (w *shard) passesBlob(it *rocks.Stream) bool {
	s, live := w.s, false
	x, err := titan.ParseIndex(it.Value())
	if err == nil && s.Titan != nil {
		_, live = s.Titan.Manifest().Files[x.File]
	}
	mayBeOther := s.TitanMended != nil || len(s.Found.Files) > 0 // a sound file with the same name
	hasFormat := w.mode == scan.RawV1TTL || w.mode == scan.RawV2
	if !live || w.c.badBlobs[x.File] || mayBeOther || hasFormat {
		w.doubt(it.User())
	}
	return live || !w.at.live
}
