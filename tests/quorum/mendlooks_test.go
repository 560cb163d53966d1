package quorum

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// mend keeps a damaged replica if an intact one on another store has the same records. If it does
// not look, it deletes the replica, and names the stores that it relies on. Together with recover,
// no row is lost.
func TestMendLooksAtOtherStores(t *testing.T) {
	fixtures.Long(t)
	const table = "/db/000024.sst"
	want, _ := servedAfter(t, "v857-power3", "", nil)
	for _, c := range []struct {
		what                    string
		also                    string // damaged in the same way
		args                    mends.Options
		deletes, keeps, relying bool
	}{
		{"whole stores", "", mends.Options{Stores: []string{"/store0", "/store2"}},
			false, false, false},
		{"one other store", "", mends.Options{Stores: []string{"/store0"}}, false, false, false},
		{"another damaged store", "/store0", mends.Options{Others: plan.OthersIntact,
			Stores: []string{"/store0", "/store2"}}, false, false, false},
		{"no look", "", mends.Options{Others: plan.OthersIntact}, true, false, true},
	} {
		t.Run(c.what, func(t *testing.T) {
			damage := cuts(flip("/store1"+table, .4))
			if c.also != "" {
				damage = append(damage, flip(c.also+table, .4))
			}
			s := damaged(t, "v857-power3", damage)
			mem := s.copyOf(t)
			res, err := mends.Run(t.Context(), fixtures.Disk(mem), "/store1", c.args)
			must(t, err)
			deletes := false
			for _, l := range res.Lines {
				deletes = deletes || l.Replaced
			}
			if deletes != c.deletes || res.Kept != c.keeps || len(res.Unseen) > 0 != c.relying {
				t.Errorf("deletes %v, keeps %v, not seen %v", deletes, res.Kept, res.Unseen)
			}
			o := s.options(0)
			o.Forced = nil
			all, _, err := accept(t, mem, s, o)
			must(t, err)
			r := s.look(t, mem, all.Plan)
			defer r.close(t)
			r.comesUp(t)
			got := r.served(t)
			for x := range want {
				if !got[x] {
					t.Errorf("the row %X is lost", x.key)
				}
			}
		})
	}
}
