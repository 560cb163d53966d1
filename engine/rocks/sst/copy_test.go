package sst

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// unevenRecords has keys that are prefixes of others, and lengths of one, two and three bytes.
func unevenRecords(rng *rand.Rand, n int) (out []record) {
	keys := map[string]bool{}
	for len(keys) < n {
		key := strings.Repeat("k", []int{0, 20, 140}[rng.IntN(3)])
		for range rng.IntN(6) {
			key += strings.Repeat("ab\x00"[rng.IntN(3):][:1], 1+rng.IntN(9))
		}
		if !keys[key] {
			keys[key] = true
			size := []int{0, 5, 127, 128, 300}[rng.IntN(5)]
			out = append(out, put(key, 9, strings.Repeat("v", size)))
		}
	}
	slices.SortFunc(out, func(a, b record) int { return bytes.Compare(a.User, b.User) })
	return out
}

// rewritten returns the table that add makes of the batches of another one.
func rewritten(t *testing.T, old []byte, ro ReaderOptions, o WriterOptions,
	add func(*Writer, *Batches) error) []byte {
	t.Helper()
	r, err := openBytes(t, old, ro)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fs := memfs.New(vfs.NewMem())
	f, err := fs.Create(testFile, fsys.DiskWriteCategory)
	if err != nil {
		t.Fatal(err)
	}
	w, in := NewWriter(f, o), r.NewBatches()
	defer in.Close()
	for in.Next() {
		if err := add(w, in); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Finish(); err != nil || in.Err() != nil || f.Close() != nil {
		t.Fatal(err, in.Err())
	}
	b, err := fsys.ReadFile(fs, testFile, fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestAddBatchWritesWhatAddWrites(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	ingested := unevenRecords(rng, 300)
	for i := range ingested {
		ingested[i].Seq = 0
	}
	for i, points := range [][]record{manyRecords(900), unevenRecords(rng, 900), ingested} {
		for _, dropped := range []float64{0, 0.3, 0.9} {
			old, _ := write(t, WriterOptions{BlockSize: 8 << 10, External: i == 2}, points, nil)
			var drop []bool
			for range points {
				drop = append(drop, rng.Float64() < dropped)
			}
			o, ro := WriterOptions{BlockSize: 3 << 10, Filter: true}, ReaderOptions{LargestSeq: 77}
			left := drop
			got := rewritten(t, old, ro, o, func(w *Writer, in *Batches) error {
				defer func() { left = left[in.Len():] }()
				return w.AddBatch(&in.Batch, left[:in.Len()])
			})
			kept := slices.Clone(points)
			for k := range kept {
				if i == 2 {
					kept[k].Seq = ro.LargestSeq
				}
			}
			k := -1
			kept = slices.DeleteFunc(kept, func(record) bool { k++; return drop[k] })
			if want, _ := write(t, o, kept, nil); !bytes.Equal(got, want) {
				t.Errorf("records %d, %v dropped: the tables differ", i, dropped)
			}
		}
	}
}

// Snappy may use the room of deleted records, and no more.
func TestAllowKeepsTheOldSize(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 0))
	var points []record
	for i := range 3000 {
		text := make([]byte, 100) // only ZSTD can shrink it
		for k := range text {
			text[k] = "etaoin"[rng.IntN(6)]
		}
		points = append(points, put(fmt.Sprintf("%06d", i), 1, string(text)))
	}
	o := WriterOptions{Compression: CompressionZSTD, BlockSize: 4 << 10}
	old, _ := write(t, o, points, nil)
	for _, c := range []struct{ tenths, least, most int }{{0, 0, 10}, {2, 20, 80}, {7, 90, 100}} {
		var read int64
		b := rewritten(t, old, ReaderOptions{}, o, func(w *Writer, in *Batches) error {
			w.Allow(read)
			read = in.Loaded()
			drop := make([]bool, in.Len())
			for i := range drop {
				drop[i] = rng.IntN(10) < c.tenths
			}
			return w.AddBatch(&in.Batch, drop)
		})
		r, err := openBytes(t, b, ReaderOptions{})
		if err != nil {
			t.Fatal(err)
		}
		quick := 0
		for _, block := range r.BlockBounds() {
			if b[block.Offset+block.Size-trailerSize] != CompressionZSTD {
				quick++
			}
		}
		percent := 100 * quick / r.Blocks()
		if len(b) > len(old) || percent < c.least || percent > c.most {
			t.Errorf("%d tenths deleted: %d bytes of %d, %d%% of the blocks without ZSTD", c.tenths,
				len(b), len(old), percent)
		}
		if err := r.VerifyChecksums(); err != nil || r.Close() != nil {
			t.Fatal(err)
		}
	}
}

// Batches and iterators decode blocks with different code. Both accept the same blocks, also if the
// checksum fits the damage.
func TestBatchesDecodeAsIteratorsDo(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 0))
	good, m := write(t, WriterOptions{}, unevenRecords(rng, 60), nil)
	refused := 0
	for round := range 1500 {
		b, end := bytes.Clone(good), int(m.Props.DataSize)-4
		at := rng.IntN(end - 1)
		for b[at] == 'v' || b[at] == 'k' && rng.IntN(8) > 0 {
			at = rng.IntN(end - 1)
		}
		if round > 0 {
			b[at] ^= 1 << rng.IntN(8)
		}
		binary.LittleEndian.PutUint32(b[end:], checksum(ChecksumCRC32C, b[:end]))
		r, err := openBytes(t, b, ReaderOptions{})
		if err != nil {
			t.Fatal(err)
		}
		want, wantErr := drain(r.NewIter())
		var got []record
		in := r.NewBatches()
		for in.Next() {
			for i := range in.Len() {
				got = append(got, record{in.Key(i).Clone(), string(in.Value(i))})
				if i == 0 {
					continue
				}
				if n := commonPrefix(in.User(i-1), in.User(i)); !in.Shares(i, n) ||
					in.Shares(i, n+1) {
					t.Fatalf("byte %d: record %d does not share %d bytes", at, i, n)
				}
			}
		}
		if (in.Err() == nil) != (wantErr == nil) {
			t.Fatalf("byte %d: %v, want %v", at, in.Err(), wantErr)
		}
		if wantErr != nil {
			refused++
		} else if err := sameRecords(got, want); err != nil {
			t.Fatalf("byte %d: %v", at, err)
		}
		in.Close()
		r.Close()
	}
	if refused < 100 {
		t.Errorf("only %d blocks were refused", refused)
	}
}
