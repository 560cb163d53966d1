package quorum

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// recordsOf returns all records of a replica.
func recordsOf(t testing.TB, s *scan.Store, r scan.Region) map[string]string {
	out := map[string]string{}
	lower, upper := r.Bounds()
	for _, cf := range rows.Families {
		v, err := s.DB.CF(cf).NewStream(lower, upper, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			out[cf+string(v.User())] = string(v.Value())
		}
		must(t, v.Err())
		must(t, v.Close())
	}
	return out
}

// A damaged block costs few replicas, and each replica that stays has the records that it had
// before the damage. The cluster has 20 regions, of which 8 are in the middle of splits and merges.
func TestIntactReplicasStay(t *testing.T) {
	t.Parallel()
	const name = "v857-power3"
	sound := damaged(t, name, nil)
	positions := fixtures.Sample(1, 3)
	cases := []struct {
		file, stores string
		most         int // replicas deleted
	}{
		{"000028.log", "1", 10}, {"000027.sst", "1", 10}, {"000025.log", "1", 10},
		{"000024.sst", "1", 10}, {"000028.log", "0 1 2", 20},
		{"000033.sst", "1", 15}, // no replica stays without its region record
	}
	for _, c := range cases[:fixtures.Sample(2, len(cases))] {
		for i := range positions {
			at := .2 + .6*float64(i)/float64(positions)
			t.Run(fmt.Sprintf("%s on %s at %.2f", c.file, c.stores, at), func(t *testing.T) {
				var damage []func(testing.TB, *vfs.MemFS)
				for _, n := range strings.Fields(c.stores) {
					damage = append(damage, flip("/store"+n+"/db/"+c.file, at))
				}
				s := damaged(t, name, damage)
				mem := s.copyOf(t)
				o := s.options(0)
				o.Forced = nil
				res, accepted, err := accept(t, mem, s, o)
				must(t, err)
				if len(damage) == 1 && len(accepted) > 0 {
					t.Errorf("%v had to be accepted", accepted)
				}
				r := s.look(t, mem, res.Plan)
				defer r.close(t)
				r.comesUp(t)
				deleted, compared, mayLack := 0, 0, map[uint64]bool{}
				for _, rp := range res.Plan.Regions {
					mayLack[rp.ID] = len(damage) > 1 && rp.Loss.Certainty != plan.LossNone
				}
				for _, dir := range s.survive {
					before := open(t, sound.mem, dir)
					after := r.stores[before.Ident.StoreID]
					for _, was := range before.LiveRegions() {
						switch now, _ := after.Region(was.ID); {
						case !now.Live():
							deleted++
						case mayLack[was.ID]:
						case now.Apply.AppliedIndex == was.Apply.AppliedIndex:
							compared++
							if !maps.Equal(recordsOf(t, before, was), recordsOf(t, after, now)) {
								t.Errorf("%s: region %d has other records", dir, was.ID)
							}
						}
					}
					must(t, before.Close())
				}
				if deleted > c.most || compared < 30 {
					t.Errorf("%d replicas are deleted, want at most %d; %d are compared", deleted,
						c.most, compared)
				}
			})
		}
	}
}
