package recordtext

import (
	"bytes"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The text of scan is the same with Brief, and a write record takes only a few allocations.
func TestBriefRecords(t *testing.T) {
	const rows, mostAllocations = 2000, 7
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "single-default")), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	overlay, commit := s.DB.NewOverlay(), mvcc.TS(fixtures.Facts(t, "single-default").END)
	for i := range rows {
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1, HasShortValue: true,
			ShortValue: bytes.Repeat([]byte{byte(i)}, i%200)}
		key := mvcc.DataKey(describe.TableRowKey(9000, int64(i)), commit)
		if err := overlay.Add(scan.CFWrite, ikey.KindPut, key, w.Append(nil)); err != nil {
			t.Fatal(err)
		}
	}
	overlay.Close()
	print := func(text []byte, brief int) []byte {
		o := describe.RawScanOptions{CF: scan.CFWrite, Brief: brief,
			Lower: mvcc.LockKey(describe.TableRowKey(9000, 0)), Limit: rows}
		if err := describe.RawScan(t.Context(), s, o, func(r *describe.RawRecord) error {
			text = AppendRecord(text, r)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return text
	}
	want := print(nil, 0)
	got := make([]byte, 0, len(want))
	allocations := testing.AllocsPerRun(1, func() { got = print(got[:0], ValueShown/2+1) })
	if !bytes.Equal(got, want) || bytes.Count(got, []byte("\n")) != rows {
		t.Error("the text differs with Brief")
	}
	if allocations > rows*mostAllocations {
		t.Errorf("%.1f allocations for each record", allocations/rows)
	}
}
