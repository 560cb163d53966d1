package txn

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Two stores have counted overlapping transactions, with timestamps as PD gives them out.
func TestSampleCountsEachTransactionOnce(t *testing.T) {
	for _, n := range []int{0, 1, maxSample, 40 * maxSample} {
		var a, b Sample
		for i := range n {
			start := mvcc.TS(471378644235714561 + i/7<<18 + i%7)
			a.Add(start)
			if i%50 == 0 {
				b.Add(start)
			}
		}
		b.Join(&a)
		off := float64(b.Count()) - float64(n)
		if exact := n <= maxSample; exact != (b.Level == 0) || exact && off != 0 ||
			off*off > float64(n)*float64(n)/900 || len(b.Starts) > maxSample {
			t.Errorf("%d transactions: counted %d, level %d", n, b.Count(), b.Level)
		}
	}
}
