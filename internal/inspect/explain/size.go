package explain

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/scan"
)

// maxIndexes is how many SSTs of a column family EstimateSizes may open. That is enough for the
// boundaries of a few regions on all levels.
const maxIndexes = 32

// sizedRegion is a live region with its database keys.
type sizedRegion struct {
	lower, upper []byte
	bytes        *uint64 // nil: nobody has asked for it
}

// sizedRegions are sorted by key.
type sizedRegions []sizedRegion

// between returns the regions that overlap the keys from first to last, both included.
func (all sizedRegions) between(first, last []byte) sizedRegions {
	all = all[sort.Search(len(all),
		func(i int) bool { return bytes.Compare(all[i].upper, first) > 0 }):]
	return all[:sort.Search(len(all),
		func(i int) bool { return bytes.Compare(all[i].lower, last) > 0 })]
}

// share gives each region an equal part of some bytes.
func (all sizedRegions) share(size uint64) {
	for _, r := range all {
		if r.bytes != nil {
			*r.bytes += size / uint64(len(all))
		}
	}
}

// EstimateSizes sets Bytes for the live ones among some regions. It counts compressed SSTs and the
// write-ahead logs, but not Titan's blob files, and reads no data block. If a file is damaged, it
// sets all sizes, less exactly, and returns the first damage.
func (s *Store) EstimateSizes(regions []*describe.RegionInfo) error {
	wanted := map[uint64]*describe.RegionInfo{}
	for _, info := range regions {
		wanted[info.RegionID] = info
	}
	var all sizedRegions
	for _, r := range s.store.Regions {
		if !r.Live() {
			continue
		}
		var sized sizedRegion
		sized.lower, sized.upper = r.Bounds()
		if info := wanted[r.ID]; info != nil {
			sized.bytes = new(uint64)
			info.Bytes = sized.bytes
		}
		all = append(all, sized)
	}
	slices.SortFunc(all, func(a, b sizedRegion) int { return bytes.Compare(a.lower, b.lower) })
	var damage error
	for _, name := range []string{scan.CFDefault, scan.CFWrite, scan.CFLock} {
		cf := s.store.DB.CF(name)
		err := s.store.DB.ReadStrictly(func() error {
			sstErr, logErr := all.addSSTs(cf), all.addLog(cf) // the log counts despite a bad SST
			return cmp.Or(sstErr, logErr)
		})
		if errs.IgnoreUnreadable(err) != nil {
			return err
		}
		damage = cmp.Or(damage, err)
	}
	return damage
}

// addSSTs divides the SSTs among the regions. Of those that span several regions, the largest are
// divided by their indexes, and the others evenly, like those that cannot be opened.
func (all sizedRegions) addSSTs(cf *rocks.CF) (first error) {
	files, opened := slices.Clone(cf.Files()), 0
	slices.SortFunc(files, func(a, b rocks.LevelFile) int { return cmp.Compare(b.Size, a.Size) })
	for _, f := range files {
		regions := all.between(f.Smallest.User, f.Largest.User)
		isWanted := slices.ContainsFunc(regions, func(r sizedRegion) bool { return r.bytes != nil })
		if isWanted && len(regions) > 1 && opened < maxIndexes {
			opened++
			err := regions.addBlocks(cf, f)
			first = cmp.Or(first, err)
		} else {
			regions.share(f.Size)
		}
	}
	return first
}

func (all sizedRegions) addBlocks(cf *rocks.CF, f rocks.LevelFile) error {
	table, done, err := cf.Table(f.FileMeta)
	if err != nil {
		all.share(f.Size)
		return err
	}
	defer done()
	first := f.Smallest.User
	for _, block := range table.BlockBounds() {
		all.between(first, block.Separator).share(block.Size)
		first = block.Separator
	}
	return nil
}

func (all sizedRegions) addLog(cf *rocks.CF) error {
	it := cf.Log().Iter()
	for ok := it.First(); ok; ok = it.Next() {
		key := it.Key().User
		all.between(key, key).share(uint64(len(key) + len(it.Value())))
	}
	return cmp.Or(it.Err(), it.Close())
}
