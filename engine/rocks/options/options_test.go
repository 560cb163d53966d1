package options_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/options"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

func load(t *testing.T, fixture, dir string) *options.Options {
	t.Helper()
	fs := fixtures.Disk(fixtures.Mem(t, fixture))
	o, damage, err := options.Load(fs, dir)
	if err != nil || damage != nil {
		t.Fatal(damage, err)
	}
	return o
}

func TestRealOptions(t *testing.T) {
	o := load(t, "single-titan", "/data/db")
	if !strings.HasSuffix(o.Path, "/OPTIONS-000015") || o.RocksDBVersion != "8.10.2" ||
		o.WALDir != "" {
		t.Errorf("%+v", o)
	}
}

// TiKV has written these files, except that of rocksdb-6.4.
func TestAPI(t *testing.T) {
	for _, c := range []struct{ archive, dir, want string }{
		{"raw-v1", "/data/db", "V1"}, // with Titan
		{"raw-v1ttl", "/data/db", "V1TTL"},
		{"raw-v2", "/data/db", "V2"},
		{"v757-only-raft-log", "/store0/db", "V1"},
		{"tablets-v2", "/data/tablets/4_187", "V1"},
		{"rocksdb-6.4", "/data/db", ""},
	} {
		if got := load(t, c.archive, c.dir).API; got != c.want {
			t.Errorf("%s: API %q, want %q", c.archive, got, c.want)
		}
	}
}

// Every OPTIONS file of every fixture parses, but not when it is cut off inside its first column
// family's header.
func TestAllRealOptions(t *testing.T) {
	n := 0
	for _, fixture := range fixtures.Names() {
		fs := fixtures.Disk(fixtures.Mem(t, fixture))
		for _, store := range fixtures.Stores(t, fixture) {
			for _, db := range []string{"db", "raft"} {
				dir := fs.PathJoin("/", store, db)
				names, err := fs.List(dir)
				if err != nil {
					continue
				}
				for _, name := range names {
					if _, ok := options.FileNumber(name); !ok {
						continue
					}
					b, err := fsys.ReadFile(fs, fs.PathJoin(dir, name), fsys.LargeFile)
					if err == nil {
						_, err = options.Parse(name, b)
					}
					if err != nil {
						t.Errorf("%s: %v", fixture, err)
					}
					if _, err = options.Parse(name, b[:len(b)*3/4]); err == nil {
						t.Errorf("%s: %s without its end is no error", fixture, name)
					}
					n++
				}
			}
		}
	}
	if n < 30 {
		t.Errorf("only %d files", n)
	}
}

const head = "[Version]\n  rocksdb_version=6.4.6\n  options_file_version=1.1\n"

func TestSyntax(t *testing.T) {
	o, err := options.Parse("OPTIONS-1", []byte("# comment\n"+head+`
[DBOptions]
  wal_dir=/srv/wal \#1 # trailing comment
[CFOptions "de\:f"]
  wal_dir=x
[TableOptions/BlockBasedTable "de\:f"]
  block_size=16384`))
	if err != nil {
		t.Fatal(err)
	}
	if o.WALDir != "/srv/wal #1" || o.RocksDBVersion != "6.4.6" {
		t.Errorf("%+v", o)
	}
}

func TestDamaged(t *testing.T) {
	for name, text := range map[string]string{
		"empty":                   "",
		"no column family":        head,
		"no version":              "[CFOptions \"default\"]\n",
		"option before a section": "a=b\n" + head,
		"no equals sign":          head + "[DBOptions]\n  nonsense\n",
		"section not closed":      head + "[CFOptions \"default\"\n",
		"unknown section":         head + "[Nonsense]\n",
		"zeros":                   head + strings.Repeat("\x00", 100),
		"encrypted":               "\x9c\x01\xfe\n\x80",
	} {
		if _, err := options.Parse("OPTIONS-1", []byte(text)); !errors.Is(err, errs.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFileNumber(t *testing.T) {
	for name, want := range map[string]uint64{
		"OPTIONS-000015": 15, "OPTIONS-1234567": 1234567, "OPTIONS-000015.dbtmp": 0, "OPTIONS-": 0,
		"OPTIONS-+5":                   0,
		"OPTIONS-99999999999999999999": 0, "MANIFEST-000001": 0,
	} {
		if got, ok := options.FileNumber(name); got != want && ok || ok != (want != 0) {
			t.Errorf("%s: %d, %v", name, got, ok)
		}
	}
}

func FuzzOptions(f *testing.F) {
	fs := fixtures.Disk(fixtures.Mem(f, "single-raftdb"))
	b, err := fsys.ReadFile(fs, "/data/raft/OPTIONS-000007", fsys.LargeFile)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(head + "[CFOptions \"a\"]\ncompression_per_level=kZSTD:kZSTD\n[TableOptions/B " +
		"\"a\"]\nblock_size=\\#5\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := options.Parse("OPTIONS-1", b); err != nil && !errors.Is(err, errs.ErrCorrupt) {
			t.Errorf("error without a class: %v", err)
		}
	})
}

// A new file has what TiKV takes from it.
func TestNew(t *testing.T) {
	b := options.New("8.10.0", []options.Family{{"default", true}, {"lock", false}})
	o, err := options.Parse("OPTIONS-000001", b)
	if err != nil || o.RocksDBVersion != "8.10.0" ||
		strings.Count(string(b), "level_compaction_dynamic_level_bytes=") != 2 {
		t.Errorf("%+v, %v:\n%s", o, err, b)
	}
}

func TestRocksDBLoadsNewFile(t *testing.T) {
	for _, version := range []string{"", "8.10.0"} {
		text := options.New(version, []options.Family{{Name: "default", DynamicBytes: true}})
		if err := oracle.LoadsOptions(t, text); err != nil {
			t.Error(err)
		}
		if err := oracle.LoadsOptions(t, text[:20]); err == nil {
			t.Error("RocksDB loads half a file")
		}
	}
}

// RocksDB refuses a file if a byte of a name or of a value has changed.
func TestChangedByte(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "single-titan"))
	b, err := fsys.ReadFile(fs, "/data/db/OPTIONS-000015", fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range [][2]string{
		{"create_if_missing=true", "create_if_missing=trqe"},
		{"max_open_files=", "max_opem_files="},
		{"\n  bytes_per_sync=1", "\n  bytes_per_sync=q"},
		{"use_fsync=false\n", "use_fsync=false "},
		{"window_bits=-14;}", "window_bits=-14;\x7f"},
		{"compression_size_percent", "compressinn_size_percent"},
		{"wal_recovery_mode=kPoint", "wal_recovery_mode=kPoilt"},
		{`[CFOptions "write"]`, `[CFOptions "wrxte"]`},
		{`[CFOptions "default"]`, `[CFOptions "defaul4"]`},
		{"rocksdb_version=8.", "rocksdb_version=8,"},
	} {
		bad := strings.Replace(string(b), change[0], change[1], 1)
		if bad == string(b) {
			t.Fatalf("the file lacks %q", change[0])
		}
		if _, err := options.Parse("OPTIONS-1", []byte(bad)); !errors.Is(err, errs.ErrCorrupt) {
			t.Errorf("%q: %v", change[1], err)
		}
	}
}
