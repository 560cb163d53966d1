package raftlog

import (
	"math"
	"math/rand"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// sweepAll returns the entries of each region, and the readers.
func sweepAll(t *testing.T, e *Engine, skipsDamage bool) (map[uint64][]string, []Lane) {
	ids := e.Groups()
	lanes, got := make([]Lane, 3), make([][]string, len(ids))
	for i, id := range ids {
		lanes[i%3] = append(lanes[i%3], &Reader{Region: id, To: math.MaxUint64,
			SkipsDamage: skipsDamage, Visit: func(entry raftstate.Entry) error {
				got[i] = append(got[i], string(entry.Raw))
				return nil
			}})
	}
	if err := Sweep(e.fs, e, 2, lanes); err != nil {
		t.Fatal(err)
	}
	entries := map[uint64][]string{}
	for i, id := range ids {
		entries[id] = got[i]
	}
	return entries, lanes
}

func TestSweepGivesTheEntriesOfEachLog(t *testing.T) {
	rng := rand.New(rand.NewSource(int64(fixtures.Seed(t))))
	for round := range fixtures.Sample(200, 5000) {
		d, m := newDir(), newModel()
		for seq, q := range []Queue{Rewrite, Append} {
			var list []*batchBuilder
			for range 1 + rng.Intn(8) {
				list = append(list, nb())
				for range 1 + rng.Intn(4) {
					m.random(rng, q, list[len(list)-1])
				}
			}
			d.write(FileName(q, uint64(seq+1)), batches(2, uint64(seq+1), list...))
		}
		e, _, _ := d.counted(t, Options{})
		restore := limits.Shrink(round % 3 * 50)
		got, _ := sweepAll(t, e, false)
		restore()
		for id, entries := range got {
			var want []string
			err := e.Entries(id, 0, math.MaxUint64, func(entry raftstate.Entry) error {
				want = append(want, string(entry.Raw))
				return nil
			})
			if err != nil || !slices.Equal(entries, want) {
				t.Fatalf("round %d, region %d: %q, not %q: %v", round, id, entries, want, err)
			}
		}
	}
}

const sharingRegions, sharedEntries = 16, 400

// sharedBlocks returns a file in which each block has an entry of each region. The first block is
// damaged.
func sharedBlocks() []byte {
	var list []*batchBuilder
	for index := uint64(1); index <= sharedEntries; index++ {
		b := nb()
		for region := range uint64(sharingRegions) {
			b.log(region+1, index, index, 6)
		}
		list = append(list, b)
	}
	file := batches(2, 1, list...)
	file[headerLenV2+batchHeaderLen] ^= 1
	return file
}

func TestSweepReadsSharedBlocksOnce(t *testing.T) {
	file := sharedBlocks()
	e, _, reads := newDir().write(FileName(Append, 1), file).counted(t, Options{})
	before := reads.Of(".raftlog")
	got, _ := sweepAll(t, e, true)
	if n := reads.Of(".raftlog") - before; n > int64(len(file)) || len(got[1]) != sharedEntries-1 {
		t.Errorf("%d of %d bytes were read, for %d entries", n, len(file), len(got[1]))
	}
	if got, lanes := sweepAll(t, e, false); got[1] != nil || !errs.Unreadable(lanes[0][0].Err) {
		t.Errorf("after damage: %d entries, %v", len(got[1]), lanes[0][0].Err)
	}
}

// Kept entries need no block. A range that does not fit is left out, and damage stays damage.
func TestKeep(t *testing.T) {
	const room = 2 * sharedEntries * 100 // for the logs of two regions
	e, _, reads := newDir().write(FileName(Append, 1), sharedBlocks()).
		counted(t, Options{Keep: room})
	want, _ := sweepAll(t, e, true)
	for _, c := range []struct{ asked, kept []uint64 }{
		{[]uint64{1}, []uint64{1}},
		{[]uint64{2}, []uint64{1, 2}},
		{[]uint64{3, 4, 5}, []uint64{3, 4}},
	} {
		var ranges []Range
		for _, region := range c.asked {
			ranges = append(ranges, Range{region, 0, math.MaxUint64})
		}
		if err := Sweep(e.fs, e, 1, []Lane{Keep(e, ranges)}); err != nil {
			t.Fatal(err)
		}
		for region := range want {
			var got []string
			before := reads.Of(".raftlog")
			err := e.Entries(region, 2, math.MaxUint64, func(entry raftstate.Entry) error {
				got = append(got, string(entry.Raw))
				return nil
			})
			isKept := reads.Of(".raftlog") == before
			if err != nil || !slices.Equal(got, want[region]) ||
				isKept != slices.Contains(c.kept, region) {
				t.Errorf("%v: region %d: %d entries, kept %t, %v", c, region, len(got), isKept, err)
			}
			err = e.Entries(region, 1, 2, func(raftstate.Entry) error { return nil })
			if !errs.Unreadable(err) {
				t.Errorf("%v: the damaged entry of region %d: %v", c, region, err)
			}
		}
	}
}
