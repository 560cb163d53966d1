package titan_test

import (
	"bytes"
	"testing"
)

// Whichever records Get has read, FindDamage finds a damaged one, and no damage in an intact file.
func TestFindDamageAfterReads(t *testing.T) {
	const records, noDamage = 4, -1
	for _, blockSize := range []int{0, 512} {
		w := newBlob(3, 0, blockSize)
		var indexes [][]byte
		var offsets []uint64
		for i := range byte(records) {
			off, size := w.add(0, []byte{i}, bytes.Repeat([]byte{i}, 100))
			indexes, offsets = append(indexes, index(7, off, size)), append(offsets, off)
		}
		intact := w.finish()
		added := edit(14, 7, len(intact), records, 1, blockSize, "\x00", "\x03")
		for damaged := noDamage; damaged < records; damaged++ {
			blob := bytes.Clone(intact)
			if damaged != noDamage {
				blob[offsets[damaged]+50] ^= 1
			}
			// Each digit of reads, to the base 4, is the record of one Get.
			for reads := range records * records * records {
				s := store(t, map[int][]byte{7: blob}, edit(1, 9), added)
				s.TrackReads()
				for _, i := range []int{reads % records, reads / records % records, reads / 16} {
					_, err := s.Get(indexes[i], []byte{byte(i)})
					if (err != nil) != (i == damaged) {
						t.Fatalf("record %d, while %d is damaged: %v", i, damaged, err)
					}
				}
				if bad, err := s.FindDamage(); err != nil || bad[7] != (damaged != noDamage) {
					t.Fatalf("blocks of %d, record %d damaged, reads %d: %v, %v", blockSize,
						damaged, reads, bad, err)
				}
			}
		}
	}
}
