package quorum

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/repair/mend"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// mend deletes a harmed replica only if it sees a majority of whole ones on the other stores. If it
// does not look, it names the stores that it relies on. Together with recover, no row is lost.
func TestMendLooksAtOtherStores(t *testing.T) {
	fixtures.Long(t)
	const table = "/db/000024.sst"
	want, _ := servedAfter(t, "v857-power3", "", nil)
	for _, c := range []struct {
		what                    string
		also                    string // damaged in the same way
		args                    mend.Args
		deletes, keeps, relying bool
	}{
		{"whole stores", "", mend.Args{Stores: []string{"/store0", "/store2"}}, true, false, false},
		{"one other store", "", mend.Args{Stores: []string{"/store0"}}, false, true, false},
		{"another damaged store", "/store0", mend.Args{Others: mend.OthersWhole,
			Stores: []string{"/store0", "/store2"}}, false, true, false},
		{"no look", "", mend.Args{Others: mend.OthersWhole}, true, false, true},
	} {
		t.Run(c.what, func(t *testing.T) {
			damage := cuts(flip("/store1"+table, .4))
			if c.also != "" {
				damage = append(damage, flip(c.also+table, .4))
			}
			s := damaged(t, "v857-power3", damage)
			mem := s.copyOf(t)
			res, err := region.Edit(t.Context(), fixtures.Disk(mem), "/store1", scan.Options{},
				region.Options{Command: mend.Command, Now: now, Threads: 2, Args: c.args})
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
