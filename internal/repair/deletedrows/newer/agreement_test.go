package newer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func attachStore(t *testing.T, fs fsys.FS, dir string) (*scan.Store, []rpc.Client) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockShared})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	l := rpc.NewLocal(dir)
	cluster.Attach(l, s, 1)
	return s, []rpc.Client{l}
}

// afterFixtures is a time after all commits of the fixtures.
const afterFixtures = mvcc.TS(1 << 60)

// version returns the records of a Put that commits some ticks after afterFixtures. A long value
// has a record of its own, which comes second.
func version(key string, ticks int, value string) []report.Record {
	commit := afterFixtures + mvcc.TS(ticks)
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1}
	var long []report.Record
	if strings.HasPrefix(value, "long") {
		long = []report.Record{{CF: scan.CFDefault, Key: mvcc.DataKey([]byte(key), w.StartTS),
			Value: []byte(value)}}
	} else {
		w.HasShortValue, w.ShortValue = true, []byte(value)
	}
	return append([]report.Record{{CF: scan.CFWrite, Key: mvcc.DataKey([]byte(key), commit),
		Value: w.Append(nil)}}, long...)
}

// threeRows are on each replica. The first row is in another region than the others.
var threeRows = slices.Concat(version("a", -2, "old"), version("a", 2, "new"),
	version("x", -4, "older"), version("x", -2, "long old"), version("x", 2, "long new"),
	version("x", 4, "newest"), version("y", 2, "inserted"))

// threeRowsListed are their versions after afterFixtures, each with the previous one.
const threeRowsListed = "a=new a=old x=newest x=long new x=long old y=inserted"

// Each fault strikes each of three replicas. The versions must be those of the intact ones, if
// a vote has found the wrong records.
func TestOneReplicaStandsOnlyForEqualOnes(t *testing.T) {
	undecodable := []report.Record{{CF: scan.CFWrite, Key: threeRows[0].Key, Value: []byte("?")}}
	for name, c := range map[string]struct {
		lost, wrong []report.Record
		// comparesPrevious: only a lookup on each replica finds the fault.
		comparesPrevious bool
	}{
		"no fault":                  {},
		"a version is lost":         {lost: version("x", 4, "")},
		"a row is lost":             {lost: version("y", 2, "")},
		"a value is lost":           {lost: version("x", 2, "long")[1:]},
		"a short value is wrong":    {wrong: version("x", 4, "wrong")},
		"a long value is wrong":     {wrong: version("x", 2, "long wrong")},
		"a previous value is lost":  {lost: version("x", -2, "long")[1:]},
		"a previous version is bad": {wrong: undecodable},
		"a previous row is lost":    {lost: version("a", -2, ""), comparesPrevious: true},
		"a previous value is wrong": {wrong: version("a", -2, "wrong"), comparesPrevious: true},
	} {
		for faulty := range 3 {
			t.Run(fmt.Sprint(name, " on ", faulty), func(t *testing.T) {
				t.Parallel()
				fs := memfs.New(fixtures.Mem(t, "tidb-mistakes"))
				var stores []rpc.Client
				var faultyID uint64
				for i := range 3 {
					dir := fmt.Sprint("/store", i)
					must(t, many.Put(fs, dir, threeRows...))
					if i == faulty && c.wrong != nil {
						must(t, many.Put(fs, dir, c.wrong...))
					}
					if i == faulty && c.lost != nil {
						lost := report.Record{CF: c.lost[0].CF, Key: c.lost[0].Key}
						must(t, many.Delete(fs, dir, lost))
					}
					s, attached := attachStore(t, fs, dir)
					if i == faulty {
						faultyID = s.Ident.StoreID
					}
					stores = append(stores, attached...)
				}
				o := Options{Rows: true, Previous: c.comparesPrevious}
				if c.wrong != nil {
					o.Vote.Outvoted = map[uint64][]keyrange.Span{faultyID: {{}}}
				}
				got := listNewer(t, stores, o)
				if got != threeRowsListed {
					t.Errorf("got %s", got)
				}
			})
		}
	}
}

// A store holds versions that the best replica is missing. They count, although no rows are read
// from that store.
func TestVersionsOfLastResort(t *testing.T) {
	fs := memfs.New(fixtures.Mem(t, "tidb-mistakes"))
	must(t, many.Put(fs, "/store0", threeRows[:2]...))
	must(t, many.Put(fs, "/store1", threeRows...))
	for name, lose := range map[string]func(*scan.Store, *cluster.Local){
		"its apply states are lost": func(s *scan.Store, _ *cluster.Local) {
			for i := range s.Regions {
				s.Regions[i].Apply, s.Regions[i].ApplyErr = nil, errs.ErrCorrupt
			}
		},
		"its region records are lost": func(s *scan.Store, l *cluster.Local) {
			s.Regions = nil
			l.Strays = func() []raftstate.Region { return []raftstate.Region{{}} }
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, stores := attachStore(t, fs, "/store0")
			s, _ := attachStore(t, fs, "/store1")
			damaged := rpc.NewLocal("/store1")
			lose(s, cluster.Attach(damaged, s, 1))
			got := listNewer(t, append(stores, damaged), Options{Rows: true})
			if got != threeRowsListed {
				t.Errorf("got %s", got)
			}
		})
	}
}

// listNewer lists the versions after afterFixtures, in the form of threeRowsListed. compared are
// the options of FindAgreement.
func listNewer(t *testing.T, stores []rpc.Client, compared Options) string {
	c, err := cluster.Open(t.Context(), stores, cluster.Options{})
	must(t, err)
	list, err := Than(t.Context(), c, afterFixtures)
	must(t, err)
	o := Options{Rows: true, Previous: true, Vote: compared.Vote}
	o.Agreement, err = list.FindAgreement(t.Context(), compared)
	must(t, err)
	var listed []string
	var last cluster.Row
	must(t, list.Each(t.Context(), o, func(v *Version) error {
		// If replicas differ, a row has several previous versions. The first one counts.
		if last.CommitTS > afterFixtures || string(v.Key) != string(last.Key) {
			listed = append(listed, fmt.Sprintf("%s=%s", v.Key, v.Value))
		}
		last = cluster.Row{Key: slices.Clone(v.Key), CommitTS: v.CommitTS}
		return nil
	}))
	return strings.Join(listed, " ")
}
