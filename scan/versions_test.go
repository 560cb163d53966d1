package scan_test

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// With a span for every second row, many spans share a block.
func TestVersionsOfManySpansAreReadOnce(t *testing.T) {
	fs := progress.NewPulse(time.Now, func() error { return nil }).
		Watch(memfs.New(fixtures.Mem(t, "v857-levels")))
	s, err := scan.Open(fs, "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	compared := 0
	for _, f := range s.DB.CF(scan.CFWrite).Files() {
		var spans []keyrange.Span
		var last []byte
		var want []int // versions, by span
		rows := 0
		if err := s.EachVersionIn(f, []keyrange.Span{{}}, func(_ int, v *scan.Version) {
			if !bytes.Equal(v.Key, last) {
				if last, rows = bytes.Clone(v.Key), rows+1; rows%2 == 0 {
					end := slices.Concat(last[1:], bytes.Repeat([]byte{0xFF}, 9))
					spans = append(spans, keyrange.Span{Start: last[1:], End: end})
					want = append(want, 0)
				}
			}
			if rows%2 == 0 {
				want[len(want)-1]++
			}
		}); err != nil {
			t.Fatal(err)
		}
		got, before := make([]int, len(spans)), progress.WorkOn(fs).Done
		err := s.EachVersionIn(f, spans, func(i int, _ *scan.Version) { got[i]++ })
		read := progress.WorkOn(fs).Done - before
		if err != nil || !slices.Equal(got, want) || read > int64(f.Size) {
			t.Errorf("SST %d of %d bytes: read %d, %v\n%v, want\n%v", f.Number, f.Size, read, err,
				got, want)
		}
		compared += len(spans)
	}
	if compared < 100 {
		t.Errorf("only %d spans", compared)
	}
}
