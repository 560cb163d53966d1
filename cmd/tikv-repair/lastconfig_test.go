package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// cleaned is a store in /data that has lost last_tikv.toml, as after clean and discard.
type cleaned struct {
	*testing.T
	mem *vfs.MemFS
}

func newCleaned(t *testing.T, archive string) cleaned {
	c := cleaned{t, fixtures.CrashMem(t, archive)}
	c.remove("/data", "last_tikv.toml")
	return c
}

// each calls fn for the files of dir whose names begin with prefix.
func (c cleaned) each(dir, prefix string, fn func(path string) error) {
	c.Helper()
	names, err := c.mem.List(dir)
	for _, n := range names {
		if err == nil && strings.HasPrefix(n, prefix) {
			err = fn(dir + "/" + n)
		}
	}
	if err != nil {
		c.Fatal(err)
	}
}

func (c cleaned) remove(dir, prefix string) { c.Helper(); c.each(dir, prefix, c.mem.Remove) }

// editOptions replaces the matches of a pattern in the OPTIONS files.
func (c cleaned) editOptions(pattern, with string) {
	c.Helper()
	fs := memfs.New(c.mem)
	c.each("/data/db", "OPTIONS-", func(path string) error {
		b, err := fsys.ReadFile(fs, path, fsys.LargeFile)
		if err != nil {
			return err
		}
		b = regexp.MustCompile(pattern).ReplaceAll(b, []byte(with))
		return fsys.WriteFileSync(fs, path, b, "")
	})
}

// configure writes /tikv.toml.
func (c cleaned) configure(text string) {
	c.Helper()
	if err := fsys.WriteFileSync(memfs.New(c.mem), "/tikv.toml", []byte(text), ""); err != nil {
		c.Fatal(err)
	}
}

// want runs a command on the store, and returns its output. A text with "!" must not be printed.
func (c cleaned) want(status int, line string, texts ...string) string {
	c.Helper()
	got := read(c.T, c.mem, line, "/data")
	all := got.out + got.talk
	ok := got.status == status
	for _, text := range texts {
		text, isAbsent := strings.CutPrefix(text, "!")
		ok = ok && strings.Contains(all, text) != isAbsent
	}
	if !ok {
		c.Errorf("%s: status %d, want %d and %q\n%s\n%.1500s", line, got.status, status, texts,
			got.talk, got.out)
	}
	return got.out
}

const checkConfig = "check --quick --config /tikv.toml"

func TestTTLWithoutLastConfig(t *testing.T) {
	const on, off = "[storage]\nenable-ttl = true\n", "[storage]\n"
	for _, archive := range []string{"raw-v1ttl", "raw-v1"} {
		right, wrong := on, off
		if archive == "raw-v1" {
			right, wrong = off, on
		}
		rows := read(t, fixtures.Mem(t, archive), "dump /data").out
		for name, prepare := range map[string]func(cleaned){
			"as it is": func(cleaned) {},
			"OPTIONS of RocksDB 6.4": func(c cleaned) {
				c.editOptions(`(?m)^ *table_properties_collectors=.*\n`, "")
			},
		} {
			t.Run(archive+", "+name, func(t *testing.T) {
				c := newCleaned(t, archive)
				prepare(c)
				if c.want(0, "dump", "!warning") != rows {
					t.Error("dump prints other rows")
				}
				c.configure(wrong)
				c.want(1, checkConfig, "error refused-setting", "set storage.enable-ttl = ")
				c.configure(right)
				c.want(0, checkConfig, "!enable-ttl")
			})
		}
	}
}

// The first SST of a store, which mend makes from the write-ahead log, has TiKV's TTL collector.
func TestMendKeepsTTL(t *testing.T) {
	c := newCleaned(t, "raw-v1ttl")
	c.remove("/data/db", "MANIFEST-")
	c.want(0, "mend --yes")
	s, err := scan.Open(memfs.New(c.mem), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	cf := s.DB.CF(scan.CFDefault)
	r, done, err := cf.Table(cf.Files()[0].FileMeta)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	if p := r.Props(); p.User["tikv.min_expire_ts"] == "" {
		t.Errorf("the SST has no expiry times; its collectors are %s", p.Collectors)
	}
}

func TestOtherFactsWithoutLastConfig(t *testing.T) {
	loseIdentity := func(c cleaned) {
		if err := many.Delete(memfs.New(c.mem), "/data",
			report.Record{CF: scan.CFDefault, Key: raftstate.StoreIdentKey()}); err != nil {
			c.Fatal(err)
		}
	}
	t.Run("TTL that no file tells", func(t *testing.T) {
		c := newCleaned(t, "raw-v1ttl")
		c.editOptions(`compaction_filter_factory=.*`, "compaction_filter_factory=nullptr") // ldb
		c.want(0, "dump", "nothing tells whether it has TTL")
		c.configure("[storage]\nenable-ttl = true\n")
		c.want(0, checkConfig, "Not checked: storage.enable-ttl")
	})
	t.Run("API version without an identity", func(t *testing.T) {
		c := newCleaned(t, "raw-v2")
		rows := c.want(0, dumpAll)
		loseIdentity(c)
		if got := read(t, c.mem, dumpAll, "/data"); got.out != rows {
			t.Errorf("dump prints other rows\n%s", got.talk)
		}
		c.remove("/data/db", "OPTIONS-")
		c.want(2, dumpAll, "nothing tells whether it has API V2", "dynamic-level-bytes")
	})
	t.Run("wal-dir", func(t *testing.T) {
		c := newCleaned(t, "raw-v1")
		if err := c.mem.MkdirAll("/wal", 0o755); err != nil {
			t.Fatal(err)
		}
		c.each("/data/db", "000004.log", func(path string) error {
			return c.mem.Rename(path, "/wal/000004.log")
		})
		c.editOptions(`\[DBOptions\]\n`, "[DBOptions]\n  wal_dir=/wal\n")
		c.configure("[storage]\n")
		c.want(1, checkConfig+" --for 9.0.0", `set rocksdb.wal-dir = "/wal"`)
		c.configure("[rocksdb]\nwal-dir = \"/wal\"\n")
		c.want(0, checkConfig+" --for 9.0.0", "!refused-setting")
	})
	t.Run("SM4", func(t *testing.T) {
		c := newCleaned(t, "v857-encrypted-sm4")
		c.want(1, "check --quick --verbose --for 6.1.7 --master-key-file /master.key", "SM4")
	})
	t.Run("settings of raft-engine", func(t *testing.T) {
		c := newCleaned(t, "raw-v1")
		c.want(0, "check --quick", "Not checked: settings such as raft-engine.spill-dir")
		c.configure("[raft-engine]\nrecovery-mode = \"tolerate-any-corruption\"\n")
		c.want(0, checkConfig, "!spill-dir")
		c.want(0, "inspect --config /tikv.toml", "tolerate-any-corruption")
	})
}
