package compare

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The pass of a repair finds the sums that a later call reads. Without GC, each version and each
// lock counts, with its value. The store forgets only the sum of a replica that changes.
func TestSums(t *testing.T) {
	for _, name := range []string{"single-default", "single-titan", "raw-v1", "raw-v2"} {
		fs, known := memfs.New(fixtures.Mem(t, name)), &scan.Sums{}
		s, err := scan.Open(fs, "/data", scan.Options{Mode: fsys.LockShared, Sums: known})
		if err == nil {
			defer s.Close()
			_, err = check.Records(t.Context(), s, 2, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		regions := s.LiveRegions()
		sums := func(s *scan.Store) map[uint64]uint64 {
			all, err := check.Sums(t.Context(), s, 1, known.Rule, regions, new(scan.Meter))
			if err != nil {
				t.Fatal(err)
			}
			out := map[uint64]uint64{}
			for i, sum := range all {
				out[regions[i].ID] = sum.Kept
			}
			return out
		}
		remembered := func() int {
			return len(slices.DeleteFunc(slices.Clone(regions), func(r scan.Region) bool {
				_, ok := s.Sums().Of(r, known.Rule)
				return !ok
			}))
		}
		fresh := openAll(t, fs, "/data")[0]
		if remembered() != len(regions) || !maps.Equal(sums(s), sums(fresh)) {
			t.Fatalf("%s: %d of %d sums, or other ones", name, remembered(), len(regions))
		}
		for _, cf := range families {
			key, value := firstRecord(t, s, cf)
			if key == nil {
				continue
			}
			before, rollBack := sums(s), fresh.Savepoint()
			for _, store := range []*scan.Store{s, fresh} {
				ov := store.DB.NewOverlay()
				edit{t, store, ov}.put(cf, key, append(value, 0))
				ov.Close()
			}
			if n := remembered(); n != len(regions)-1 {
				t.Errorf("%s, %s: the store remembers %d of %d sums", name, cf, n, len(regions))
			}
			if id := s.RegionOf(key); sums(s)[id] == before[id] || sums(fresh)[id] == before[id] {
				t.Errorf("%s, %s: the sum has not changed", name, cf)
			}
			ov := s.DB.NewOverlay()
			edit{t, s, ov}.put(cf, key, value)
			ov.Close()
			if rollBack() != nil || !maps.Equal(sums(fresh), before) ||
				!maps.Equal(sums(s), before) {
				t.Errorf("%s, %s: the old record does not give the old sums", name, cf)
			}
		}
	}
}

// After an edit, a replica keeps its sum only if its records in the write-ahead logs are as before.
func TestSumsAfterReopen(t *testing.T) {
	for _, cf := range families {
		fs, known := memfs.New(fixtures.Mem(t, "single-default")), &scan.Sums{}
		s, err := scan.Open(fs, "/data", scan.Options{Mode: fsys.LockShared, Sums: known})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		// No file gets this record, as if the edit had lost it.
		key := mvcc.DataKey([]byte("lost"), 5)
		ov := s.DB.NewOverlay()
		edit{t, s, ov}.put(cf, key, []byte("value"))
		ov.Close()
		for _, r := range s.LiveRegions() {
			s.Sums().Keep(r, known.Rule, scan.Sum{Kept: 1})
		}
		if err := s.Reopen(); err != nil {
			t.Fatal(err)
		}
		for _, r := range s.LiveRegions() {
			if _, kept := s.Sums().Of(r, known.Rule); kept == (r.ID == s.RegionOf(key)) {
				t.Errorf("%s: region %d has its sum: %v", cf, r.ID, kept)
			}
		}
	}
}

// firstRecord returns the first record of a column family, with its value from a blob file.
func firstRecord(t *testing.T, s *scan.Store, cf string) (key, value []byte) {
	in, err := s.DB.CF(cf).NewStream([]byte("z"), []byte("{"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	ok := in.First()
	for ok && s.Titan != nil && cf == scan.CFDefault && in.Kind() != ikey.KindBlobIndex {
		ok = in.Next()
	}
	if !ok {
		return nil, nil
	}
	if value, err = s.Value(cf, in.Kind(), in.User(), in.Value()); err != nil {
		t.Fatal(err)
	}
	return bytes.Clone(in.User()), slices.Clip(bytes.Clone(value))
}
