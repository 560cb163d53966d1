package check_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// survive takes the peers on other stores out of all regions, as recover does.
func survive(p *patient) {
	var ops []op
	p.look(func(s *scan.Store) {
		for _, r := range s.LiveRegions() {
			ops = append(ops, op{scan.CFRaft, raftstate.RegionStateKey(r.ID),
				state(p.t, &r, func(st *raft_serverpb.RegionLocalState) {
					st.Region.Peers = slices.DeleteFunc(st.Region.Peers, func(q *metapb.Peer) bool {
						return q.StoreId != s.Ident.StoreID
					})
				})})
		}
	})
	p.commit(ops...)
}

// recovered leaves the undo files of a recovery that these stores have survived.
func (p *patient) recovered(state string, stores ...uint64) {
	var list []string
	for _, id := range stores {
		list = append(list, fmt.Sprintf(`{"store_id":%d}`, id))
	}
	p.must(p.fs.MkdirAll(p.path("tikv-repair", "r"), 0o755))
	p.write(p.path("tikv-repair", "r", "journal.json"),
		fmt.Appendf(nil, `{"format":1,"plan_id":"r","verb":"recover","state":%q}`, state))
	p.write(p.path("tikv-repair", "r", "plan.json"), fmt.Appendf(nil,
		`{"cluster_plan":{"failed_stores":[99],"stores":[%s]}}`, strings.Join(list, ",")))
}

func gapsOf(problems []problem.Problem) string {
	var out []string
	for _, p := range problems {
		if strings.HasSuffix(p.Name(), "-gap") {
			out = append(out, p.Severity().String())
		}
	}
	return strings.Join(out, " ")
}

func destroyed(s *raft_serverpb.RegionLocalState) { s.State = raft_serverpb.PeerState_Tombstone }

// A gap is an error only if the store has evidence that no other store holds the keys.
func TestGapOfSurvivor(t *testing.T) {
	fixtures.Long(t)
	for _, c := range []struct {
		name string
		then func(p *patient, self uint64)
		want string
	}{
		{"no backup", func(*patient, uint64) {}, "warning"},
		{"two survivors", func(p *patient, self uint64) {
			p.recovered("done", self, 77)
		}, "warning"},
		{"the only survivor", func(p *patient, self uint64) { p.recovered("done", self) }, "error"},
		{"an undone recovery", func(p *patient, self uint64) {
			p.recovered("undone", self)
		}, "warning"},
		{"a lost region state", func(p *patient, _ uint64) { lose(8)(p) }, "error"},
		{"a destroyed last replica", func(p *patient, _ uint64) {
			changed(2, destroyed)(p)
		}, "error warning"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := admit(t, "multi3-lost2")
			p.dir = "/store0"
			changed(8, destroyed)(p)
			survive(p)
			c.then(p, checkDir(t, p.base(), p.dir, true).StoreID)
			if r := checkDir(t, p.base(), p.dir, true); gapsOf(r.Problems) != c.want {
				t.Errorf("want %s:\n%s", c.want, names(r))
			}
		})
	}
}

// Two stores together have the same doubt if a third one has survived with them.
func TestGapOfSomeSurvivors(t *testing.T) {
	for want, more := range map[string][]uint64{"error": nil, "warning": {77}} {
		cl := admitCluster(t, "multi3-lost2")
		cl.dirs = cl.dirs[:2]
		ids := more
		cl.everywhere(func(p *patient) {
			changed(8, destroyed)(p)
			ids = append(ids, checkDir(t, p.base(), p.dir, true).StoreID)
		})
		cl.everywhere(survive)
		var all []*check.CheckResult
		cl.everywhere(func(p *patient) {
			p.recovered("done", ids...)
			r, err := check.Check(t.Context(), p.base(), p.dir,
				check.CheckOptions{Quick: true, Joined: true})
			p.must(err)
			all = append(all, r)
		})
		if j := together(all...); gapsOf(j.Problems) != want {
			t.Errorf("want %s:\n%s", want, togetherText(j))
		}
	}
}
