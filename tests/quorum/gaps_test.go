package quorum

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// flip inverts 64 bytes of a file at a part of its length.
func flip(path string, at float64) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) {
		change(t, mem, path, func(b []byte) []byte {
			for i := range 64 {
				b[int(at*float64(len(b)))+i] ^= 0xff
			}
			return b
		})
	}
}

func gone(path string) func(testing.TB, *vfs.MemFS) {
	return func(t testing.TB, mem *vfs.MemFS) { must(t, mem.Remove(path)) }
}

// Some stores are damaged, and mend keeps their regions with gaps. Another store is whole, so its
// copies decide: no row is lost.
func TestGapsDoNotDecide(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range []struct {
		what, name, damaged string
		accept              string
		damage              []func(testing.TB, *vfs.MemFS)
	}{
		{"tables are lost", "v857-power3", "0 1", "",
			cuts(gone("/store0/db/000024.sst"), gone("/store1/db/000024.sst"))},
		{"one write-ahead log is damaged", "v857-power3", "1", "",
			cuts(flip("/store1/db/000004.log", .9))},
		{"two write-ahead logs are damaged", "multi3-merging-late", "0 1", "",
			cuts(flip("/store0/db/000004.log", .8), flip("/store1/db/000004.log", .8))},
	} {
		t.Run(strings.ReplaceAll(c.what, " ", "-"), func(t *testing.T) {
			want, _ := servedAfter(t, c.name, "", nil)
			got, accepted := servedAfter(t, c.name, c.damaged, c.damage)
			if accepted != c.accept {
				t.Errorf("the problems %q had to be accepted, want %q", accepted, c.accept)
			}
			lost := 0
			for r := range want {
				if !got[r] {
					lost++
				}
			}
			if lost > 0 || len(want) == 0 {
				t.Errorf("%d of %d rows are lost", lost, len(want))
			}
		})
	}
}

// servedAfter damages a cluster, mends the given stores, repairs all of them together, and returns
// the rows that are served, and the problems that had to be accepted.
func servedAfter(t *testing.T, name, damaged string,
	damage []func(testing.TB, *vfs.MemFS)) (map[row]bool, string) {
	t.Helper()
	a := &archive{name: name, mem: fixtures.Mem(t, name)}
	for _, d := range damage {
		d(t, a.mem)
	}
	for _, n := range strings.Fields(damaged) {
		_, err := mends.Run(t.Context(), fixtures.Disk(a.mem), "/store"+n,
			mends.Options{Others: plan.OthersLost})
		must(t, err)
	}
	dirs := fixtures.Stores(t, name)
	a.read(t, dirs)
	s := a.survivors(dirs...)
	mem := s.copyOf(t)
	o := s.options(0)
	o.Forced = nil
	res, accepted, err := accept(t, mem, s, o)
	must(t, err)
	r := s.look(t, mem, res.Plan)
	defer r.close(t)
	r.comesUp(t)
	return r.served(t), strings.Join(accepted, " ")
}

// mend was told on each store that the others are whole, and has deleted all replicas. recover
// names the way back, and not a way to go on without the data.
func TestAllReplicasDeletedByMend(t *testing.T) {
	a := &archive{name: "v857-power3", mem: fixtures.Mem(t, "v857-power3")}
	dirs := fixtures.Stores(t, a.name)
	for _, dir := range dirs {
		flip(dir+"/db/000004.log", .9)(t, a.mem)
		_, err := mends.Run(t.Context(), fixtures.Disk(a.mem), dir,
			mends.Options{Others: plan.OthersIntact})
		must(t, err)
	}
	a.read(t, dirs)
	s := a.survivors(dirs...)
	o := s.options(0)
	o.Forced = nil
	_, err := dryRun(t, a.mem, s, o)
	if next := errs.Next(err); !strings.Contains(next,
		"undo /store0 and tikv-repair undo /store1") {
		t.Errorf("%v; next: %s", err, next)
	}
}
