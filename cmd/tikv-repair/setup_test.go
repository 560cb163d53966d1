package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// These clusters have sound stores, and do not start.

func TestTiupCheckJudgesTheReleaseAndTheConfiguration(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	p.want(0, "check --quick", "clean --tiup prod", "--for RELEASE", "start the cluster")
	p.want(0, "clean")
	p.ofTiup("meta.yaml", "\n  global: {deploy_dir: /deploy}\ntidb_version: v8.5.7")
	p.want(1, "check --quick", "error cluster-version", "version 9.0.0-beta.2, got 8.5.7",
		"tiup cluster upgrade prod v9.0.0-beta.2 --offline")
	const config = "/deploy/tikv-2/conf/tikv.toml"
	for text, want := range map[string]string{
		"[storage]\napi-version = 2\n": "in the configuration file",
		"[storage\n":                   "correct the file",
	} {
		p.write(config, text)
		screen, _ := p.want(1, "check --quick", "error refused-setting", config, want)
		if strings.Contains(screen, "start the cluster") || strings.Contains(screen, " recover ") {
			t.Error(screen)
		}
	}
}

func TestTiupOrdersTheStepsOfTiFlash(t *testing.T) {
	p := newProd(t, "")
	p.ofTiup("meta.yaml", `
  cdc_servers: [{host: h1}]
  tiflash_servers: [{host: h1, deploy_dir: /flash, data_dir: "/ssd,more"}]`)
	p.want(0, recoverProd)
	p.want(0, "clean")
	screen, _ := p.want(0, "resume -n --verbose")
	for _, next := range []string{"SET TIFLASH REPLICA ', 0", "ssh tidb@h1 'cd /ssd &&",
		"ssh tidb@h1 'cd /flash/more &&", "Take a new full backup"} {
		var found bool
		if _, screen, found = strings.Cut(screen, next); !found {
			t.Fatalf("no step has %q after those before it", next)
		}
	}
}

func TestCheckFindsASettingThatTheConfigurationHasLost(t *testing.T) {
	for fixture, setting := range map[string]string{"raw-v1ttl": "storage.enable-ttl",
		"raw-v2": "storage.api-version"} {
		w := withPDs{t, fixtures.Mem(t, fixture)}
		w.must(fsys.WriteFileSync(memfs.New(w.mem), "/tikv.toml", []byte("[log]"), ""))
		w.run(1, "check --quick --config /tikv.toml /data", "error refused-setting", setting)
	}
}

func TestOnlyTheVerdictAdvisesAStart(t *testing.T) {
	w := newPower3(t)
	w.run(0, "recover --yes --failed-stores 4,5 --pd /pd /store0")
	for _, command := range []string{"undo --yes", "status"} {
		w.run(0, command+" /pd /store0", "any server yet, because a quick check reports: store-absent",
			"!as usual")
	}
	w.run(0, "status /pd"+threeStores, "start TiKV as usual")
}

func TestRecoverWithNothingToDoNamesAnObstacle(t *testing.T) {
	w := newPower3(t)
	w.run(0, "recover --yes --json --pd /pd"+threeStores, "!start_obstacles")
	config, err := fsys.ReadFile(memfs.New(w.mem), "/store2/last_tikv.toml", fsys.LargeFile)
	w.must(err)
	w.must(fsys.ReplaceFile(memfs.New(w.mem), "/store2/last_tikv.toml", ".tmp",
		bytes.ReplaceAll(config, []byte(":45030"), []byte(":45020")), ""))
	w.run(0, "recover --yes --pd /pd"+threeStores,
		"do not start any server yet, because a quick check reports: address-taken")
	w.run(0, "recover --yes --json --pd /pd"+threeStores, `"start_obstacles"`, `"address-taken"`)
}

func TestCheckAdvisesATombstoneForALostIngest(t *testing.T) {
	w := withPDs{t, fixtures.Mem(t, "multi3-ingest")}
	for _, file := range w.filesIn("/store0/import", ".sst") {
		w.remove(file)
	}
	const tombstone = "tombstone --regions 10 /store0"
	w.run(1, "check /store0", "error ingest-file", tombstone)
	w.run(0, tombstone+" --yes "+unverified)
	w.run(0, "check /store0", "!ingest-file")
}

func TestCheckFindsTheOptionThatAReleaseHasDropped(t *testing.T) {
	w := withPDs{t, fixtures.Mem(t, "v65-levels")}
	addOption := func(name string) {
		for _, file := range w.filesIn("/data/db", "OPTIONS-") {
			hurt(t, w.mem, file, func(b []byte) []byte {
				const section = "[DBOptions]\n"
				return bytes.Replace(b, []byte(section), []byte(section+name+"=false\n"), 1)
			})
		}
	}
	addOption("enable_pipelined_commit") // of TiKV 6.0 and 6.1; 8.4.0 and later know it
	w.run(0, "check --for 8.5.0 /data")
	addOption("enable_multi_thread_write")
	w.run(1, "check --for 8.5.0 /data", "error refused-setting", "enable_multi_thread_write")
	w.run(0, "check --for 8.5.2 /data")
}

// tiup starts TiKV in its deploy_dir, and RocksDB looks for a relative wal-dir there.
func TestTiupRepairsStoresWithARelativeWALDir(t *testing.T) {
	plain, p := newProd(t, ""), newProd(t, "")
	p.ofTiup("meta.yaml", "\n  global: {deploy_dir: /deploy}")
	w := withPDs{t, p.far}
	walDirs := map[string]string{"/store0": "/deploy/tikv-1/wal", "/store1": "/deploy/tikv-2/wal"}
	for store, walDir := range walDirs {
		w.must(p.far.MkdirAll(walDir, 0o700))
		for _, log := range w.filesIn(store+"/db", ".log") {
			w.must(p.far.Rename(log, path.Join(walDir, path.Base(log))))
		}
		plain.setLastStart(store, "")
		p.setLastStart(store, "wal")
	}
	w.run(2, "inspect /store0", "--wal-dir")
	snapshot := func() map[string]string {
		files := map[string]string{}
		for store, walDir := range walDirs {
			maps.Copy(files, fixtures.Tree(t, p.far, store, "tikv-repair"))
			maps.Copy(files, fixtures.Tree(t, p.far, walDir, "tikv-repair"))
		}
		return files
	}
	before := snapshot()

	var dumps []string
	for _, cluster := range []prod{plain, p} {
		cluster.want(0, recoverProd+" --to-ts consistent", "deleted 242 commits")
		rows, _ := cluster.want(0, "dump --at 470610642711085059", "824 rows")
		dumps = append(dumps, rows)
	}
	if dumps[0] != dumps[1] {
		t.Error("the rows differ from those of stores with the default wal-dir")
	}
	p.want(0, "undo")
	fixtures.SameTree(t, "the undone stores", snapshot(), before)
}

// setLastStart says in last_tikv.toml that a store has run where it is, and with this wal-dir.
func (p prod) setLastStart(store, walDir string) {
	hurt(p.t, p.far, store+"/last_tikv.toml", func(b []byte) []byte {
		lastDir := regexp.MustCompile(`data-dir = "(.*)"`).FindSubmatch(b)[1]
		b = bytes.ReplaceAll(b, lastDir, []byte(store))
		return bytes.Replace(b, []byte(`wal-dir = ""`), fmt.Appendf(nil, "wal-dir = %q", walDir), 1)
	})
}

// tiup would wait in vain for a store that is scaled in, and start no TiDB.
func TestTiupStartsWithoutAStoreThatIsScaledIn(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	p.want(0, "clean")
	const emptyStore = 1
	withPDs{t, p.far}.bury(emptyStore)
	screen, _ := p.want(0, "check --quick", "warning removed-store", "start only the other servers",
		"scale-in prod --force -N h2:3")
	hurt(t, p.control, prodDir+"meta.yaml", func(b []byte) []byte {
		return bytes.Replace(b, []byte("port: 3,"), []byte("port: 3, offline: true,"), 1)
	})
	scaledIn, _ := p.want(0, "check --quick", "start only the other servers", "cluster prune prod")
	const start = "start prod -y -N h1:2379,h1:1,h1:2,h2:4,h3:5,h1:4000,h3:4000"
	if !strings.Contains(screen, start) || !strings.Contains(scaledIn, start) {
		t.Errorf("want %q in both:\n%s\n%s", start, screen, scaledIn)
	}
}

// bury makes a store a tombstone, in all revisions of its record in PD.
func (w withPDs) bury(store uint64) {
	hurt(w.t, w.mem, "/pd/member/snap/db", func(b []byte) []byte {
		file := filepath.Join(w.t.TempDir(), "db")
		w.must(os.WriteFile(file, b, 0o600))
		db := must(bbolt.Open(file, 0o600, nil))
		w.must(db.Update(func(tx *bbolt.Tx) error {
			revisions, changed := tx.Bucket([]byte("key")), map[string][]byte{}
			w.must(revisions.ForEach(func(revision, kv []byte) error {
				if bytes.Contains(kv, fmt.Appendf(nil, "/raft/s/%020d", store)) {
					changed[string(revision)] = w.asTombstone(kv)
				}
				return nil
			}))
			for revision, encoded := range changed {
				w.must(revisions.Put([]byte(revision), encoded))
			}
			return nil
		}))
		w.must(db.Close())
		return must(os.ReadFile(file))
	})
}

// asTombstone changes the store in an encoded mvccpb.KeyValue, whose last field is its value.
func (w withPDs) asTombstone(kv []byte) []byte {
	const valueField = 5
	valueAt := 0
	for {
		field, _, size := protowire.ConsumeField(kv[valueAt:])
		if field == valueField {
			break
		}
		valueAt += size
	}
	valueAt += protowire.SizeTag(valueField)
	value, _ := protowire.ConsumeBytes(kv[valueAt:])
	var store metapb.Store
	w.must(store.Unmarshal(value))
	store.State, store.NodeState = metapb.StoreState_Tombstone, metapb.NodeState_Removed
	return protowire.AppendBytes(bytes.Clone(kv[:valueAt]), must(store.Marshal()))
}
