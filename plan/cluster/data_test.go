package cluster

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func keys(from, to string) plan.Span {
	return plan.Span{Start: mvcc.EncodeBytes(nil, []byte(from)),
		End: mvcc.EncodeBytes(nil, []byte(to))}
}

func TestNamesOfData(t *testing.T) {
	f := &Info{input: plan.Input{Tables: map[int64]plan.TableName{4: {DB: "mysql", Name: "user"},
		6: {DB: "sys", Name: "x"}, 100: {DB: "shop", Name: "orders"}}}}
	f.findTables()
	for want, spans := range map[string][]plan.Span{
		"the schema, shop.orders, mysql.user, sys.x": {{}},
		`keys from "vol1" to "vol3"`:                 {keys("vol2", "vol3"), keys("vol1", "vol2")},
		`keys from "a" to "b" and 1 more range`:      {keys("y", "z"), keys("a", "b")},
		"":                                           nil,
	} {
		if got := f.Tables(spans).Names; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// Only an intact replica can show that there is no TiDB.
func TestNoTiDB(t *testing.T) {
	replica := func(s plan.Span, gaps string) *plan.PeerReport {
		return &plan.PeerReport{StoreID: 1, PeerRecords: &plan.PeerRecords{Gaps: gaps,
			Region: &raftstate.Region{ID: 2, StartKey: s.Start, EndKey: s.End,
				Peers: []raftstate.Peer{{ID: 3, StoreID: 1}}}}}
	}
	inKeyspace := keys("x\x00\x00\x01t\x80\x00\x00\x00\x00\x00\x00\x46", "y")
	for what, c := range map[string]struct {
		peers []*plan.PeerReport
		want  bool
	}{
		"an empty schema": {[]*plan.PeerReport{replica(keys("a", "r"), ""),
			replica(plan.TableSpan(70), "")}, true},
		"no table":              {[]*plan.PeerReport{replica(keys("r", "x"), "")}, true},
		"a damaged schema":      {[]*plan.PeerReport{replica(keys("a", "r"), "damage")}, false},
		"a lost schema":         {[]*plan.PeerReport{replica(plan.TableSpan(70), "")}, false},
		"all keys of TiDB lost": {[]*plan.PeerReport{replica(keys("x", "y"), "")}, false},
		"tables in a keyspace": {[]*plan.PeerReport{replica(keys("a", "r"), ""),
			replica(inKeyspace, "")}, false},
	} {
		f := &Info{input: plan.Input{Peers: c.peers,
			Stores: []*plan.StoreReport{{StoreID: 1, APIVersion: "V2"}}},
			stores: map[uint64]*plan.StoreReport{1: {}}}
		for i, p := range c.peers {
			p.RegionID = uint64(i + 1)
		}
		seen := f.addPeers()
		f.findTables()
		f.findLayout(seen)
		if f.Layout.NoTiDB != c.want {
			t.Errorf("%s: NoTiDB is %v", what, f.Layout.NoTiDB)
		}
	}
}
