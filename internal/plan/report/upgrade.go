package report

import (
	"encoding/json"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file reads the reports and answers of older releases.
//
// Format 2 has no "activity" and "txn" lines. It has "lock" lines only if it was made for a T.
// Format 1 also lacks the names of tables. Its extra fields about each raft log are not needed.
//
// Within a format, releases have only added fields. No migration can supply a fact that a store has
// not reported, so the zero value of a new field must mean "unknown", or the cautious choice.

// checkFormat returns an error if a report has a newer format than this version reads.
func checkFormat(of string, format int, tool string) error {
	if format >= 1 && format <= ReportFormat {
		return nil
	}
	return fmt.Errorf("the report of %s has format %d, and this version reads formats up to %d; "+
		"tikv-repair %s made it", of, format, ReportFormat, tool)
}

// upgrade gives the first line of a report today's form.
func (s *StoreReport) upgrade() error {
	for i, p := range s.Problems {
		// Records of an unknown type used to be a fatal kind of wal-damage.
		var old struct {
			problem.UnsupportedFormat
			IsUnknown bool `json:"unknown_records"`
		}
		if p.Name == new(problem.WALDamage).Name() && json.Unmarshal(p.Details, &old) == nil &&
			old.IsUnknown {
			s.Problems[i] = problem.Describe([]problem.Problem{&old.UnsupportedFormat})[0]
		}
	}
	return checkFormat(fmt.Sprintf("store %d", s.StoreID), s.Format, s.Tool)
}

// HasActivity tells whether the report has "activity" and "txn" lines. The planner needs them to
// find lagging replicas and partial transactions.
func (s *StoreReport) HasActivity() bool { return s.Format >= 3 }

// retiredOutage has the field of Outage that nothing sets or reads. Stored plans have it, and their
// decoder refuses unknown fields.
type retiredOutage struct {
	LastServed mvcc.TS `json:"last_served_ts,omitempty"`
}
