package logrestore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// lookUp calls found with the index and the value of each of some sorted keys that a column family
// has. It ignores range tombstones. times may be nil; otherwise the keys have timestamps.
//
// A rocks.Pass would read a block of each level for each key, and so most old rows after scattered
// updates. lookUp asks the newest source first, and stops at the first record of a key.
func lookUp(s *scan.Store, family string, keys [][]byte, times *scan.TimeBounds,
	found func(i int, value []byte) error) error {
	if len(keys) == 0 {
		return nil
	}
	cf, isSettled := s.DB.CF(family), make([]bool, len(keys))
	search := func(it ikey.Iter, wanted []int) (err error) {
		for _, i := range wanted {
			if !it.SeekGE(keys[i]) {
				break
			}
			k := it.Key()
			isSettled[i] = bytes.Equal(k.User, keys[i])
			if !isSettled[i] || k.Kind == ikey.KindDelete || k.Kind == ikey.KindSingleDelete {
				continue
			}
			var value []byte
			if value, err = s.Value(family, k.Kind, k.User, it.Value()); err == nil {
				err = found(i, value)
			}
			if err != nil {
				break
			}
		}
		return cmp.Or(err, it.Err(), it.Close())
	}
	all := make([]int, len(keys))
	for i := range all {
		all[i] = i
	}
	if err := search(cf.Log().Iter(), all); err != nil {
		return err
	}
	for _, f := range cf.Touching(keys[0], append(slices.Clip(keys[len(keys)-1]), 0)) {
		wanted := slices.DeleteFunc(listCandidates(f, keys, times),
			func(i int) bool { return isSettled[i] })
		if len(wanted) == 0 {
			continue
		}
		r, done, err := cf.Table(f.FileMeta)
		if err != nil {
			return err
		}
		if err := cmp.Or(search(r.NewIter(), wanted), done()); err != nil {
			return err
		}
	}
	return nil
}

// listCandidates returns the indexes of the keys that an SST may have.
func listCandidates(f rocks.LevelFile, keys [][]byte, times *scan.TimeBounds) (out []int) {
	var bound scan.TimeBound
	if times != nil {
		bound = times.Of(f.Number)
	}
	i, _ := slices.BinarySearchFunc(keys, f.Smallest.User, bytes.Compare)
	for ; i < len(keys) && bytes.Compare(keys[i], f.Largest.User) <= 0; i++ {
		if _, ts, _ := mvcc.SplitKey(keys[i]); !bound.Trust || ts <= bound.Max {
			out = append(out, i)
		}
	}
	return out
}
