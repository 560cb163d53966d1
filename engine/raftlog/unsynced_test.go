package raftlog

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The first batch of a last file is hurt, and batches of some regions follow it.
func TestLostNeedsAProofOfASync(t *testing.T) {
	const young, old = 1, 7 // only a file after the first one can be recycled
	flip := func(b []byte) { b[1000] ^= 1 }
	blank := func(b []byte) { clear(b[512:1024]) }
	noHeader := func(b []byte) { clear(b[:512]) }
	badHeader := func(b []byte) { b[3] ^= 1 }
	for i, c := range []struct {
		queue  Queue
		seq    uint64
		hurt   func([]byte)
		follow []uint64
		lost   bool
	}{
		{Append, young, flip, []uint64{2}, true},
		{Append, young, blank, []uint64{2}, false},
		{Append, young, blank, []uint64{2, 3}, false},
		{Append, young, blank, []uint64{2, 3, 2}, true},
		{Append, old, flip, []uint64{2}, false},
		{Append, old, flip, []uint64{2, 2}, true},
		{Append, young, noHeader, nil, false},
		{Append, young, noHeader, []uint64{2, 2}, true},
		{Append, young, badHeader, nil, true},
		{Append, old, badHeader, []uint64{2, 2}, true},
		{Rewrite, old, blank, []uint64{2, 2}, false}, // a rewrite syncs only its end
		{Rewrite, old, flip, []uint64{2}, true},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			file := AppendHeader(nil, 2)
			for _, region := range append([]uint64{1}, c.follow...) {
				var b Batch
				var one bytes.Buffer
				if err := b.Put(region, []byte("k"), bytes.Repeat([]byte{7}, 2000)); err != nil {
					t.Fatal(err)
				}
				if _, _, err := WriteLog(&one, 2, c.seq, &b); err != nil {
					t.Fatal(err)
				}
				file = append(file, one.Bytes()[headerLenV2:]...)
			}
			c.hurt(file)
			fs := memfs.New(vfs.NewMem())
			for name, content := range map[string][]byte{FileName(c.queue, c.seq): file,
				FileName(1-c.queue, 1): AppendHeader(nil, 2)} {
				if err := fsys.WriteFileSync(fs, "/"+name, content, ""); err != nil {
					t.Fatal(err)
				}
			}
			_, report, err := Open(fs, "/", Options{Salvage: true})
			if err != nil {
				t.Fatal(err)
			}
			// The rewrite queue comes first.
			if f := report.Files[1-c.queue]; !f.IsCutShort() || f.Lost != c.lost {
				t.Errorf("%+v, want Lost: %t", f, c.lost)
			}
		})
	}
}
