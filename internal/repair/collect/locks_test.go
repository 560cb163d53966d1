package collect

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// The lines of one transaction do not grow with its locks. They still count each lock, and have the
// highest min_commit_ts, which decides whether the transaction can have committed before T.
func TestLocksOfLargeTransaction(t *testing.T) {
	const start, toTS, locks = 1000, 1 << 60, 10 * maxOwnLines
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-default")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	key := func(i int) []byte { return fmt.Appendf(nil, "u%05d", i) }
	primary := key(locks / 2)
	o := s.DB.NewOverlay()
	for i := range locks {
		l := mvcc.Lock{Type: mvcc.LockDelete, Primary: primary, StartTS: start,
			MinCommitTS: mvcc.TS(start + 1 + i)}
		err := o.Add(scan.CFLock, ikey.KindPut, mvcc.LockKey(key(i)), records.Lock(l))
		if err != nil {
			t.Fatal(err)
		}
	}
	o.Close()
	var storeReport bytes.Buffer
	err = Collect(t.Context(), s, &storeReport, Options{Now: time.Unix(0, 0), ToTS: toTS})
	if err != nil {
		t.Fatal(err)
	}
	lines, counted, highest, hasPrimary := 0, 0, mvcc.TS(0), false
	for line := range bytes.Lines(storeReport.Bytes()) {
		var l report.LockReport
		if json.Unmarshal(line, &l) != nil || l.Kind != report.LineLock || l.StartTS != start {
			continue
		}
		lines, counted, highest = lines+1, counted+1+l.More, max(highest, l.MinCommitTS)
		hasPrimary = hasPrimary || bytes.Equal(l.Key, primary)
	}
	if lines > maxOwnLines+2 || counted != locks || highest != start+locks || !hasPrimary {
		t.Errorf("%d lines for %d locks, min_commit_ts %d, the primary has a line: %v", lines,
			counted, highest, hasPrimary)
	}
}
