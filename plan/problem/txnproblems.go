package problem

import "github.com/tikv-repair/tikv-repair/mvcc"

// TornTransactions: transactions that committed at or before T lack some of their keys.
type TornTransactions struct {
	T     mvcc.TS `json:"to_ts"`
	Count int     `json:"transactions"` // at least
	Since mvcc.TS `json:"torn_since_ts"`
	Data  string  `json:"data,omitempty"` // the tables of the missing keys
}

func (*TornTransactions) Name() string       { return "torn-transactions" }
func (*TornTransactions) Severity() Severity { return Error }
func (*TornTransactions) Where() string      { return "" }

// GCTrace is what the files of a store show of garbage collection since some time.
type GCTrace string

// GC deletes versions in compactions, or with tombstones. A snapshot brings in the result of both.
const (
	GCNone       GCTrace = "none"
	GCCompaction GCTrace = "compaction"
	GCTombstones GCTrace = "tombstones"
	GCSnapshot   GCTrace = "snapshot"
	GCRepaired   GCTrace = "repaired" // an earlier repair has rewritten the files
)

// SafePointAboveT: GC may have deleted versions that were visible at T.
type SafePointAboveT struct {
	T         mvcc.TS `json:"to_ts"`
	SafePoint mvcc.TS `json:"safe_point"`
	// Trace is set if the stores were asked, because they may have been cut off from GC. Stores are
	// those with this trace.
	Trace  GCTrace  `json:"gc_trace,omitempty"`
	Stores []uint64 `json:"stores,omitempty"`
}

func (*SafePointAboveT) Name() string  { return "safe-point-above-t" }
func (*SafePointAboveT) Where() string { return "" }

// Severity depends on Trace.
func (p *SafePointAboveT) Severity() Severity {
	switch p.Trace {
	case "":
		return Fatal
	case GCNone:
		return Info
	}
	return Error
}
