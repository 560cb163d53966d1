package problem

import "github.com/tikv-repair/tikv-repair/mvcc"

// PartialTransactions: transactions that committed at or before T lack some of their keys.
type PartialTransactions struct {
	T     mvcc.TS `json:"to_ts"`
	Count int     `json:"transactions"` // at least
	// Since is the oldest commit_ts of the partial transactions that an earlier T would delete.
	Since mvcc.TS `json:"torn_since_ts"`
	Data  string  `json:"data,omitempty"` // the tables of the missing keys
}

func (*PartialTransactions) Name() string       { return "torn-transactions" }
func (*PartialTransactions) Severity() Severity { return Error }
func (*PartialTransactions) Where() string      { return "" }

// GCTrace is what the files of a store show of garbage collection since some time.
type GCTrace string

// GC deletes versions in compactions, with tombstones, or as entire SSTs. A snapshot brings in the
// result of all three.
const (
	GCNone       GCTrace = "none"
	GCCompaction GCTrace = "compaction"
	GCTombstones GCTrace = "tombstones"
	GCSnapshot   GCTrace = "snapshot"
	GCRepaired   GCTrace = "repaired"  // an earlier repair has rewritten the files
	GCDestroyed  GCTrace = "destroyed" // write records of a key range were deleted
	// GCRestarted: there is no trace, but the MANIFEST is newer, and cannot show deleted SSTs.
	GCRestarted GCTrace = "restarted"
	// GCUnsearched: there is no trace, but the answer is from a release of this tool that
	// ignores the MANIFEST.
	GCUnsearched GCTrace = "unsearched"
)

// Seen tells whether the files show something that GC may have done.
func (t GCTrace) Seen() bool { return t != GCNone && t != GCRestarted && t != GCUnsearched }

// SafePointAboveT: GC may have deleted versions that were visible at T.
//
// A safe point above T does not prove that GC has run. For example, the stores lost contact with
// their cluster at 10:00, and PD later raised the safe point to 11:00. If that is possible, the
// planner asks the stores to search their files for traces of GC.
type SafePointAboveT struct {
	T         mvcc.TS `json:"to_ts"`
	SafePoint mvcc.TS `json:"safe_point"`
	// Trace is the worst result of that search, and Stores are the stores with this result. Trace
	// is empty if the stores were not asked.
	Trace  GCTrace  `json:"gc_trace,omitempty"`
	Stores []uint64 `json:"stores,omitempty"`
	// Data names the first tables and indexes that lack rows of T, or may lack them.
	Data string `json:"data,omitempty"`
}

func (*SafePointAboveT) Name() string  { return "safe-point-above-t" }
func (*SafePointAboveT) Where() string { return "" }

// Severity is Fatal if the stores were not asked for traces of GC, and Info if their files rule GC
// out. It is Error if there is a trace or rows may be missing, and Warning if the search was
// inconclusive.
func (p *SafePointAboveT) Severity() Severity {
	switch {
	case p.Trace == "":
		return Fatal
	case p.Trace == GCNone:
		return Info
	case p.Trace.Seen() || p.Data != "":
		return Error
	}
	return Warning
}
