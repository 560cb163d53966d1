package collect

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The last entry of region 10 ingests table 91. The store has not applied it.
func TestEdgesAfterUnappliedEntries(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "multi3-ingest")), "/store0", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	upTo := func(last uint64) replicastate.Edges {
		return answerOf(t, s, report.AskEdges,
			report.EdgesQuery{Seek: replicastate.Seek{At: mvcc.MaxTS},
				Spans: []keyrange.Span{keyrange.TableSpan(91)},
				Logs: []report.KeptLog{{RegionID: 10, ApplyLog: replicastate.ApplyLog{From: 22,
					To: last}}},
			}).Edges[0]
	}
	if e := upTo(23); e.Unsure || string(e.First.Key) >= string(e.Last.Key) {
		t.Errorf("with the ingest: %+v", e)
	}
	if e := upTo(22); e.Unsure || e.Found() {
		t.Errorf("the view has kept the ingest: %+v", e)
	}
	if e := upTo(999); !e.Unsure {
		t.Errorf("with an entry that the log lacks: %+v", e)
	}
}
