package consistent

import (
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

var end = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func ago(d time.Duration) mvcc.TS { return mvcc.FromTime(end.Add(-d), false) }

func TestWhichMarksCount(t *testing.T) {
	const s, h, year = time.Second, time.Hour, 365 * 24 * time.Hour
	busy := func(d time.Duration) Range { return Range{Store: 1, Mark: ago(d), Busy: true} }
	quiet := func(d time.Duration) Range {
		return Range{Store: 1, Mark: ago(d), Busy: true, Quiet: true}
	}
	lags := func(r Range, d time.Duration) Range { r.Lags = ago(d); return r }
	for _, c := range []struct {
		what string
		e    Evidence
		want mvcc.TS
		idle int
	}{
		{"all is idle", Evidence{Ranges: []Range{quiet(s), quiet(year), {}}}, 0, 3},
		{"regions that were busy long ago, also with an uncompacted log",
			Evidence{Ranges: []Range{busy(s), quiet(time.Minute), quiet(year), busy(year)}},
			ago(s + margin), 3},
		{"a region that is rarely written", Evidence{Ranges: []Range{busy(s), {Mark: ago(20 * s)}}},
			ago(s + margin), 1},
		{"a lag of an hour: one tear shows it for the whole store",
			Evidence{Ranges: []Range{busy(0), lags(busy(h), 5*s), busy(h + s), busy(year)}},
			ago(h + s + margin), 1},
		{"a lag of an hour: another survivor shows it",
			Evidence{Ranges: []Range{busy(0), busy(h)}, Lagging: map[uint64]mvcc.TS{1: ago(h)}},
			ago(h + margin), 0},
		{"only a rarely written region lacks a key",
			Evidence{Ranges: []Range{busy(0), lags(Range{Mark: ago(20 * s)}, 5*s)}},
			ago(20*s + margin), 0},
		{"the lag of the busy regions explains that",
			Evidence{Ranges: []Range{busy(8 * s), lags(Range{Mark: ago(20 * s)}, 5*s)}},
			ago(8*s + margin), 1},
		{"the first write for a year is missing",
			Evidence{Ranges: []Range{busy(0), lags(quiet(year), 5*s)}}, ago(5*s+margin) - 1, 1},
		{"the only store of an idle region has stopped",
			Evidence{Ranges: []Range{busy(0), {Quiet: true, Stopped: ago(30 * s)}}},
			ago(30*s + margin), 1},
		{"PD proves more", Evidence{Ranges: []Range{busy(9 * s), {}}, Floor: ago(4 * s)},
			ago(4 * s), 0},
		{"a young lock, and an old one", Evidence{Ranges: []Range{busy(s)},
			Undecided: []Undecided{{Earliest: ago(2 * s)}, {Earliest: ago(time.Minute)}}},
			ago(2*s) - 1, 0},
		{"a young lock whose primary lacks nothing", Evidence{Ranges: []Range{busy(s)},
			Undecided: []Undecided{{Earliest: ago(2 * s), Closed: mvcc.MaxTS}}},
			ago(s + margin), 0},
	} {
		c.e.Newest = ago(0)
		got := Find(&c.e)
		at := got.TS
		if at == 0 {
			at = mvcc.MaxTS
		}
		behind, idle := got.Unproven(at)
		if got.TS != c.want || len(behind) != 0 || len(idle) != c.idle || got.Proven > at {
			t.Errorf("%s: T %s, want %s; %d ranges behind, %d idle; proven until %s", c.what,
				got.TS.RFC3339(), c.want.RFC3339(), len(behind), len(idle), got.Proven.RFC3339())
		}
	}
}

// A log that has ended with writes long ago moves no T, but it is a doubt.
func TestSilent(t *testing.T) {
	found := Find(&Evidence{Newest: ago(0), Ranges: []Range{{Mark: ago(0), Busy: true},
		{Mark: ago(time.Hour), Busy: true}, {Mark: ago(2 * time.Hour), Busy: true, Quiet: true}}})
	spans, since := found.Silent(found.TS)
	if found.TS != ago(margin) || len(spans) != 1 || since != ago(time.Hour+margin) {
		t.Errorf("T %s; %d ranges are silent since %s", found.TS, len(spans), since.RFC3339())
	}
	if spans, _ = found.Silent(since); len(spans) != 0 {
		t.Errorf("%d ranges are silent at the T that the plan names", len(spans))
	}
}

func TestBusy(t *testing.T) {
	for gap, want := range map[time.Duration]bool{time.Second: true, 2 * time.Second: false} {
		var r Recent
		for i := range 500 { // each timestamp twice, in no order
			r.Add(ago(time.Duration(i*37%250) * gap))
		}
		if r.Mark() != ago(0) || r.Busy() != want {
			t.Errorf("a timestamp each %s: mark %s, busy %t", gap, r.Mark().RFC3339(), r.Busy())
		}
	}
}

// Of a long log, the report has a bounded sample from its whole length.
func TestLoggedIsBounded(t *testing.T) {
	const n = 10 * maxKeys
	region := &raftstate.Region{ID: 4, StartKey: mvcc.EncodeBytes(nil, []byte("m"))}
	var g Logged
	for start := mvcc.TS(1); start <= n; start++ {
		g.Prewrite(region, mvcc.Lock{Type: mvcc.LockPut, Primary: []byte("a"), StartTS: start,
			Secondaries: [][]byte{[]byte("x")}})
		g.Commit(region.ID, nil, start, start+1, false)
	}
	all := g.Txns()
	if len(all) > maxKeys || len(all) < maxKeys/4 || all[0].StartTS > n/100 ||
		len(all[0].Keys) != 1 || string(all[0].Keys[0]) != "a" {
		t.Errorf("%d transactions; the first one: %+v", len(all), all[0])
	}
}
