package audit

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// One transaction writes 1,000 rows to each of two tables, and commits after 90 s. Store 4 stops
// when it has 400 of its locks.
func TestLargeTransaction(t *testing.T) {
	dir, a, b, _ := survivors(t)
	start, done, primary := after(end, time.Minute), after(end, 150*time.Second), row(a, 0)
	receive(t, dir+"/s1", true, map[int64][]command{a: {
		prewrite(start, primary, rows(a, 0, 1000)...), commit(start, done, rows(a, 0, 1000)...)}})
	var some []command
	for i := 0; i < 400; i += 100 {
		some = append(some, prewrite(start, primary, rows(b, i, i+100)...))
	}
	receive(t, dir+"/s4", true, map[int64][]command{b: some})
	tool(t, dir, 0, lost...)
	dump := tool(t, dir, 0, "dump", "--at", later, "s1", "s4")
	if x, y := count(dump, a), count(dump, b); x != 0 || y != 0 {
		t.Errorf("%d rows of the transaction in one table, and %d in the other", x, y)
	}
}

// Once a minute, for 45 minutes, a transaction writes one row to each of two tables. Another one
// writes a third table. Store 4 stops after 20 minutes: the region of the third table shows it.
func TestOnceAMinute(t *testing.T) {
	for _, lastInLog := range []bool{false, true} {
		t.Run(map[bool]string{false: "logs-compacted", true: "last-in-log"}[lastInLog],
			func(t *testing.T) {
				dir, a, b, shared := survivors(t)
				s1, s4 := map[int64][]command{}, map[int64][]command{}
				for i := range 45 {
					ts := after(end, time.Duration(i+1)*time.Minute)
					primary := row(b, i)
					add := func(to map[int64][]command, table int64, start mvcc.TS,
						primary []byte) {
						to[table] = append(to[table], prewrite(start, primary, row(table, i)),
							commit(start, start+1, row(table, i)))
						// A leader does not compact the entries that a follower lacks.
						if (i < 44 || !lastInLog) && (table != shared || i < 20) {
							to[table] = append(to[table], nil)
						}
					}
					add(s1, a, ts, primary)
					add(s1, shared, ts+2, row(shared, i))
					if i < 20 {
						add(s4, b, ts, primary)
						add(s4, shared, ts+2, row(shared, i))
					}
				}
				receive(t, dir+"/s1", true, s1)
				receive(t, dir+"/s4", true, s4)
				tool(t, dir, 0, lost...)
				dump := tool(t, dir, 0, "dump", "--at", later, "s1", "s4")
				if x, y := count(dump, a), count(dump, b); x != y || x < 19 {
					t.Errorf("%d rows in one table, and %d in the other; store 4 had 20", x, y)
				}
			})
	}
}

// Every ten seconds, a transaction writes one row to each of two tables. Store 4 stops after five
// of eight, when its logs are compacted. No other store shows that it lags.
func TestStoreStopsBetweenRareWrites(t *testing.T) {
	dir, a, b, _ := survivors(t)
	receiveWrites := func(store string, table int64, n int) {
		var log []command
		for i := range n {
			ts := after(end, time.Hour+time.Duration(i)*10*time.Second)
			log = append(log, prewrite(ts, row(a, i), row(table, i)),
				commit(ts, ts+1, row(table, i)), nil)
		}
		receive(t, dir+store, true, map[int64][]command{table: log})
	}
	receiveWrites("/s1", a, 8)
	receiveWrites("/s4", b, 5)
	tool(t, dir, 0, lost...)
	dump := tool(t, dir, 0, "dump", "--at", later, "s1", "s4")
	if x, y := count(dump, a), count(dump, b); x != y || x < 4 {
		t.Errorf("%d rows in one table, and %d in the other; store 4 had 5", x, y)
	}
}

// One table is written until the end, and another one on the same store until 20 s before it.
func TestDoubtNamesBothTimesAndTheCheck(t *testing.T) {
	dir, a, b, shared := survivors(t)
	s1, s4 := map[int64][]command{}, map[int64][]command{}
	for i := range 30 {
		ts := after(end, 5*time.Minute+time.Duration(i)*2*time.Second)
		add := func(to map[int64][]command, table int64) {
			to[table] = append(to[table], commit(ts, ts+1, row(table, i)))
		}
		add(s1, a)
		add(s1, shared)
		add(s4, shared)
		if i%10 == 9 && i < 20 {
			add(s4, b)
		}
	}
	receive(t, dir+"/s1", true, s1)
	receive(t, dir+"/s4", true, s4)
	out := tool(t, dir, 0, append(lost, "--verbose")...)
	_, last, _ := strings.Cut(out, "\nPlan: ")
	safe := after(end, 5*time.Minute+37500*time.Millisecond) + 1
	if verified(out) || strings.Count(last, "ADMIN CHECK") != 1 ||
		!strings.Contains(last, "ADMIN CHECK TABLE `shop`.`key_mixed`;") ||
		!strings.Contains(last, "That deletes about 11 commits") ||
		!strings.Contains(last, "--to-ts "+safe.String()+"\n") {
		t.Error("the last lines lack the doubt, its check or the safe time")
	}
}

// An ingest ends the log of store0. The file of one that store2 lacks waits in its import/.
func TestImportsAreWrites(t *testing.T) {
	for _, c := range [][3]string{{"store0", "1,4", "table 91"}, {"store2", "1,5", "table 90"}} {
		out := tool(t, fixtures.Dir(t, "multi3-ingest", fixtures.WithPD()), 0, "recover", "--yes",
			"--verbose", "--failed-stores", c[1], "--pd", "pd", c[0])
		_, possible, _ := strings.Cut(out, "  possible  ")
		if possible, _, _ = strings.Cut(possible, "unlikely"); verified(out) ||
			!strings.Contains(possible, c[2]) {
			t.Errorf("%s: %s is not named as possibly lost", c[0], c[2])
		}
	}
}

// Store 1 is busy until the end. Store 4 has ended five minutes earlier, amid its writes. Only a
// transaction that names one of its keys can justify so long a rewind.
func TestLongRewindNeedsAProof(t *testing.T) {
	for _, isProven := range []bool{false, true} {
		dir, a, b, _ := survivors(t)
		writeSteadily := func(table, ofPrimary int64, from time.Duration) map[int64][]command {
			var log []command
			for i := range 40 {
				ts := after(end, from+time.Duration(i)*time.Second/4)
				log = append(log, prewrite(ts, row(ofPrimary, i), row(table, i)),
					commit(ts, ts+1, row(table, i)))
			}
			return map[int64][]command{table: log}
		}
		ofPrimary, wantReason := a, "cures no known partial transaction"
		if isProven {
			ofPrimary, wantReason = b, "cures 40 partial transactions"
		}
		receive(t, dir+"/s1", true, writeSteadily(a, ofPrimary, time.Hour))
		receive(t, dir+"/s4", true, writeSteadily(b, b, 55*time.Minute))
		out := want(t, dir, 0, "check --safe-point "+end.String()+" s1 s4", "the last 5m")
		_, recommended, _ := strings.Cut(out, "Data loss of the recommended repair")
		recommended, _, _ = strings.Cut(recommended, "\n  or ")
		contains(t, recommended, wantReason)
		if strings.Contains(recommended, "last consistent time") != isProven {
			t.Errorf("proven %t: the promise is wrong", isProven)
		}
		command := regexp.MustCompile(`recover .*`).FindString(recommended)
		if strings.Contains(want(t, dir, 0, command+" --yes"), "not the recommended") {
			t.Errorf("proven %t: the preview contradicts check", isProven)
		}
	}
}
