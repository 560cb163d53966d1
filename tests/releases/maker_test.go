package releases_test

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	raftjudge "github.com/tikv-repair/tikv-repair/tests/oracle/raftengine"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// source is the store whose rows the older lines of RocksDB write again.
const source = "single-raftdb"

// part is a selection of the source's rows: every eighth row, and every row that facts.json names.
type part map[string]bool

func newPart(t *testing.T) part {
	p, f := part{}, fixtures.Facts(t, source)
	for _, l := range f.Locks {
		for _, k := range append(l.Keys, l.Primary) {
			p[string(k)] = true
		}
	}
	for _, o := range f.OverlappedRollback {
		p[string(o.Key)] = true
	}
	return p
}

func number(key []byte) uint32 {
	h := fnv.New32a()
	h.Write(key)
	return h.Sum32()
}

func (p part) has(user []byte) bool { return p[string(user)] || number(user)%8 == 0 }

// lines keeps the lines of a file whose field n, in hexadecimal, is a key of the part.
func (p part) lines(file []byte, n int) []byte {
	var out []byte
	for line := range bytes.Lines(file) {
		var key []byte
		fmt.Sscanf(string(bytes.Split(bytes.TrimSpace(line), []byte("\t"))[n]), "%X", &key)
		if p.has(key) {
			out = append(out, line...)
		}
	}
	return out
}

// rows returns the records of a database that belong to the part.
func rows(t *testing.T, p part, db *rocks.DB) []oracle.Op {
	t.Helper()
	var out []oracle.Op
	for _, cf := range db.Names() {
		v, err := db.CF(cf).NewStream(nil, nil, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			key := bytes.Clone(v.User())
			if key[0] == mvcc.DataPrefix {
				row := key
				if cf != scan.CFLock {
					row, _, _ = mvcc.SplitKey(key)
				}
				user, err := mvcc.UserKey(row)
				must(t, err)
				if !p.has(user) {
					continue
				}
			}
			out = append(out, oracle.Op{Do: "put", CF: cf, Key: key, Value: bytes.Clone(v.Value())})
		}
		must(t, v.Err())
		must(t, v.Close())
	}
	return out
}

// short leaves of each raft log only its last entry, and says so in the apply states.
func short(t *testing.T, s *scan.Store, kv, raft []oracle.Op) []oracle.Op {
	t.Helper()
	last := map[uint64]uint64{}
	for _, r := range s.Regions {
		raw, _, err := s.Raft.RaftState(r.ID)
		must(t, err)
		state, err := raftstate.ParseRaftLocalState(raw)
		must(t, err)
		last[r.ID] = state.LastIndex
	}
	var out []oracle.Op
	for _, o := range raft {
		kind, region, index, _ := raftstate.ParseLocalKey(o.Key)
		if kind == raftstate.KeyRaftLog && index+1 == last[region] {
			e, err := raftstate.ParseEntry(o.Value)
			must(t, err)
			i := slices.IndexFunc(kv, func(o oracle.Op) bool {
				return bytes.Equal(o.Key, raftstate.ApplyStateKey(region))
			})
			a, err := raftstate.ParseRaftApplyState(kv[i].Value)
			must(t, err)
			a, err = a.WithTruncated(raftstate.TruncatedState{Index: index, Term: e.Term})
			must(t, err)
			kv[i].Value = a.Raw
		}
		if kind != raftstate.KeyRaftLog || index == last[region] {
			out = append(out, o)
		}
	}
	return out
}

// life turns rows into what a store lives through: half of the rows are compacted, others are
// flushed, the rest stays in the write-ahead log. Newer files hide older copies of some rows, and
// delete the locks of some commits.
func life(rows []oracle.Op) []oracle.Op {
	var out []oracle.Op
	age := func(o oracle.Op) int { return int(number(o.Key) >> 8 % 4) }
	slices.SortStableFunc(rows, func(a, b oracle.Op) int { return cmp.Compare(age(a), age(b)) })
	locks, families := map[string]bool{}, []string{}
	for _, o := range rows {
		locks[string(o.Key)] = o.CF == scan.CFLock
		if !slices.Contains(families, o.CF) {
			families = append(families, o.CF)
		}
	}
	done := 0
	for i, do := range []string{"compact", "compact", "flush", ""} {
		for ; done < len(rows) && age(rows[done]) == i; done++ {
			out = append(out, rows[done])
			if lock, ok := lockOf(rows[done]); ok && !locks[string(lock.Key)] {
				out = append(out, oracle.Op{Do: "del", CF: lock.CF, Key: lock.Key})
			}
		}
		for _, o := range rows[done:] {
			if lock, ok := lockOf(o); i == 0 && ok && !locks[string(lock.Key)] {
				out = append(out, lock)
			} else if i == 0 && number(o.Key)>>16%5 == 0 {
				out = append(out, o)
			}
		}
		for _, cf := range families {
			if do != "" {
				out = append(out, oracle.Op{Do: do, CF: cf})
			}
		}
	}
	return out
}

// lockOf returns the lock that a commit record has replaced.
func lockOf(o oracle.Op) (oracle.Op, bool) {
	row, _, ok := mvcc.SplitKey(o.Key)
	if o.CF != scan.CFWrite || !ok {
		return oracle.Op{}, false
	}
	w, err := mvcc.ParseWrite(o.Value)
	if err != nil || w.Type != mvcc.WritePut {
		return oracle.Op{}, false
	}
	user, err := mvcc.UserKey(row)
	lock := mvcc.Lock{Type: mvcc.LockPut, Primary: user, StartTS: w.StartTS, TTL: 3000,
		ShortValue: w.ShortValue, HasShortValue: w.HasShortValue}
	return oracle.Op{Do: "put", CF: scan.CFLock, Key: row, Value: records.Lock(lock)}, err == nil
}

// made are the stores of older releases, by the name of their archive. The raft log is in
// raft-engine, with a version of its files, or in a RocksDB.
var made = map[string]struct {
	rocks      oracle.Version
	raftEngine string
}{
	"rocksdb-6.4":            {oracle.V6_4, ""},           // TiKV 5.4
	"rocksdb-6.4-raftengine": {oracle.V6_4, "version=1"},  // 6.1
	"rocksdb-6.29":           {oracle.V6_29, "version=2"}, // 6.5 to 8.1
}

// makeRaft writes the raft log as TiKV does: the entries of a region, and its state under "R".
func makeRaft(t *testing.T, dir, version string, raft []oracle.Op) {
	t.Helper()
	var script strings.Builder
	for _, o := range raft {
		if kind, region, _, _ := raftstate.ParseLocalKey(o.Key); kind == raftstate.KeyRaftLog {
			fmt.Fprintf(&script, "entries %d %x\n", region, o.Value)
		} else {
			fmt.Fprintf(&script, "put %d %x %x\nwrite\n", region, "R", o.Value)
		}
	}
	_, err := raftjudge.Run(t, filepath.Join(t.TempDir(), "none"), dir, script.String(), version,
		"recycle=false")
	must(t, err)
}

// The archives of the older lines are what these lines write. With UPDATE_FIXTURES=1 the test
// writes them anew, else it compares the rows.
func TestMadeStores(t *testing.T) {
	oracle.Available(t, oracle.V6_4, oracle.V6_29)
	raftjudge.Available(t)
	p := newPart(t)
	s, err := scan.Open(memfs.New(fixtures.Mem(t, source)), "/data", scan.Options{})
	must(t, err)
	defer s.Close()
	kv, raft := rows(t, p, s.DB), rows(t, p, s.RaftDB)
	raft = short(t, s, kv, raft)
	for name, m := range made {
		dir := t.TempDir()
		data := filepath.Join(dir, "data")
		must(t, os.MkdirAll(filepath.Join(data, "import"), 0o755))
		oracle.Make(t, m.rocks, filepath.Join(data, "db"), s.DB.Names(), life(slices.Clone(kv)))
		if m.raftEngine == "" {
			oracle.Make(t, m.rocks, filepath.Join(data, "raft"), s.RaftDB.Names(),
				life(slices.Clone(raft)))
		} else {
			makeRaft(t, filepath.Join(data, "raft-engine"), m.raftEngine, raft)
		}
		if os.Getenv("UPDATE_FIXTURES") == "1" {
			pack(t, p, name, dir)
			continue
		}
		got, err := scan.Open(fsys.NewOS(), data, scan.Options{})
		must(t, err)
		mem, err := scan.Open(memfs.New(fixtures.Mem(t, name)), "/data", scan.Options{})
		must(t, err)
		same(t, name, rowsOf(t, got.DB), rowsOf(t, mem.DB))
		same(t, name+", raft log", logsOf(t, got), logsOf(t, mem))
		must(t, got.Close())
		must(t, mem.Close())
	}
}

var infoLog = regexp.MustCompile(`^LOG(\.old.*)?$`)

// pack writes the archive of a store that was made in dir.
func pack(t *testing.T, p part, name, dir string) {
	t.Helper()
	home := "/srv/tikv/" + name
	files := map[string][]byte{
		"data/last_tikv.toml": []byte(fmt.Sprintf(`[storage]
data-dir = %q

[rocksdb]
wal-dir = ""

[raftstore]
raftdb-path = %q

[raftdb]
wal-dir = ""

[raft-engine]
enable = %v
dir = %q
`, home, home+"/raft", made[name].raftEngine != "", home+"/raft-engine")),
		"facts.json":  fixtures.File(t, source, "facts.json"),
		"history.tsv": p.lines(fixtures.File(t, source, "history.tsv"), 3),
	}
	for ts, b := range fixtures.Expect(t, source) {
		files["expect/"+ts+".tsv"] = p.lines(b, 0)
	}
	var dirs []string
	must(t, filepath.WalkDir(dir, func(file string, d os.DirEntry, err error) error {
		rel, _ := filepath.Rel(dir, file)
		switch {
		case err != nil || rel == ".":
		case d.IsDir():
			dirs = append(dirs, rel)
		case !infoLog.MatchString(d.Name()):
			files[rel], err = os.ReadFile(file)
			if strings.HasPrefix(d.Name(), "OPTIONS-") { // it names its own directory
				files[rel] = bytes.ReplaceAll(files[rel], []byte(filepath.Join(dir, "data")),
					[]byte(home))
			}
		}
		return err
	}))
	var out bytes.Buffer
	z, err := zstd.NewWriter(&out, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	must(t, err)
	w := tar.NewWriter(z)
	for _, d := range append(dirs, "expect") {
		must(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: d + "/", Mode: 0o755}))
	}
	for _, f := range sorted(files) {
		must(t, w.WriteHeader(&tar.Header{Name: f, Mode: 0o644, Size: int64(len(files[f]))}))
		_, err := w.Write(files[f])
		must(t, err)
	}
	must(t, w.Close())
	must(t, z.Close())
	root, err := fixtures.ModuleRoot()
	must(t, err)
	must(t, os.WriteFile(filepath.Join(root, "tests", "fixtures", name+".tar.zst"), out.Bytes(),
		0o644))
}
