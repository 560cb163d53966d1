package engine_test

import (
	"errors"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Every real directory is either understood or refused for the reason that it was made for.
func TestDiscoverFixtures(t *testing.T) {
	for _, name := range fixtures.Names() {
		t.Run(name, func(t *testing.T) {
			fs := fixtures.Disk(fixtures.Mem(t, name))
			for _, store := range fixtures.Stores(t, name) {
				dir := "/" + strings.TrimPrefix(store, "/")
				l, err := engine.Discover(fs, dir, engine.Overrides{})
				if name == "tablets-v2" {
					if !errors.Is(err, errs.ErrUnsupported) ||
						!strings.Contains(err.Error(), "partitioned-raft-kv") {
						t.Errorf("%s: got %v, want a refusal", dir, err)
					}
					l, err = engine.Discover(fs, dir, engine.Overrides{Tablets: true})
					if tablets := name == "tablets-v2"; tablets != (err == nil) || tablets &&
						(!l.Tablets || l.KVDir != "/data/tablets" || l.Options == nil) {
						t.Errorf("with tablets: %+v, %v", l, err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("%s: %v", dir, err)
				}
				rocksRaft := name == "single-raftdb" || name == "multi4-dr-learner" ||
					name == "rocksdb-6.4"
				if want := map[bool]engine.RaftKind{true: engine.RaftRocks,
					false: engine.RaftEngine}[rocksRaft]; l.Raft != want {
					t.Errorf("%s: raft store is %s, want %s", dir, l.Raft, want)
				}
				if want := path.Join(dir, map[bool]string{true: "raft",
					false: "raft-engine"}[rocksRaft]); l.RaftDir != want {
					t.Errorf("%s: raft dir is %s, want %s", dir, l.RaftDir, want)
				}
				if l.HasTitan != (name == "single-titan") {
					t.Errorf("%s: HasTitan is %v", dir, l.HasTitan)
				}
				if l.KVWALDir != l.KVDir || !strings.HasPrefix(l.Options.Path,
					l.KVDir+"/OPTIONS-0000") || l.HasPanicMark || len(l.Foreign) > 0 {
					t.Errorf("%s: layout %+v", dir, l)
				}
				checkRealConfig(t, name, l)
			}
		})
	}
}

func checkRealConfig(t *testing.T, name string, l *engine.Layout) {
	t.Helper()
	c := l.Config
	if c == nil || len(c.Warnings) > 0 {
		t.Fatalf("config: %+v", c)
	}
	wantAPI, wantTTL := 1, false
	switch name {
	case "raw-v2":
		wantAPI, wantTTL = 2, true
	case "raw-v1ttl":
		wantTTL = true
	}
	w := c.KV.CFs["write"]
	if c.APIVersion != wantAPI || c.EnableTTL != wantTTL || w.PropSizeIndexDistance != 4<<20 ||
		w.PropKeysIndexDistance != 40960 {
		t.Errorf("config of %s: %+v", l.Dir, c)
	}
	// The archives were unpacked elsewhere than they were written.
	if !strings.Contains(c.DataDir, "/tikv") || len(l.Warnings) == 0 ||
		!strings.Contains(l.Warnings[0], c.DataDir) {
		t.Errorf("data-dir %q, warnings %q", c.DataDir, l.Warnings)
	}
	o, version := l.Options, "8.10.2"
	if line, ok := strings.CutPrefix(name, "rocksdb-"); ok { // rocksdb-6.4-raftengine
		version, _, _ = strings.Cut(line, "-")
	}
	if o == nil || !strings.HasPrefix(o.RocksDBVersion, version) {
		t.Errorf("options of %s: %+v", l.Dir, o)
	}
}

// A directory that the disk cannot look at once does not make a store one of partitioned-raft-kv:
// only commands that read accept those.
func TestDiscoverNoTabletsByAccident(t *testing.T) {
	found := 0
	for k, more := 1, true; more; k++ {
		n := 0
		fs := fixtures.Disk(errorfs.Wrap(fixtures.Mem(t, "single-clean-stop"),
			errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpStat {
					if n++; n == k {
						return syscall.EIO
					}
				}
				return nil
			})))
		l, err := engine.Discover(fs, "/data", engine.Overrides{})
		more = n >= k
		if err != nil {
			continue
		}
		found++
		if l.Tablets {
			t.Errorf("stat %d fails: %+v", k, l)
		}
	}
	if found < 2 {
		t.Errorf("%d stores are found", found)
	}
}
