package explain

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// NameRegions fills in the names of the keys in some regions.
func NameRegions(ctx context.Context, stores []rpc.Client, regions []*describe.RegionInfo) error {
	var keys []*mvcc.KeyInfo
	for _, r := range regions {
		keys = append(keys, r.Start, r.End)
		if r.Versions != nil {
			for _, k := range r.Versions.Most {
				keys = append(keys, k.KeyDecoded)
			}
		}
	}
	return nameKeys(ctx, stores, keys)
}

// CountVersions reads the write records of a live region, and sets its Versions.
func (s *Store) CountVersions(ctx context.Context, info *describe.RegionInfo) error {
	r, _ := s.store.Region(info.RegionID)
	if !r.Live() {
		return nil
	}
	lower, upper := r.Bounds()
	records, err := s.store.DB.CF(scan.CFWrite).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	defer records.Close()
	all := &describe.RegionVersions{Most: []describe.KeyVersions{}}
	for ok := records.First(); ok && ctx.Err() == nil; {
		row, _, isVersion := mvcc.SplitKey(bytes.Clone(records.User()))
		if !isVersion {
			ok = records.Next()
			continue
		}
		var versions int64
		var newest byte // the type of the newest record that changes the row
		for ; ok && mvcc.IsVersion(records.User(), row); ok = records.Next() {
			versions++
			if w, _ := mvcc.ParseWrite(records.Value()); w.Type == mvcc.WritePut ||
				w.Type == mvcc.WriteDelete {
				newest = cmp.Or(newest, w.Type)
			}
		}
		all.Versions += versions
		switch newest {
		case mvcc.WritePut:
			all.Rows++
		case mvcc.WriteDelete:
			all.DeletedRows++
		}
		all.Most = s.rankKey(all.Most, row, versions)
	}
	info.Versions = all
	return cmp.Or(errs.Interrupted(ctx), records.Err())
}

// rankKey adds a database key to the list of those with the most versions, if it belongs there.
func (s *Store) rankKey(most []describe.KeyVersions, row []byte,
	versions int64) []describe.KeyVersions {
	const listed = 5
	i := sort.Search(len(most), func(i int) bool { return most[i].Versions < versions })
	if versions < 2 || i == listed {
		return most
	}
	user, err := mvcc.UserKey(row)
	if err != nil {
		return most
	}
	most = slices.Insert(most, i, describe.KeyVersions{Key: humanize.Hex(user), Versions: versions,
		KeyDecoded: new(mvcc.DescribeKey(user, s.store.HasRawV2()))})
	return most[:min(len(most), listed)]
}
