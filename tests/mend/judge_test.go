package mend_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
	raftjudge "github.com/tikv-repair/tikv-repair/tests/oracle/raftengine"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

// Real RocksDB and raft-engine open what mend has written, and read what we read.
func TestRealEnginesReadTheResults(t *testing.T) {
	oracle.Available(t, oracle.V8_10)
	raftjudge.Available(t)
	for _, s := range []store{stores[0], stores[5], {"v857-levels", "/data"}} {
		for _, d := range damages {
			w := &world{s, fixtures.Mem(t, s.name)}
			if !d.do(t, w) {
				continue
			}
			t.Run(s.name+"/"+strings.ReplaceAll(d.name, " ", "-"), func(t *testing.T) {
				raftLost := strings.Contains(d.name, "gone")
				fs := fixtures.Disk(w.mem)
				_, err := mends.Run(t.Context(), fs, w.dir,
					mends.Options{Others: plan.OthersLost, RaftLost: raftLost})
				must(t, err)
				w.judged(t)
			})
		}
	}
}

// The same for a store whose records come from logs that its tables had replaced.
func TestRealEnginesReadOldLogs(t *testing.T) {
	oracle.Available(t, oracle.V8_10)
	raftjudge.Available(t)
	const name, dir = "v857-power3-nosst", "/store0"
	w := &world{store{name, dir}, fixtures.Mem(t, name)}
	_, err := mends.Run(t.Context(), fixtures.Disk(w.mem), dir,
		mends.Options{Others: plan.OthersLost})
	must(t, err)
	w.judged(t)
}

func (w *world) judged(t *testing.T) {
	s, err := scan.Open(fixtures.Disk(w.mem), w.dir, scan.Options{})
	must(t, err)
	defer s.Close()
	for _, db := range []*rocks.DB{s.DB, s.RaftDB} {
		if db == nil {
			continue
		}
		got, err := oracle.ReadFS(t, oracle.V8_10, s.FS, db.Dir,
			oracle.Options{ReadWrite: true, Opens: 2})
		must(t, err)
		for _, cf := range db.Names() {
			theirs := map[string]string{}
			for _, kv := range got.Rows[cf] {
				theirs[string(kv.Key)] = string(kv.Value)
			}
			if ours := rows(t, db.CF(cf)); !maps.Equal(ours, theirs) {
				t.Errorf("%s, %s: RocksDB reads %d records, we read %d, and they differ", db.Dir, cf,
					len(theirs), len(ours))
			}
		}
	}
	e, ok := s.Raft.(*raftlog.Engine)
	if !ok {
		return
	}
	ours, err := raftjudge.Ours(e)
	must(t, err)
	logs, err := raftjudge.DumpFS(t, s.FS, s.Layout.RaftDir)
	must(t, err)
	if d := raftjudge.Diff(ours, logs); d != "" {
		t.Errorf("raft-engine reads something else: %s", d)
	}
}

func rows(t *testing.T, cf *rocks.CF) map[string]string {
	v, err := cf.NewStream(nil, nil, nil)
	must(t, err)
	defer v.Close()
	out := map[string]string{}
	for ok := v.First(); ok; ok = v.Next() {
		out[string(v.User())] = string(v.Value())
	}
	must(t, v.Err())
	return out
}
