package rewrite

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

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
		if len(l.memory) > 0 {
			l.flush(slices.Clone(l.memory), 6, 0)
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

// A settled table never holds a version or a gc_fence newer than T. That takes two mistakes at the
// same time: a clock that is wrong by more than a day, and a transaction that is rolled back after
// more than a day. Each of them alone, however large, does no harm.
func TestSettledTablesHoldNothingNewer(t *testing.T) {
	const day = 24 * hour
	for _, c := range []struct {
		name            string
		wrong, rollback uint64
	}{
		{"clocks are wrong by weeks", 20 * day, day - 2},
		{"transactions live for weeks", day/2 - hour, 20 * day},
		{"clocks are wrong by minutes", hour / 10, day - 2},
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

// Only what is known counts: each fact alone keeps a table from being settled.
func TestSettledNeedsEveryFact(t *testing.T) {
	const t0 = 1_700_000_000
	at := mvcc.TS(t0*1000) << 18
	old := scan.TimeBound{Trust: true, Created: t0 - SettledBefore,
		Max: mvcc.TS((t0-SettledBefore)*1000) << 18}
	change := func(f func(*scan.TimeBound)) scan.TimeBound {
		b := old
		f(&b)
		return b
	}
	for _, c := range []struct {
		name   string
		tables []scan.TimeBound // the last one is judged
		want   bool
	}{
		{"old", []scan.TimeBound{old}, true},
		{"ingested", []scan.TimeBound{change(func(b *scan.TimeBound) { b.Created = 0 })}, false},
		{"no trust", []scan.TimeBound{change(func(b *scan.TimeBound) { b.Trust = false })}, false},
		{"a second later", []scan.TimeBound{change(func(b *scan.TimeBound) { b.Created++ })},
			false},
		{"versions newer than T", []scan.TimeBound{change(func(b *scan.TimeBound) {
			b.Max = at + 1
		})}, false},
		{"TiKV's clock is behind", []scan.TimeBound{{Trust: true, Created: t0 - 60, Max: at}, old},
			false},
		{"written after a newer table", []scan.TimeBound{{Trust: true, Created: t0}, old}, false},
		{"written before a newer table", []scan.TimeBound{old, {Trust: true, Created: t0}, old},
			false},
	} {
		var tables []sstFacts
		for i, b := range c.tables {
			tables = append(tables, sstFacts{uint64(i), 6, b})
		}
		if got := settledSSTs(tables, at)[uint64(len(tables)-1)]; got != c.want {
			t.Errorf("%s: settled %v, want %v", c.name, got, c.want)
		}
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
