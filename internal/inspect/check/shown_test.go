package check_test

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A hole in a log is named, and only as far as it was asked for.
func TestRaftLogMissing(t *testing.T) {
	for _, d := range damages {
		if d.name != "a log entry is missing" {
			continue
		}
		p := admit(t, d.fixture)
		d.hurt(p)
		var lost *lostEntry
		for _, f := range checkDir(t, p.base(), p.dir, false).Problems {
			lost = lostOf(f)
		}
		p.look(func(s *scan.Store) {
			missing := func(o describe.RaftLogOptions) int {
				res, err := describe.RaftLogOf(s, lost.region)
				p.must(err)
				p.must(describe.RaftLog(t.Context(), s, res, o,
					func(*describe.LogEntry) error { return nil }))
				if n := len(res.Missing); n > 1 ||
					n == 1 && res.Missing[0] != [2]uint64{lost.index, lost.index} {
					t.Errorf("%+v, missing %v", lost, res.Missing)
				}
				return len(res.Missing)
			}
			if missing(describe.RaftLogOptions{}) != 1 ||
				missing(describe.RaftLogOptions{From: lost.index + 1}) != 0 ||
				missing(describe.RaftLogOptions{From: lost.index, To: lost.index}) != 1 {
				t.Errorf("%+v is not named where it was asked for, or elsewhere", lost)
			}
		})
	}
}

// A region that keeps a store down is told, with the words that TiKV logs.
func TestRegionVerdictNo(t *testing.T) {
	for _, d := range damages {
		if d.want != "region-start" {
			continue
		}
		p := admit(t, d.fixture)
		d.hurt(p)
		p.look(func(s *scan.Store) {
			infos, err := describe.Regions(s, describe.RegionQuery{IDs: []uint64{8}})
			p.must(err)
			if v := infos[0].Verdict; v.Starts != describe.StartsNo ||
				!strings.Contains(v.Text, "no, because "+d.words) {
				t.Errorf("%s: %+v", d.name, v)
			}
		})
	}
}
