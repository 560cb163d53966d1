package rewrite

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const hour = 60 * 60

// life is what happens to one store in some days. All times are in seconds.
type life struct {
	rng *rand.Rand
	now uint64 // the true time
	// pd and tikv are how far the clocks are from the true time.
	pd, tikv int64
	newest   uint64 // timestamp of PD: it never goes back
	tables   []liveTable
	number   uint64
	memory   []liveRecord
	// wrong is how far TiKV's clock can be off; rollback is how long a transaction can take to be
	// rolled back.
	wrong, rollback uint64
}

// liveRecord is a write record. Its gc_fence is 0 or names a later commit.
type liveRecord struct{ commit, fence uint64 }

type liveTable struct {
	sstFacts
	records []liveRecord
}

func (l *life) flush(records []liveRecord, level int, created uint64) {
	l.number++
	f := sstFacts{number: l.number, level: level, TimeBound: scan.TimeBound{Trust: true,
		Created: created, Min: mvcc.MaxTS}}
	for _, r := range records {
		ts := mvcc.TS(r.commit*1000) << 18
		f.Min, f.Max = min(f.Min, ts), max(f.Max, ts)
	}
	l.tables = append(l.tables, liveTable{f, records})
}

func (l *life) clock() uint64 { return uint64(int64(l.now) + l.tikv) }

// step lets some minutes or hours pass, and then one thing happen.
func (l *life) step() {
	rng := l.rng
	l.now += rng.Uint64N(3 * hour)
	l.newest = max(l.newest, uint64(int64(l.now)+l.pd))
	switch rng.IntN(12) {
	case 0: // TiKV's clock jumps, in either direction
		l.tikv = rng.Int64N(int64(2*l.wrong)) - int64(l.wrong)
	case 1: // an operator sets PD's clock ahead, or it is right again
		l.pd = rng.Int64N(2) * rng.Int64N(hour)
	case 2, 3: // a memtable is flushed
		if len(l.memory) > 0 {
			l.flush(l.memory, 0, l.clock())
			l.memory = nil
		}
	case 4: // tables are compacted, restored ones included
		rng.Shuffle(len(l.tables), func(i, j int) {
			l.tables[i], l.tables[j] = l.tables[j], l.tables[i]
		})
		var all []liveRecord
		n := min(len(l.tables), 1+rng.IntN(4))
		for _, f := range l.tables[:n] {
			all = append(all, f.records...)
		}
		l.tables = l.tables[n:]
		if len(all) > 0 {
			l.flush(all, 6, l.clock())
		}
	case 5: // a snapshot or a backup brings records of another machine
		if len(l.memory) > 0 { // RocksDB 6.4 notes no time
			l.flush(slices.Clone(l.memory), 6, rng.Uint64N(2)*l.clock())
		}
	case 6: // tikv-ctl reset-to-version deletes commits, but no gc_fence
		to := l.newest - rng.Uint64N(12*hour)
		l.memory = slices.DeleteFunc(l.memory, func(r liveRecord) bool { return r.commit > to })
	case 7: // a late rollback writes a gc_fence
		commit := l.newest - rng.Uint64N(min(l.rollback, l.newest))
		l.memory = append(l.memory, liveRecord{commit, l.newest - rng.Uint64N(
			l.newest-commit+1)})
	default:
		l.memory = append(l.memory, liveRecord{commit: l.newest})
	}
}

// A settled table holds no version and no gc_fence newer than T, even if the version that the
// gc_fence names is gone. Without creation times, that does not depend on any clock.
func TestSettledTablesHoldNothingNewer(t *testing.T) {
	const day = 24 * hour
	for _, c := range []struct {
		name            string
		wrong, rollback uint64
		undated         bool
	}{
		{"clocks are wrong by weeks", 20 * day, day, true},
		{"clocks are wrong by a minute", clockMargin, day, false},
	} {
		rng := rand.New(rand.NewPCG(7, 0))
		found, of, fences := 0, 0, 0
		for range 300 {
			l := &life{rng: rng, now: 20000 * day, wrong: c.wrong, rollback: c.rollback}
			for range 20 + rng.IntN(200) {
				l.step()
			}
			var tables []sstFacts
			for _, f := range l.tables {
				if c.undated {
					f.Created = 0
				}
				tables = append(tables, f.sstFacts)
			}
			for range 5 {
				at := l.newest - rng.Uint64N(10*day)
				set := settledSSTs(tables, mvcc.TS(at*1000)<<18)
				found, of = found+len(set), of+len(tables)
				for _, f := range l.tables {
					for _, r := range f.records {
						if r.fence > at {
							fences++
						}
						if set[f.number] && max(r.commit, r.fence) > at {
							t.Fatalf("%s: T %d, table %+v is settled and has %+v", c.name, at,
								f.sstFacts, r)
						}
					}
				}
			}
		}
		t.Logf("%s: %d of %d tables are settled", c.name, found, of)
		if found == 0 || fences == 0 {
			t.Errorf("%s: %d settled tables, %d gc_fences newer than T", c.name, found, fences)
		}
	}
}

// Each case has one fact at its limit, or without another one that it needs.
func TestSettledNeedsEveryFact(t *testing.T) {
	const t0 = 1_700_000_000
	ts := func(seconds uint64) mvcc.TS { return mvcc.TS(seconds*1000) << 18 }
	table := func(created, newest uint64) scan.TimeBound {
		return scan.TimeBound{Trust: true, Created: created, Max: ts(newest)}
	}
	const dayBefore, justBefore = t0 - longestTransaction - 1, t0 - clockMargin - 1
	ofToday := table(justBefore, t0-hour)
	for _, c := range []struct {
		name   string
		tables []scan.TimeBound // the last one is judged
		want   bool
	}{
		{"old versions, compacted after T", []scan.TimeBound{table(t0+hour, dayBefore)}, true},
		{"old versions, ingested", []scan.TimeBound{table(0, dayBefore)}, true},
		{"a second later", []scan.TimeBound{table(0, dayBefore+1)}, false},
		{"no trust", []scan.TimeBound{{Created: 1, Max: 1}}, false},
		{"written before T", []scan.TimeBound{ofToday}, true},
		{"written a second later", []scan.TimeBound{table(justBefore+1, t0-hour)}, false},
		{"versions newer than T", []scan.TimeBound{table(1, t0+1)}, false},
		{"TiKV's clock is behind", []scan.TimeBound{table(t0-hour, t0-hour+1), ofToday}, false},
		{"written after a newer table", []scan.TimeBound{table(t0, 1), ofToday}, false},
	} {
		var tables []sstFacts
		for i, b := range c.tables {
			tables = append(tables, sstFacts{uint64(i), 6, b})
		}
		if got := settledSSTs(tables, ts(t0))[uint64(len(tables)-1)]; got != c.want {
			t.Errorf("%s: settled %v, want %v", c.name, got, c.want)
		}
	}
}

// fencedRows has each row that TiKV can leave with a gc_fence after T, also after another tool has
// deleted the next version. The records up to T come first, as if they were in old SSTs.
func fencedRows(rng *rand.Rand) *oddStore {
	o := &oddStore{rng: rng, lowest: 3}
	var later []oddOp
	add := func(to *[]oddOp, row int, ts mvcc.TS, w *mvcc.Write) {
		op := oddOp{Key: ikey.Key{User: mvcc.DataKey(fmt.Appendf(nil, "%04d", row), ts),
			Kind: ikey.KindDelete}}
		if w != nil {
			op.Kind, op.value = ikey.KindPut, w.Append(nil)
		}
		*to = append(*to, op)
	}
	put, remove := &mvcc.Write{Type: 'P', StartTS: oddT}, &mvcc.Write{Type: 'D', StartTS: oddT}
	row := 0
	for _, kind := range []byte("PDL") {
		for _, next := range [][]*mvcc.Write{{put}, {remove}, {put, nil}, {remove, nil}, {nil}} {
			for _, between := range []mvcc.TS{0, oddT - 1, oddT + 1} {
				for _, hasOlder := range []bool{false, true} {
					row++
					add(&o.ops, row, oddT-2, &mvcc.Write{Type: kind, StartTS: oddT - 3,
						OverlappedRollback: true, HasGCFence: true, GCFence: oddT + 2})
					if hasOlder {
						add(&o.ops, row, oddT-4, &mvcc.Write{Type: 'P', StartTS: oddT - 5})
					}
					if between != 0 {
						add(&later, row, between, &mvcc.Write{Type: 'R', StartTS: between})
					}
					for _, w := range next {
						add(&later, row, oddT+2, w)
					}
				}
			}
		}
	}
	for len(o.ops) < len(later) { // oddStore.write may then put the first half on the lowest level
		row++
		add(&o.ops, row, oddT-9, &mvcc.Write{Type: 'P', StartTS: oddT - 10})
	}
	o.ops = append(o.ops, later...)
	for i := range o.ops {
		o.ops[i].Seq = uint64(i + 1)
	}
	return o
}

// However wrong the clocks are, and however long a transaction has lived: while the next version or
// its tombstone is in some file, the rewind finds a gc_fence in a settled SST.
func TestFencesInSettledTablesAreFound(t *testing.T) {
	fs, rng := fixtures.Disk(fixtures.Mem(t, "single-clean-stop")), rand.New(rand.NewPCG(3, 0))
	inSettled := int64(0)
	for range 20 {
		logs := fencedRows(rng).write(t, fs, "/data")
		s := openStore(t, fs, "/data")
		over := s.DB.NewOverlay()
		for _, op := range logs {
			if err := over.Add(scan.CFWrite, op.Kind, op.User, op.value); err != nil {
				t.Fatal(err)
			}
		}
		over.Close()
		read := func(skips bool) *Effect {
			w, err := New(t.Context(), s, Options{T: oddT, ReadAll: true})
			if err != nil {
				t.Fatal(err)
			}
			w.settled = map[uint64]bool{}
			for _, f := range s.DB.CF(scan.CFWrite).Files() {
				if skips && !w.candidates[f.Number] {
					w.settled[f.Number] = true
				}
			}
			e, err := w.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return e
		}
		want, got := read(false), read(true)
		if d := gocmp.Diff(withoutCounts(told(t, want)), withoutCounts(told(t, got))); d != "" ||
			got.GCFencesCleared != 90 {
			t.Fatalf("%d gc_fences (-all tables +without the settled ones):\n%s",
				got.GCFencesCleared, d)
		}
		records, _ := got.writeRecords.Size()
		inSettled += int64(records)
		s.Close()
	}
	if inSettled == 0 {
		t.Error("no gc_fence was in a settled table")
	}
}

// unchanged returns the tables of which a rewind keeps every record: they can be settled.
func unchanged(t *testing.T, w *Rewriter) map[uint64]bool {
	t.Helper()
	out := map[uint64]bool{}
	cf := w.store.DB.CF(scan.CFWrite)
	for _, f := range cf.Files() {
		r, done, err := cf.Table(f.FileMeta)
		if err != nil {
			t.Fatal(err)
		}
		rule, it, same := w.rule(scan.CFWrite), r.NewIter(), true
		for ok := it.First(); ok && same; ok = it.Next() {
			fate, _, err := rule(it.Key(), it.Value())
			same = err == nil && fate == recordKept && isTxnKey(it.Key().User) &&
				it.Key().Kind != ikey.KindBlobIndex && bytes.HasPrefix(it.Key().User, []byte{'z'})
		}
		if same {
			out[f.Number] = true
		}
		if err := errors.Join(it.Err(), it.Close(), done()); err != nil {
			t.Fatal(err)
		}
	}
	return out
}

// withoutCounts is what an effect says if settled tables are left out: the difference of the two
// numbers of rows stays exact.
func withoutCounts(told map[string]any) map[string]any {
	out := maps.Clone(told)
	out["rows lost"] = out["rows now"].(int64) - out["rows at T"].(int64)
	delete(out, "rows now")
	delete(out, "rows at T")
	return out
}

// The tables that a real TiKV has written are settled two days later, and their properties tell how
// many rows there are.
func TestTablesOfTiKVSettle(t *testing.T) {
	const day = mvcc.TS(24*hour*1000) << 18
	for _, name := range []string{"single-levels", "single-lz4-ranges"} {
		s := openStore(t, fixtures.Disk(fixtures.Mem(t, name)), "/data")
		newest, err := s.NewestCommit()
		if err != nil {
			t.Fatal(err)
		}
		read := func(o Options) (*Rewriter, *Effect) {
			w, err := New(t.Context(), s, o)
			if err != nil {
				t.Fatal(err)
			}
			e, err := w.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return w, e
		}
		all, exact := read(Options{T: newest + 2*day, ReadAll: true})
		young, _ := read(Options{T: newest})
		if len(all.settled)+len(young.settled) > 0 || exact.Estimated {
			t.Errorf("%s: settled %v, %v", name, all.settled, young.settled)
		}
		old, about := read(Options{T: newest + 2*day})
		if len(old.settled) == 0 || !about.Estimated || about.RowsNow != about.RowsAtT ||
			about.RowsNow < exact.RowsNow*8/10 || about.RowsNow > exact.RowsNow*12/10 {
			t.Errorf("%s: %d settled tables; %d rows now, %d at T, in truth %d", name,
				len(old.settled), about.RowsNow, about.RowsAtT, exact.RowsNow)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
