package compare

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// regionOf puts one key of the replicas A, B, … to the vote. A row that begins with "!" is in a
// damaged place. One that begins with "<" is on a replica that lags; these come last.
func regionOf(o Options, rows ...string) *Region {
	j, items := jobOf(o, rows)
	j.compareKey(mvcc.LockKey([]byte("k")), items)
	j.end()
	return j.out
}

// jobOf returns the job of regionOf, and the records of its replicas.
func jobOf(o Options, rows []string) (*job, []*keyRecords) {
	t := &regionDiff{c: &comparison{options: o, cluster: new(cluster.Cluster)}, group: new(group),
		out: new(Region), odd: map[*replica]*Odd{}}
	var items []*keyRecords
	for i, row := range rows {
		p := &replica{Replica: new(cluster.Replica),
			store: &cluster.Member{Info: &cluster.Info{StoreID: uint64('A' + i)}}}
		row, lags := strings.CutPrefix(row, "<")
		row, damaged := strings.CutPrefix(row, "!")
		if damaged {
			p.Gaps = "damaged"
		}
		if lags {
			t.lagging = append(t.lagging, p)
		} else {
			t.atIndex = append(t.atIndex, p)
		}
		items = append(items, itemOf(row))
	}
	j := &job{regionDiff: t, Area: Area{Raw: scan.RawNone, Buckets: 1, Wanted: []byte{1}}}
	return j, items
}

// voteOn describes the result of regionOf.
func voteOn(o Options, rows ...string) string {
	result := regionOf(o, rows...)
	var words []string
	for _, odd := range result.Odd {
		word := fmt.Sprintf("%c", odd.StoreID)
		for _, is := range []struct {
			so   bool
			name string
		}{{odd.Damaged, "explained"}, {odd.Lacks != nil, "lacks"}, {odd.Wrong, "wrong"},
			{odd.Alone > 0, "alone"}} {
			if is.so {
				word += " " + is.name
			}
		}
		words = append(words, word)
	}
	if result.NoMajority {
		words = append(words, "no majority")
	}
	return strings.Join(words, ", ")
}

func TestVote(t *testing.T) {
	now, atT := Options{SafePoint: 50}, Options{SafePoint: 50, At: 20}
	for _, c := range []struct {
		o    Options
		rows []string
		want string
	}{
		{now, []string{"10=a", "10=a", ""}, "C lacks"},
		{now, []string{"10=a", "", ""}, "A wrong alone"},
		{now, []string{"10=a", "10=a", "10=b"}, "C wrong"},
		{now, []string{"10=a", "10=b"}, "no majority"},
		{now, []string{"30=b 10=a", "30=b", "30=b"}, ""},

		// What a damaged replica has is a vote. What it lacks is none.
		{now, []string{"!10=a", "!10=a", ""}, "C lacks"},
		{now, []string{"!10=a", "!10=a", "10=b"}, "C wrong"},
		{now, []string{"!10=a", "10=a", ""}, "C lacks"},
		{now, []string{"!", "!", "10=a"}, "A explained, B explained"},
		{now, []string{"!10=a", "", ""}, "A explained wrong alone"},
		{now, []string{"!10=a", ""}, "no majority"},

		// Another replica can be wrong in each version.
		{now, []string{"90=b 60=a", "60=a", "90=b 60=x"}, "B lacks, C wrong"},
		{now, []string{"90=b 10=a", "10=a", "10=x"}, "A wrong alone, C wrong"},

		// Without any vote, a damaged replica must not stay beside the others.
		{now, []string{"!", "!10=?"}, "A explained, B explained"},

		// GC can have taken a version of T only if a later one hides it at the safe point.
		{atT, []string{"30=b 10=a", "30=b", "30=b"}, "B explained lacks, C explained lacks"},
		{atT, []string{"90=b 10=a", "90=b", "90=b"}, "A wrong alone"},
		{atT, []string{"30=b 10=a", "30=x 10=a"}, ""},
	} {
		if got := voteOn(c.o, c.rows...); got != c.want {
			t.Errorf("%q at %d: %q, want %q", c.rows, c.o.At, got, c.want)
		}
	}
}

// A repair keeps the intact replicas that no vote has blamed. If these still differ, its second
// examination fails.
func TestWinnersAgree(t *testing.T) {
	forms := []string{"", "a", "b", "-", "-'", "X", "Y", "?", "X'"}
	var rows []string
	for _, newer := range forms {
		for _, older := range forms {
			row := ""
			if newer != "" {
				row = "60=" + newer
			}
			if older != "" {
				row += " 10=" + older
			}
			rows = append(rows, row)
		}
	}
	// The marks of the three replicas: see regionOf.
	marks := [][3]string{{}, {"!"}, {"", "", "<"}, {"!", "", "<"}, {"", "", "<!"}, {"", "<", "<"}}
	n, failures := len(rows), 0
	for _, safePoint := range []mvcc.TS{0, 50, 70, mvcc.MaxTS} {
		for _, mark := range marks {
			for i := range fixtures.Every(499, 0, n*n*n-1) {
				three := []string{mark[0] + rows[i%n], mark[1] + rows[i/n%n], mark[2] + rows[i/n/n]}
				if left := differingWinners(Options{SafePoint: safePoint}, three); left != nil {
					t.Errorf("%q, safe point %d: the vote leaves %q", three, safePoint, left)
					if failures++; failures == 30 {
						return
					}
				}
			}
		}
	}
}

// differingWinners returns the intact rows that no vote has blamed, if these differ; else nil.
func differingWinners(o Options, rows []string) (winners []string) {
	first := regionOf(o, rows...)
	for i, row := range rows {
		blamed := slices.ContainsFunc(first.Odd,
			func(odd Odd) bool { return odd.StoreID == uint64('A'+i) })
		if !blamed && !strings.Contains(row, "!") {
			winners = append(winners, row)
		}
	}
	if first.NoMajority || len(winners) < 2 || strings.HasPrefix(winners[0], "<") ||
		regionOf(o, winners...).Verdict != Differs {
		return nil
	}
	return winners
}

// droppedAt is a schema in which all keys were dropped at one time.
type droppedAt mvcc.TS

func (droppedAt) Dropped([]byte) bool { return true }

func (droppedAt) Describe([]byte, [][]byte) (table, row string, columns []string) { return }

func (d droppedAt) Recoverable(_ []byte, safePoint mvcc.TS) bool { return mvcc.TS(d) > safePoint }

// GC explains what a replica lacks of a dropped table. Two different forms of one record count,
// unless GC has certainly reached the drop.
func TestVoteInDroppedTable(t *testing.T) {
	// Forms in one group do not contradict each other. A lock without its value has no vote.
	groups := [][]string{{"10=a"}, {"10=b"}, {"10=-"}, {"10=X", "10=?"}, {"10=Y", "10=?"},
		{"10=X'"}, {"lock=a", "lock=?"}, {"lock=b", "lock=?"}, {"lock=X", "lock=?"},
		{"lock=Y", "lock=?"}}
	contradict := func(a, b string) bool {
		return a != "" && b != "" && a[0] == b[0] && !slices.ContainsFunc(groups,
			func(g []string) bool { return slices.Contains(g, a) && slices.Contains(g, b) })
	}
	forms := append(slices.Concat(groups...), "")
	for _, c := range []struct {
		o      Options
		counts bool
	}{
		{Options{SafePoint: mvcc.MaxTS}, true},
		{Options{SafePoint: 20, Stale: true}, true},
		{Options{SafePoint: 50, Stale: true}, false},
		{Options{SafePoint: 50}, false},
	} {
		c.o.SchemaBefore = droppedAt(30)
		for _, a := range forms {
			for _, b := range forms {
				want := ""
				if c.counts && contradict(a, b) {
					want = "C wrong"
				}
				if got := strings.TrimSuffix(voteOn(c.o, a, a, b), " alone"); got != want {
					t.Errorf("%q twice and %q, safe point %d: %q, want %q", a, b, c.o.SafePoint,
						got, want)
				}
			}
		}
	}
}
