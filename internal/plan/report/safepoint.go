package report

import "github.com/tikv-repair/tikv-repair/mvcc"

// AskSafePoint asks a store for the GC safe point in its kept rows of mysql.tidb.
const AskSafePoint Kind[SafePointQuery, SavedSafePoint] = "safe-point"

// SafePointQuery names these rows, and the T of the rewind.
type SafePointQuery struct {
	At mvcc.TS `json:"at_ts"`
	KeptRows
	// Current: these are all rows of the table, and their replicas are proven to lack no write.
	Current bool `json:"current,omitempty"`
}

// SavedSafePoint answers AskSafePoint.
type SavedSafePoint struct {
	TS mvcc.TS `json:"safe_point,omitempty"` // 0: TiDB has saved none
	// Sure is false if GC may have gone further.
	Sure bool `json:"sure,omitempty"`
}

// IsBehind tells whether a store has a commit after the last timestamp of PD. Then that directory
// of PD is old, and GC may have gone beyond its safe point.
func (p *PDReport) IsBehind(s *StoreReport) bool {
	return p.TSO != 0 && s.NewestCommit >= p.TSO && s.NewestCommit != mvcc.MaxTS
}
