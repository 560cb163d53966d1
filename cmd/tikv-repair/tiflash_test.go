package main

import (
	"bytes"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const isTiFlash = "belongs to TiFlash"

// withLearners has four stores and PD. Store 2, in /store3, has only learners.
func withLearners(t *testing.T) withPDs {
	t.Parallel()
	return withPDs{t, fixtures.Mem(t, "multi4-dr-learner", fixtures.WithPD())}
}

// swap replaces bytes of a file.
func (w withPDs) swap(path, old, now string) {
	w.t.Helper()
	hurt(w.t, w.mem, path, func(b []byte) []byte {
		if !bytes.Contains(b, []byte(old)) {
			w.t.Fatalf("%s has no %q", path, old)
		}
		return bytes.ReplaceAll(b, []byte(old), []byte(now))
	})
}

func (w withPDs) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestTiFlashByItsLabel(t *testing.T) {
	fixtures.Long(t)
	w := withLearners(t)
	w.run(0, "recover --quick --yes --failed-stores 1,8 /store0 /store3")
	w.swap("/store3/last_tikv.toml", `host = "h3"`, `engine = "tiflash_compute"`)
	for _, line := range []string{"check", "inspect", "inspect --space", "inspect --pd-steps",
		"region", "raft-log --region 47", "mvcc --key 61", "scan --cf lock", "dump --at 1 /store0",
		"tables", "compare /store0", "collect -o /r", "recover /store0", "reset --to-ts 1",
		"mend", "clean", "mend /store0 --other-store", "tombstone --regions 47", "cut-tail --all",
		"apply-tail /store0 --from"} {
		w.run(10, line+" /store3", isTiFlash, "next: leave it out")
	}
	w.run(0, "undo --yes /store0 /store3") // what was done before the label counted
}

func TestTiFlashByItsFiles(t *testing.T) {
	w := withLearners(t)
	w.remove("/store3/last_tikv.toml")
	w.run(0, "inspect /store3")
	for proxy, dirs := range map[string][]string{
		"/tiup/flash":  {"/tiup", "/tiup/metadata", "/tiup/data"},
		"/data0/proxy": {"/data0", "/data0/db", "/data0/db/metadata", "/data0/db/data"},
	} {
		for _, dir := range dirs {
			w.must(w.mem.MkdirAll(dir, 0o755))
		}
		w.must(w.mem.Rename("/store3", proxy))
		w.run(10, "check "+proxy, isTiFlash)
		w.run(10, "check "+dirs[0], isTiFlash, "!instead")
		w.must(w.mem.Rename(proxy, "/store3"))
	}
	w.must(w.mem.MkdirAll("/store3/raft-engine", 0o755))
	w.must(fsys.WriteOutputBytes(memfs.New(w.mem), "/store3/raft-engine/ps_engine.raftlog", nil))
	w.run(10, "check /store3", isTiFlash)
}

func TestTiFlashByItsReplicas(t *testing.T) {
	w := withLearners(t)
	w.must(many.DeleteRows(memfs.New(w.mem), "/store3"))
	w.run(0, "inspect /store3")
	w.remove("/store3/last_tikv.toml")
	for _, line := range []string{"check", "recover /store0", "dump --at 1"} {
		w.run(10, line+" /store3", isTiFlash, "only learners")
	}
}

func TestTiFlashByPD(t *testing.T) {
	fixtures.Long(t)
	w := withLearners(t)
	w.run(0, "collect --quick -o /old /store0 /store3")
	w.swap("/pd/member/snap/db", "\"\n\n\x04host\x12\x02h3\"\x0c\n\x04zone\x12\x04west",
		"\"\x11\n\x06engine\x12\x07tiflash\"\x05\n\x01a\x12\x00")
	w.run(1, "plan --pd /pd --failed-stores 1,8 -o /plan /old", "tiflash-store")
	w.run(1, "recover --quick --yes --pd /pd --failed-stores 1,8 /store0 /store3", "tiflash-store")
	for _, line := range []string{"check --quick /pd", "compare --pd /pd /store0", "mend --pd /pd",
		"collect --quick --pd /pd -o /r", "inspect --pd-steps /pd"} {
		w.run(10, line+" /store3", isTiFlash)
	}
	// Nobody misses its directory.
	w.run(0, "check --quick /pd"+threeStores, "!store-absent")
	w.run(1, "recover --quick --pd /pd /store0", "stores 1, 8", "!--tiflash-stores")
	w.run(0, "recover --quick --yes --pd /pd --failed-stores 1,8 /store0")
}
