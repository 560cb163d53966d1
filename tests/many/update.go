package many

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Update changes one row in each of the n regions of Grow, each by its own transaction after t.
func Update(fs fsys.FS, dir string, t mvcc.TS, n int) error {
	var records []report.Record
	for i := range n {
		start := t + mvcc.TS(2*i+1)
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: start, HasShortValue: true,
			ShortValue: []byte("updated")}
		records = append(records, report.Record{CF: scan.CFWrite,
			Key: mvcc.DataKey(row(i*rowsOfOne), start+1), Value: w.Append(nil)})
	}
	return Put(fs, dir, records...)
}
