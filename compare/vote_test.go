package compare

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// voteOn puts one key of the replicas A, B, … to the vote, and describes the result. A row that
// begins with "!" is in a damaged place.
func voteOn(o Options, rows ...string) string {
	t := &tally{c: &comparison{o: o}, group: new(group), out: new(Region),
		odd: map[*replica]*Odd{}}
	var items []*item
	for i, row := range rows {
		p := &replica{Replica: new(cluster.Replica),
			on: &cluster.Member{Info: &cluster.Info{StoreID: uint64('A' + i)}}}
		row, damaged := strings.CutPrefix(row, "!")
		if damaged {
			p.Gaps = "damaged"
		}
		t.level, items = append(t.level, p), append(items, itemOf(row))
	}
	j := &job{tally: t, Area: Area{Raw: scan.RawNone, Buckets: 1, Wanted: []byte{1}}}
	j.compareKey(mvcc.LockKey([]byte("k")), items)
	t.end()
	var words []string
	for _, odd := range t.out.Odd {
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
	if t.out.NoMajority {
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
