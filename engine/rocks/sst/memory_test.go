package sst

import (
	"fmt"
	"strings"
	"testing"
)

func TestLargestBlock(t *testing.T) {
	const large = 2 << 20
	for name, c := range map[string]struct {
		compression  byte
		small, large int // records
		want         int64
	}{
		"small records":        {CompressionNone, 5000, 0, DefaultBlockSize},
		"one among small ones": {CompressionNone, 5000, 1, large},
		"large and compressed": {CompressionZSTD, 0, 3, large},
	} {
		var records []record
		for i := range c.small + c.large {
			size := 300
			if i >= c.small {
				size = large
			}
			records = append(records, put(fmt.Sprintf("%08d", i), 1, strings.Repeat("v", size)))
		}
		table, _ := write(t, WriterOptions{Compression: c.compression}, records, nil)
		r, err := openBytes(t, table, ReaderOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.LargestBlock(); got < c.want*7/8 || got > c.want*9/8 {
			t.Errorf("%s: %d bytes, want about %d", name, got, c.want)
		}
	}
}
