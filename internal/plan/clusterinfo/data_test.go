package clusterinfo

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func keys(from, to string) keyrange.Span {
	return keyrange.Span{Start: mvcc.EncodeBytes(nil, []byte(from)),
		End: mvcc.EncodeBytes(nil, []byte(to))}
}

func TestNamesOfData(t *testing.T) {
	f := &Info{input: report.Input{Tables: map[int64]report.TableName{4: {DB: "mysql",
		Name: "user"},
		6: {DB: "sys", Name: "x"}, 100: {DB: "shop", Name: "orders"}}}}
	f.findTables()
	for want, spans := range map[string][]keyrange.Span{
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
	replica := func(s keyrange.Span, gaps string) *report.PeerReport {
		return &report.PeerReport{StoreID: 1, PeerRecords: &report.PeerRecords{Gaps: gaps,
			Region: &raftstate.Region{ID: 2, StartKey: s.Start, EndKey: s.End,
				Peers: []raftstate.Peer{{ID: 3, StoreID: 1}}}}}
	}
	inKeyspace := keys("x\x00\x00\x01t\x80\x00\x00\x00\x00\x00\x00\x46", "y")
	for what, c := range map[string]struct {
		peers []*report.PeerReport
		want  bool
	}{
		"an empty schema": {[]*report.PeerReport{replica(keys("a", "r"), ""),
			replica(keyrange.TableSpan(70), "")}, true},
		"no table":              {[]*report.PeerReport{replica(keys("r", "x"), "")}, true},
		"a damaged schema":      {[]*report.PeerReport{replica(keys("a", "r"), "damage")}, false},
		"a lost schema":         {[]*report.PeerReport{replica(keyrange.TableSpan(70), "")}, false},
		"all keys of TiDB lost": {[]*report.PeerReport{replica(keys("x", "y"), "")}, false},
		"tables in a keyspace": {[]*report.PeerReport{replica(keys("a", "r"), ""),
			replica(inKeyspace, "")}, false},
	} {
		f := &Info{input: report.Input{Peers: c.peers,
			Stores: []*report.StoreReport{{StoreID: 1, APIVersion: "V2"}}},
			stores: map[uint64]*report.StoreReport{1: {}}}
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
