// Package releases holds the tool to the stores of every supported release of TiKV.
package releases_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// rowsOf returns all records of a database: "write KEY" and its value.
func rowsOf(t testing.TB, db *rocks.DB) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, cf := range db.Names() {
		v, err := db.CF(cf).NewStream(nil, nil, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			out[cf+" "+string(v.User())] = string(v.Value())
		}
		must(t, v.Err())
		must(t, v.Close())
	}
	return out
}

// logsOf returns the raft states and the log entries of all regions, whatever holds them.
func logsOf(t testing.TB, s *scan.Store) map[string]string {
	t.Helper()
	out := map[string]string{}
	regions, err := s.Raft.Regions()
	must(t, err)
	for _, id := range regions {
		state, _, err := s.Raft.RaftState(id)
		must(t, err)
		out[fmt.Sprint(id)] = string(state)
		must(t, s.Raft.Entries(id, 0, math.MaxUint64, func(e raftstate.Entry) error {
			out[fmt.Sprint(id, " ", e.Index)] = string(e.Raw)
			return nil
		}))
	}
	return out
}

func same(t testing.TB, what string, got, want map[string]string) {
	t.Helper()
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("%s (-want +got):\n%.1500s", what, d)
	}
}
