package raftlog

import (
	"fmt"
	"math"
	"math/rand"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// counted opens a directory, and returns the bytes that were read of each file.
func (d testDir) counted(t *testing.T, o Options) (*Engine, *Report, *fixtures.Reads) {
	t.Helper()
	reads := fixtures.CountReads(memfs.New(d.fs))
	e, rep, err := Open(reads, "/re", o)
	if err != nil {
		t.Fatal(err)
	}
	return e, rep, reads
}

// An engine that goes on from an earlier view is the one that reads all files, whatever the new
// file does to the groups of either queue. The earlier view stays as it was.
func TestOpenGoesOn(t *testing.T) {
	rng := rand.New(rand.NewSource(int64(fixtures.Seed(t))))
	for round := range fixtures.Sample(200, 5000) {
		d, m := newDir(), newModel()
		file := func(q Queue, seq uint64) []byte {
			var list []*batchBuilder
			for range 1 + rng.Intn(4) {
				list = append(list, nb())
				for range 1 + rng.Intn(4) {
					m.random(rng, q, list[len(list)-1])
				}
			}
			return batches(2, seq, list...)
		}
		d.write(FileName(Rewrite, 1), file(Rewrite, 1)).write(FileName(Append, 1), file(Append, 1))
		last := file(Append, 2)
		d.write(FileName(Append, 2), append(last, make([]byte, 50*rng.Intn(2))...))
		before, _, _ := d.counted(t, Options{Keep: 1 << 20})
		for _, id := range before.Groups() { // the later view inherits these copies
			lane := Keep(before, []Range{{id, 0, math.MaxUint64}})
			if err := Sweep(before.fs, before, 1, []Lane{lane}); err != nil {
				t.Fatal(err)
			}
		}
		was := dump(t, before)
		oldEntries, _ := sweepAll(t, before, false)
		if st, _ := d.fs.Stat("/re/" + FileName(Append, 2)); st.Size() > int64(len(last)) {
			d.write(FileName(Append, 2), last)
		}
		d.write(FileName(Append, 3), file(Append, 3))

		got, gotReport, reads := d.counted(t, Options{Before: before})
		if n := reads.Of(FileName(Append, 1)); n > int64(len(magic)) { // see refuseEncrypted
			t.Fatalf("round %d: %d bytes of an old file were read", round, n)
		}
		want, wantReport, _ := d.counted(t, Options{})
		if dump(t, got) != m.String() || !reflect.DeepEqual(gotReport, wantReport) ||
			!reflect.DeepEqual(got.appendFirst, want.appendFirst) {
			t.Fatalf("round %d:\ngot\n%s%+v\nwant\n%s%+v", round, dump(t, got), gotReport, m,
				wantReport)
		}
		newEntries, _ := sweepAll(t, want, false)
		for id, entries := range newEntries {
			if got.HasSameLog(before, id) && !slices.Equal(entries, oldEntries[id]) ||
				want.HasSameLog(before, id) {
				t.Fatalf("round %d: the log of region %d is taken for unchanged", round, id)
			}
		}
		if now := dump(t, before); now != was {
			t.Fatalf("round %d: the earlier view was\n%sand is\n%s", round, was, now)
		}
	}
}

// If an old file has changed, the earlier view does not count.
func TestOpenNoticesChanges(t *testing.T) {
	one, other := nb().log(2, 5, 6, 6), nb().log(2, 5, 6, 7)
	padded := append(batches(2, 1, one), make([]byte, 200)...)
	next := nb().log(4, 1, 2, 6)
	for what, change := range map[string]func(testDir){
		"written, with the same size": func(d testDir) {
			d.write(FileName(Append, 1), append(batches(2, 1, other), make([]byte, 200)...))
		},
		"not truncated":     func(d testDir) { d.log(2, next) },
		"truncated too far": func(d testDir) { d.log(1).log(2, next) },
		"broken at its end": func(d testDir) {
			b := batches(2, 1, one)
			b[len(b)-1] ^= 1
			d.write(FileName(Append, 1), b).log(2, next)
		},
		"deleted": func(d testDir) {
			_ = d.log(2, next).fs.Remove("/re/" + FileName(Append, 1))
		},
		"with a new rewrite": func(d testDir) { d.rewrite(1, next) },
	} {
		d := newDir().write(FileName(Append, 1), padded)
		before, _, _ := d.counted(t, Options{})
		change(d)
		result := func(o Options) string {
			e, rep, err := Open(memfs.New(d.fs), "/re", o)
			if err != nil {
				return err.Error()
			}
			return fmt.Sprint(dump(t, e), rep)
		}
		if got, want := result(Options{Before: before}), result(Options{}); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", what, got, want)
		}
	}
}

// One reading of each file gives the state, the history, and what is left after damage.
func TestFilesAreReadOnce(t *testing.T) {
	d, size := newDir(), 0
	for seq := uint64(1); seq <= 3; seq++ {
		var list []*batchBuilder
		for from := (seq-1)*60000 + 1; from < seq*60000; from += 20000 {
			// The first batch is longer than the window.
			list = append(list, nb().log(2, from, from+17999, 6),
				nb().log(2, from+18000, from+19999, 6).compact(2, from+19000))
		}
		b := batches(2, seq, list...)
		if seq == 2 {
			b[len(b)-1] ^= 1
		}
		d.write(FileName(Append, seq), b)
		size += len(b)
	}
	for _, c := range []struct {
		room  int64
		times float64
	}{{1 << 30, 1}, {1000, 2}} {
		e, rep, reads := d.counted(t, Options{Salvage: true, History: c.room})
		past, err := History(e)
		if err != nil {
			t.Fatal(err)
		}
		var runs []string
		for _, r := range past.Runs[2] {
			runs = append(runs, fmt.Sprint(r.First, "..", r.Last))
		}
		got := strings.Join(runs, " ")
		if got != "1..118000 120001..180000" || rep.Mode != Salvage {
			t.Errorf("runs %s in mode %s", got, rep.Mode)
		}
		if got := float64(reads.Of(".raftlog")) / float64(size); got > c.times+.2 {
			t.Errorf("with %d bytes for the history, the files were read %.2f times", c.room, got)
		}
	}
}
