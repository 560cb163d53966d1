package recoverypoint

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

var end = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func ago(d time.Duration) mvcc.TS { return mvcc.FromTime(end.Add(-d), false) }

// evidence gives ranges their keys, and their stores their ends.
func evidence(e Evidence) *Evidence {
	e.Newest, e.Stores = ago(0), map[uint64]Store{}
	for i := range e.Ranges {
		r := &e.Ranges[i]
		r.Start, r.End = fmt.Appendf(nil, "%05d", i), fmt.Appendf(nil, "%05d", i+1)
		s := e.Stores[r.Store]
		e.Stores[r.Store] = Store{max(s.Last, r.Mark), s.Streaming || r.CutOff}
	}
	return &e
}

func TestWhereReplicasEnd(t *testing.T) {
	const s, m, h, year = time.Second, time.Minute, time.Hour, 365 * 24 * time.Hour
	const slack, first = maxUnseenLag + prewriteDelay, "00000"
	rare := func(d time.Duration) Range { return Range{Replica: Replica{Mark: ago(d)}} }
	busy := func(d, pause time.Duration) Range {
		return Range{Replica: Replica{Mark: ago(d), Pause: pause, CutOff: true}}
	}
	hot := func(d time.Duration) Range { return busy(d, time.Millisecond) }
	slow := func(d time.Duration) Range { return Range{Replica: Replica{Mark: ago(d), Pause: m}} }
	lacks := func(r Range, d time.Duration) Range { r.Lacks = ago(d); return r }
	locked := func(r Range, d time.Duration) Range { r.Locked = ago(d); return r }
	started := func(r Range, d time.Duration) Range { r.LastStarted = ago(d); return r }
	quiet := func(r Range) Range { r.Quiet = true; return r }
	unconfirmed := func(r Range) Range { r.Unconfirmed = true; return r }
	sporadic := func(r Range) Range { r.Sporadic = true; return r }
	on2 := func(r Range) Range { r.Store = 2; return r }
	many := slices.Clip(slices.Repeat([]Range{hot(0)}, 8))
	of := func(ranges ...Range) Evidence { return Evidence{Ranges: ranges} }
	stop := func(n int, d time.Duration, goOn int) Evidence {
		return of(append(slices.Repeat([]Range{hot(d)}, n),
			slices.Repeat([]Range{hot(0)}, goOn)...)...)
	}
	for _, c := range []struct {
		what   string
		e      Evidence
		want   mvcc.TS
		silent int
	}{
		{"all is idle", of(rare(0), rare(year), Range{}), 0, 0},
		{"only hot regions", of(hot(0), hot(s/5)), ago(s/5 + prewriteDelay), 0},
		{"a region that is rarely written", of(hot(0), rare(20*s)), ago(slack), 0},
		{"a busy region is silent for one of its pauses", of(hot(0), busy(5*s, 5*s)),
			ago(5*s + prewriteDelay), 0},
		{"among many busy ones", of(append(many, busy(5*s, 5*s))...), ago(slack), 0},
		{"for many of its pauses", of(append(many, busy(20*s, s))...), ago(slack), 1},
		{"in the last seconds", of(append(many, busy(5*s, s/10))...), ago(5*s + prewriteDelay), 0},
		{"one silence does not lead to the next", of(hot(0), hot(5*s), hot(10*s), hot(15*s)),
			ago(5*s + slack), 2},
		{"nor does a write that was under way", of(lacks(hot(0), 0), hot(9*m)), ago(slack), 1},
		{"nor a store that has stopped", of(on2(hot(0)), lacks(hot(m), m-s), hot(9*m)),
			ago(m + slack), 1},
		{"nor a store that catches up", of(hot(0), lacks(hot(m), m-s), hot(9*m)),
			ago(m + slack), 1},
		{"except for the seconds before its lag", of(hot(0), lacks(hot(m), m-s), hot(m+5*s)),
			ago(m + 5*s + prewriteDelay), 0},
		{"or if several of its regions stop together",
			of(hot(0), lacks(hot(m), m-s), hot(9*m), hot(9*m), hot(9*m)),
			ago(9*m + prewriteDelay), 0},
		{"a lag of seconds, and a forgotten lock",
			Evidence{Ranges: []Range{hot(0), quiet(locked(rare(9*m), 9*m-s))},
				Behind: []Replica{{Mark: ago(8 * s), Lacks: ago(7 * s)}}}, ago(8*s + slack), 1},
		{"many busy regions stop together", stop(10, 40*s, 10), ago(40*s + prewriteDelay), 0},
		{"a few", stop(3, 40*s, 3), ago(slack), 3},
		{"a small share", stop(10, 40*s, 500), ago(slack), 10},
		{"many, an hour ago", stop(10, h, 10), ago(slack), 10},
		{"a forgotten lock", of(hot(0), locked(rare(12*m), 12*m-s)), ago(slack), 1},
		{"of a minute ago", of(hot(0), locked(rare(m), m-s)), ago(slack), 1},
		{"of a long transaction, and the log was compacted since",
			of(hot(0), quiet(locked(rare(5*m), m))), ago(slack), 1},
		{"of a short transaction in an idle region, and no compaction followed",
			of(hot(0), started(locked(rare(h), m), m+s)), ago(slack), 1},
		{"of a batch whose client was killed", of(hot(0), locked(hot(m), m-s)), ago(slack), 1},
		{"hours ago", of(hot(0), locked(hot(6*h), 6*h-s)), ago(slack), 1},
		{"since long ago", of(hot(0), hot(h)), ago(slack), 1},
		{"a lag of an hour: one tear shows it for the whole store",
			of(hot(0), lacks(hot(h), 5*s), hot(h+2*s), hot(year)), ago(h + 2*s + slack), 1},
		{"a lag of an hour: another survivor shows it, in a region that is not busy",
			Evidence{Ranges: []Range{on2(hot(0)), rare(h)},
				Behind: []Replica{{Mark: ago(h), Lacks: ago(0)}}}, ago(h + prewriteDelay), 0},
		{"nothing shows it", of(on2(hot(0)), rare(h)), ago(prewriteDelay), 1},
		{"a store has only idle regions", of(on2(hot(0)), quiet(rare(m)), rare(3*m)),
			ago(prewriteDelay), 1},
		{"and a forgotten lock", of(on2(hot(0)), locked(rare(h), h-s)), ago(prewriteDelay), 1},
		{"or one batch that has ended", of(on2(hot(0)), quiet(hot(m)), rare(3*m)),
			ago(prewriteDelay), 1},
		{"a store has stopped after a rare write", of(on2(hot(0)), rare(m), rare(3*m)),
			ago(m + slack), 0},
		{"or just after the CompactLog that follows it",
			of(on2(hot(0)), unconfirmed(quiet(rare(m))), rare(3*m)), ago(m + slack), 0},
		{"or in a pause between such writes",
			of(on2(hot(0)), sporadic(quiet(rare(m))), rare(3*m)), ago(m + slack), 0},
		{"such a pause, on a store that goes on", of(hot(0), sporadic(quiet(rare(m)))),
			ago(slack), 0},
		{"it ends in the last seconds", of(on2(hot(0)), rare(5*s), rare(m)), ago(5*s + slack), 0},
		{"a busy store has stopped", of(on2(hot(0)), hot(m), hot(m), hot(m), rare(3*m)),
			ago(m + slack), 0},
		{"a store has stopped among the locks of a transaction that has committed since",
			of(on2(hot(0)), started(locked(rare(10*s), 8*s), 11*s), rare(3*m)),
			ago(10*s + slack), 0},
		{"that explains what it lacks", of(on2(hot(0)), rare(m), lacks(rare(3*m), 50*s)),
			ago(m + slack), 0},
		{"a store lags in one region: the others end with it",
			of(hot(0), lacks(rare(20*s), 10*s), rare(m)), ago(20*s + slack), 0},
		{"the replica that was written last tells when",
			of(hot(0), lacks(rare(m), 10*s), lacks(rare(12*s), 9*s)), ago(12*s + slack), 0},
		{"but not one that has caught up since",
			of(hot(0), lacks(rare(m), 50*s), lacks(rare(12*s), 9*s)), ago(m + prewriteDelay), 0},
		{"a slow table lacks a write", of(hot(0), lacks(slow(25*m), 10*s)),
			ago(25*m + prewriteDelay), 0},
		{"the first write for a year is missing", of(hot(0), lacks(rare(year), 10*s)),
			ago(10*s + slack), 0},
		{"a lock of a committed transaction", of(hot(0), locked(rare(5*m), 8*s)),
			ago(8*s) - 1, 1},
		{"of one that has just committed", of(rare(0), locked(rare(m), s)), ago(s) - 1, 0},
		{"another store has heard of the region later",
			of(on2(hot(0)), Range{Replica: Replica{Mark: ago(m)}, Others: []uint64{2}}),
			ago(slack), 0},
		{"PD proves more", Evidence{Ranges: []Range{hot(0), hot(9 * s)}, Floor: ago(4 * s)},
			ago(4 * s), 0},
		{"a young lock", Evidence{Ranges: []Range{hot(0)},
			Undecided: []Undecided{{ago(2 * s), []byte(first)}}}, ago(2*s) - 1, 0},
		{"an old one", Evidence{Ranges: []Range{hot(0)},
			Undecided: []Undecided{{ago(m), []byte(first)}}}, ago(commitDelay), 0},
		{"a lock whose primary lacks nothing", Evidence{Ranges: []Range{hot(0)},
			Undecided: []Undecided{{ago(2 * s), []byte("z")}}}, ago(prewriteDelay), 0},
	} {
		got, silent := Find(evidence(c.e)), 0
		for _, end := range got.ends {
			silent += replicastate.Btoi(end.Silent)
			if end.Proven > end.Believed {
				t.Errorf("%s: %+v", c.what, end)
			}
		}
		if got.TS != c.want || silent != c.silent || got.TS != 0 && got.Proven > got.TS {
			t.Errorf("%s: T %s, want %s; %d ranges silent; proven until %s", c.what,
				got.TS.RFC3339(), c.want.RFC3339(), silent, got.Proven.RFC3339())
		}
	}
}

// Regions are written at random, region i with 1/i of the rate of the first one. All stores stop at
// once.
func TestDataLossDoesNotGrowWithTheRegions(t *testing.T) {
	rng := fixtures.Rand(t)
	for _, regions := range []int{20, 200, 2000} {
		var losses []time.Duration
		for range 21 {
			var e Evidence
			for i := range regions {
				var r Recent
				for at := time.Duration(0); !r.Regular(); {
					at += time.Duration(rng.ExpFloat64()*float64(i+1)*5000) * time.Microsecond
					r.Add(ago(at))
					r.Add(ago(at + 2*time.Millisecond))
				}
				e.Ranges = append(e.Ranges,
					Range{Replica: Replica{Mark: r.Mark(), Pause: r.Pause(), CutOff: r.Busy()}})
			}
			losses = append(losses, end.Sub(Find(evidence(e)).TS.Time()))
		}
		slices.Sort(losses)
		if losses[len(losses)*3/4] > maxUnseenLag+prewriteDelay+100*time.Millisecond {
			t.Errorf("%d regions: %v", regions, losses)
		}
	}
}

// No replica lags. Regions fall quiet, and clients leave locks, at any time.
func TestSuspicionsCostSeconds(t *testing.T) {
	rng := fixtures.Rand(t)
	for _, regions := range append(slices.Repeat([]int{2, 5, 50, 500}, 50), 50_000) {
		e := Evidence{Ranges: []Range{{Replica: Replica{Mark: ago(0), CutOff: true}}}}
		for i := range regions {
			age := time.Duration(rng.Float64() * float64(time.Second<<(i%16)))
			r := Replica{Mark: ago(age), CutOff: true, Pause: time.Millisecond}
			if rng.Float64() < 0.5 {
				r.Mark, r.Locked, r.Quiet = ago(age+time.Second), ago(age), i%3 == 0
				if r.CutOff = i%2 == 0; !r.CutOff { // the region was idle until that lock
					r.Mark, r.LastStarted = 0, r.Mark
				}
			}
			e.Ranges = append(e.Ranges, Range{Replica: r})
			e.Undecided = append(e.Undecided, Undecided{ago(age), fmt.Appendf(nil, "%05d", i)})
		}
		got := Find(evidence(e))
		if got.TS < ago(10*time.Second) {
			t.Fatalf("%d regions: T is %s before the end", regions, end.Sub(got.TS.Time()))
		}
		for i, r := range e.Ranges {
			if max(r.Mark, r.Locked) < got.TS && !got.ends[i].Silent {
				t.Fatalf("T is after the sign of %+v, which is not named", r.Replica)
			}
		}
	}
}

// An undecided lock moves T by seconds. The operator is told the sign that has moved it by minutes.
func TestLockDoesNotHideTheSign(t *testing.T) {
	const age = 9 * time.Minute
	busy := func(d time.Duration) Range {
		return Range{Replica: Replica{Mark: ago(d), Pause: time.Millisecond, CutOff: true}}
	}
	ranges := append([]Range{{}, busy(0)}, slices.Repeat([]Range{busy(age)}, manyRegions)...)
	got := Find(evidence(Evidence{Ranges: ranges,
		Undecided: []Undecided{{ago(time.Hour), []byte("00000")}}}))
	if got.TS != ago(age+commitDelay) || got.Cause.Sign != report.SignCommonStop {
		t.Errorf("T is %s before the end, because of %q", end.Sub(got.TS.Time()), got.Cause.Sign)
	}
}

// The T that a plan offers is just before the sign, also if the replica was idle until its lock.
func TestWhereASuspectedLagBegins(t *testing.T) {
	const lockAge, slack = time.Hour, maxUnseenLag + prewriteDelay
	for name, c := range map[string]struct {
		Replica
		want mvcc.TS
	}{
		"no mark": {Replica{Locked: ago(lockAge)}, ago(lockAge + slack)},
		"idle for days": {Replica{Mark: ago(99 * time.Hour), Locked: ago(lockAge)},
			ago(lockAge + slack)},
		"in use": {Replica{Mark: ago(lockAge + time.Minute), Locked: ago(lockAge)},
			ago(lockAge + time.Minute + prewriteDelay)},
		"busy, without a lock": {Replica{Mark: ago(time.Hour), CutOff: true},
			ago(time.Hour + prewriteDelay)},
	} {
		steady := Range{Replica: Replica{Mark: ago(0), CutOff: true}}
		got := Find(evidence(Evidence{Ranges: []Range{steady, {Replica: c.Replica}}})).ends[1]
		if !got.Silent || got.Suspected != c.want {
			t.Errorf("%s: %+v, want a suspicion since %s", name, got, c.want)
		}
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

func TestSporadic(t *testing.T) {
	// For each pause between two transactions, the fewest of them that count; 0: none do.
	for pause, fewest := range map[time.Duration]int{900 * time.Millisecond: 0, 2 * time.Second: 4,
		3 * time.Minute: 4, 4 * time.Minute: 0} {
		var r Recent
		r.Add(ago(24 * time.Hour))
		for n := 1; n <= busyStamps; n++ {
			r.Add(ago(time.Duration(n) * pause))
			r.Add(ago(time.Duration(n)*pause + time.Millisecond))
			if want := fewest != 0 && n >= fewest; r.Sporadic() != want {
				t.Errorf("%d transactions, one each %s: sporadic must be %t", n, pause, want)
			}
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
	if !g.IsSample() || new(Logged).IsSample() {
		t.Error("only the long log must be a sample")
	}
	if len(all) > maxKeys || len(all) < maxKeys/4 || all[0].StartTS > n/100 ||
		len(all[0].Keys) != 1 || string(all[0].Keys[0]) != "a" {
		t.Errorf("%d transactions; the first one: %+v", len(all), all[0])
	}
}
