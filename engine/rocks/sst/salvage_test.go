package sst

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// salvaged reads what is left of a damaged table. whole tells that no gap was reported.
func salvaged(t *testing.T, b []byte) (points, dels []record, whole bool) {
	t.Helper()
	whole = true
	r, err := openBytes(t, b, ReaderOptions{Skip: func(Gap) { whole = false }})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if points, dels, err = content(r); err != nil {
		t.Fatal(err)
	}
	sameBatches(t, r)
	return points, dels, whole
}

// A table that has lost its end gives all records up to there. If only the index or the footer is
// missing, these are all.
func TestTableWithoutItsEnd(t *testing.T) {
	dels := []record{rangeDel("z000001", "z000009", 9)}
	for _, code := range []byte{CompressionNone, CompressionLZ4, CompressionZSTD} {
		o := WriterOptions{Compression: code, BlockSize: 256, Filter: true, CFID: 2}
		table, meta := write(t, o, manyRecords(200), dels)
		points, _, _ := salvaged(t, table)
		data, complete := int(meta.Props.DataSize), 0
		for n := len(table) - 1; n > 0; n -= 61 {
			if n < len(table)-1 && !fixtures.Takes(n/61, 7) {
				continue
			}
			got, gotDels, whole := salvaged(t, table[:n])
			if n >= data && len(got) != len(points) || whole && n < data {
				t.Fatalf("cut to %d bytes, of %d of data: %d of %d records", n, data, len(got),
					len(points))
			}
			if err := sameRecords(got, points[:len(got)]); err != nil {
				t.Fatal(err)
			}
			if len(gotDels) > 0 {
				complete++
			}
		}
		if complete == 0 {
			t.Error("no cut table had its range tombstone")
		}
	}
}

// Any damaged byte costs at most the records of one block, or those behind it if the index is
// damaged, too. No record is invented.
func TestSalvagedRecordsAreTrue(t *testing.T) {
	table, _ := write(t, WriterOptions{BlockSize: 256, CFID: 2}, manyRecords(60), nil)
	points, _, _ := salvaged(t, table)
	there := map[string]bool{}
	for _, p := range points {
		there[fmt.Sprint(p)] = true
	}
	for i := 0; i < len(table); i += 3 {
		if !fixtures.Takes(i/3, 10) {
			continue
		}
		b := bytes.Clone(table)
		b[i] ^= 0x04
		got, _, whole := salvaged(t, b)
		for _, p := range got {
			if !there[fmt.Sprint(p)] {
				t.Fatalf("byte %d: invented %v", i, p)
			}
		}
		if whole && len(got) != len(points) {
			t.Fatalf("byte %d: %d of %d records, and no gap", i, len(got), len(points))
		}
	}
}

// A file operation that fails during the salvage is an error. As a gap, it would make a repair
// delete records that a second attempt can read.
func TestSalvageTakesNoIOErrorForDamage(t *testing.T) {
	table, _ := write(t, WriterOptions{BlockSize: 256, CFID: 2}, manyRecords(60),
		[]record{rangeDel("z000001", "z000009", 9)})
	mem := vfs.NewMem()
	if err := fsys.WriteFileSync(memfs.New(mem), testFile, table[:len(table)-1], ""); err != nil {
		t.Fatal(err)
	}
	for failing := 1; ; failing++ {
		ops := 0
		fs := memfs.New(errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
			ops++
			if ops == failing {
				return syscall.ESTALE
			}
			return nil
		})))
		r, err := Open(fs, testFile, ReaderOptions{Skip: func(g Gap) {
			t.Errorf("operation %d fails: gap %v", failing, g)
		}})
		if ops < failing && err == nil {
			r.Close()
			return
		}
		if !errors.Is(err, syscall.ESTALE) {
			t.Fatalf("operation %d fails: error %v", failing, err)
		}
	}
}
