package scan

import (
	"bytes"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A lookup of each record reads each block about twice, and not once for each record.
func TestLookupsKeepTheirBlocks(t *testing.T) {
	fs := fixtures.CountReads(fixtures.Disk(fixtures.Mem(t, "single-levels")))
	s, err := Open(fs, "/data", Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	before := fs.Of(".sst")
	var keys, values [][]byte
	c := s.NewCursor(t.Context(), allKeys)
	defer c.Close()
	for c.Next() {
		for v := range c.Versions {
			keys, values = append(keys, c.AppendKey(nil, v)), append(values, bytes.Clone(v.Value))
		}
	}
	scanned := fs.Of(".sst") - before
	for i, key := range keys {
		value, _, found, err := s.DB.CF(CFWrite).Get(key)
		if err != nil || !found || !bytes.Equal(value, values[i]) {
			t.Fatalf("key %x: %x, %v", key, value, err)
		}
	}
	if read := fs.Of(".sst") - before - scanned; scanned == 0 || read > 3*scanned {
		t.Errorf("%d lookups read %d bytes, and a scan %d", len(keys), read, scanned)
	}
}
