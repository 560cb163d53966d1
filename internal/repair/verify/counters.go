package verify

import (
	"cmp"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// checkCounters reads each kept counter as TiDB would, if the store has a replica of it.
func checkCounters(s *scan.Store, counters []plan.KeptCounter) (out []Violation, err error) {
	if len(counters) == 0 {
		return nil, nil
	}
	finder, newest := s.RegionFinder(), s.NewRowProbe(mvcc.MaxTS)
	defer func() { err = cmp.Or(err, newest.Close()) }()
	for _, c := range counters {
		r, isHere := finder.Find(mvcc.LockKey(c.Key))
		if own, _ := r.State.Region.PeerOn(s.Ident.StoreID); !isHere || own.IsWitness {
			continue
		}
		_, record, err := newest.Find(mvcc.LockKey(c.Key))
		if errs.IgnoreUnreadable(err) != nil {
			return nil, err
		}
		if w, _ := mvcc.ParseWrite(record); string(w.ShortValue) != fmt.Sprint(c.Value) {
			out = append(out, Violation{Truth: "no-counter-goes-back", Region: r.ID,
				Key: c.Key.String(), What: fmt.Sprintf("the id counter of %s is %q, planned is %d",
					c.Table, w.ShortValue, c.Value)})
		}
	}
	return out, nil
}
