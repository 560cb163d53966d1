package rewrite

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// highest makes oddStore.write put all records into one SST of the lowest level.
type highest struct{}

func (highest) Uint64() uint64 { return math.MaxUint64 }

// Only ZSTD shrinks digits, and the rewind changes each block. So the copy uses all of its room.
func TestGrowthIsBoundedAndEstimated(t *testing.T) {
	o := &oddStore{rng: rand.New(highest{}), lowest: 1, bottommost: true}
	random, digits := rand.NewChaCha8([32]byte{}), make([]byte, 120)
	for i := range 100_000 {
		ts := oddT
		if i%20 == 0 {
			ts++
		}
		_, _ = random.Read(digits)
		w := mvcc.Write{Type: 'P', StartTS: ts - 1, HasShortValue: true,
			ShortValue: hex.AppendEncode(nil, digits)}
		o.ops = append(o.ops, oddOp{ikey.Key{User: mvcc.DataKey(fmt.Appendf(nil, "%06d", i), ts),
			Seq: uint64(i + 1), Kind: ikey.KindPut}, w.Append(nil)})
	}
	fs := fixtures.Disk(fixtures.Mem(t, "single-clean-stop"))
	o.write(t, fs, "/data")
	s := openStore(t, fs, "/data")
	defer s.Close()
	w, err := New(t.Context(), s, Options{T: oddT})
	if err != nil {
		t.Fatal(err)
	}
	e, err := w.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	estimate, err := w.Estimate(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	d, err := w.Write(t.Context(), CountingSink{}, e, nil)
	if err != nil {
		t.Fatal(err)
	}
	growth := float64(d.BytesWritten) / float64(s.SSTBytes(scan.CFWrite))
	if growth < 1.1 || growth > 1.125 || d.BytesWritten > estimate.Space {
		t.Errorf("wrote %d bytes, %.3f times the old SST; the estimate is %d", d.BytesWritten,
			growth, estimate.Space)
	}
}
