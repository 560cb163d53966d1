package crypt_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const encrypted = "single-clean-stop" + fixtures.Encrypted

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t testing.TB, fs fsys.FS, name string) string {
	t.Helper()
	b, err := fsys.ReadFile(fs, name, fsys.LargeFile)
	must(t, err)
	return string(b)
}

func write(t testing.TB, fs fsys.FS, name, content string) {
	t.Helper()
	must(t, fsys.WriteFileSync(fs, name, []byte(content), ""))
	must(t, fsys.SyncDir(fs, path.Dir(name)))
}

// TestAnyRange reads and writes at any offset, also inside a block of the cipher.
func TestAnyRange(t *testing.T) {
	const seed = 20261224
	rng := rand.New(rand.NewPCG(seed, 0))
	mem := fixtures.Mem(t, encrypted)
	fs := fixtures.Disk(mem)
	want := make([]byte, 5000)
	for i := range want {
		want[i] = byte(rng.Uint32())
	}
	const name = "/data/db/000900.sst"
	write(t, fs, name, string(want))
	f, err := fs.OpenReadWrite(name, fsys.DiskWriteCategory)
	must(t, err)
	defer f.Close()
	for range 2000 {
		off := rng.IntN(len(want))
		part := make([]byte, rng.IntN(min(100, len(want)-off)+1))
		if rng.IntN(4) == 0 {
			for i := range part {
				part[i] = byte(rng.Uint32())
			}
			copy(want[off:], part)
			_, err := f.WriteAt(part, int64(off))
			must(t, err)
			continue
		}
		must(t, fsys.ReadFullAt(f, name, part, int64(off)))
		if !bytes.Equal(part, want[off:off+len(part)]) {
			t.Fatalf("seed %d: other bytes at %d", seed, off)
		}
	}
	if read(t, fs, name) != string(want) {
		t.Error("the file has other content")
	}
	if raw := read(t, memfs.New(mem), name); len(raw) != len(want) ||
		strings.Contains(raw, string(want[:16])) {
		t.Error("the file is not encrypted")
	}
}

// TestReservedSpace: zeros behind the data were never written, and stay zeros, whatever part of
// them is read.
func TestReservedSpace(t *testing.T) {
	mem := fixtures.Mem(t, encrypted)
	fs := fixtures.Disk(mem)
	const name, data = "/data/raft-engine/0000000000000900.raftlog", "sixteen bytes, and a few more"
	write(t, fs, name, data)
	write(t, memfs.New(mem), "/raw", read(t, memfs.New(mem), name)+string(make([]byte, 100)))
	must(t, mem.Rename("/raw", name))
	f, err := fs.Open(name)
	must(t, err)
	defer f.Close()
	const reserved = 32 // the first whole block behind the data
	for off := reserved; off < 128; off++ {
		for end := off + 1; end <= 128; end++ { // one byte more is in the last, incomplete block
			b := make([]byte, end-off)
			must(t, fsys.ReadFullAt(f, name, b, int64(off)))
			if len(bytes.Trim(b, "\x00")) > 0 {
				t.Fatalf("[%d, %d) is %X", off, end, b)
			}
		}
	}
	if got := read(t, fs, name); !strings.HasPrefix(got, data) {
		t.Errorf("%q", got)
	}
}

// TestMoved: a store and the directory of its write-ahead log are in other places than the
// dictionary says. New files are entered where TiKV will look for them.
func TestMoved(t *testing.T) {
	mem := fixtures.Mem(t, encrypted)
	must(t, mem.MkdirAll("/ssd/wal", 0o755))
	// The log is in the dictionary under its own directory.
	write(t, fixtures.Disk(mem), "/data/db/000901.log", "log")
	dict := read(t, memfs.New(mem), "/data/file.dict")
	d, err := crypt.Parse("file.dict", []byte(dict))
	must(t, err)
	e, _ := d.Get("/data/db/000901.log")
	must(t, mem.Rename("/data/db/000901.log", "/ssd/wal/000901.log"))
	record, err := crypt.Change("/old/wal/000901.log", &e)
	must(t, err)
	write(t, memfs.New(mem), "/data/file.dict", dict+string(record))
	must(t, mem.Rename("/data", "/copy"))

	fs := fixtures.Disk(mem)
	if _, encrypted, err := crypt.Unlock(fs, "/copy"); err != nil || !encrypted {
		t.Fatal(encrypted, err)
	}
	if got := read(t, fs, "/ssd/wal/000901.log"); got != "log" {
		t.Errorf("the log is %q", got)
	}
	write(t, fs, "/ssd/wal/000902.log", "new log")
	write(t, fs, "/copy/db/000903.sst", "new table")
	must(t, fs.MkdirAll("/ssd/wal/tikv-repair-1", 0o755))
	must(t, fs.Link("/ssd/wal/000902.log", "/ssd/wal/tikv-repair-1/000902.log"))
	again := fixtures.Disk(mem)
	if got := read(t, again, "/copy/db/000903.sst") +
		read(t, again, "/ssd/wal/tikv-repair-1/000902.log"); got != "new tablenew log" {
		t.Errorf("read %q", got)
	}
	// A path among the undo files has the names of the file's directories. Another store has them,
	// too.
	for _, name := range []string{"/copy/tikv-repair/1/tails/old/wal/000901.log",
		"/copy/tikv-repair/1/files/wal/000901.log", "/other/db/wal/000901.log"} {
		must(t, fs.MkdirAll(path.Dir(name), 0o755))
		write(t, fs, name, "a tail")
		again := fixtures.Disk(mem)
		_, _, err := crypt.Unlock(again, "/copy")
		must(t, err)
		if got := read(t, again, name) +
			read(t, again, "/ssd/wal/000901.log"); got != "a taillog" {
			t.Errorf("%s: read %q", name, got)
		}
	}
	if got := read(t, memfs.New(mem), "/other/db/wal/000901.log"); got != "a tail" {
		t.Errorf("the file of another store is encrypted: %q", got)
	}
	d, err = crypt.Load(memfs.New(mem), "/copy")
	must(t, err)
	for _, name := range []string{"/old/wal/000902.log", "/data/db/000903.sst",
		"/old/wal/tikv-repair-1/000902.log"} {
		if e, ok := d.Get(name); !ok || e.Method != crypt.AES128CTR {
			t.Errorf("%s: %+v", name, e)
		}
	}
}

// TestSpill: records that do not fit into memory lie on the disk encrypted, wherever that is.
func TestSpill(t *testing.T) {
	for archive, encrypted := range map[string]bool{encrypted: true, "single-clean-stop": false} {
		mem := fixtures.Mem(t, archive)
		fs := fixtures.Disk(mem)
		read(t, fs, "/data/last_tikv.toml")
		const name, records = "/tmp" + fsys.SpillSuffix, "the rows of a customer"
		write(t, fs, name, records)
		if got := read(t, fs, name); got != records {
			t.Errorf("%s: %q", archive, got)
		}
		if raw := read(t, memfs.New(mem), name); (raw != records) != encrypted {
			t.Errorf("%s: on the disk it is %q", archive, raw)
		}
	}
}

// TestPowerFailure cuts the power before every operation. Each file has a content that it had once,
// never noise.
func TestPowerFailure(t *testing.T) {
	const dir = "/data/db/"
	steps := []struct {
		name string
		do   func(fs fsys.FS) error
		// what the files may hold, in order, from before the step on
		want map[string][]string
	}{
		{"a new file takes the place of an old one", func(fs fsys.FS) error {
			if err := fsys.WriteFileSync(fs, dir+"1.log.tikv-repair", []byte("new"),
				""); err != nil {
				return err
			}
			return fsys.RenameSync(fs, dir+"1.log.tikv-repair", dir+"1.log")
		}, map[string][]string{"1.log": {"old", "new"}}},
		{"a plaintext file takes the place of an encrypted one", func(fs fsys.FS) error {
			return fsys.RenameSync(fs, dir+"plain.log", dir+"1.log")
		}, map[string][]string{"1.log": {"old", "plaintext"}}},
		{"an encrypted file takes the place of a plaintext one", func(fs fsys.FS) error {
			return fsys.RenameSync(fs, dir+"1.log", dir+"plain.log")
		}, map[string][]string{"plain.log": {"plaintext", "old"}}},
		{"a link, and the first name goes", func(fs fsys.FS) error {
			if err := fs.Link(dir+"1.log", dir+"2.log"); err != nil {
				return err
			}
			if err := fsys.SyncDir(fs, dir); err != nil {
				return err
			}
			return errors.Join(fs.Remove(dir+"1.log"), fsys.SyncDir(fs, dir))
		}, map[string][]string{"1.log": {"old", ""}, "2.log": {"", "old"}}},
		{"a link over an existing file fails", func(fs fsys.FS) error {
			if err := fs.Link(dir+"1.log", dir+"3.log"); !errors.Is(err, os.ErrExist) {
				return fmt.Errorf("linked: %w", err)
			}
			return nil
		}, map[string][]string{"3.log": {"other"}}},
	}
	for _, s := range steps {
		t.Run(s.name, func(t *testing.T) {
			start := fixtures.CrashMem(t, encrypted)
			write(t, fixtures.Disk(start), dir+"1.log", "old")
			write(t, fixtures.Disk(start), dir+"3.log", "other")
			write(t, memfs.New(start), dir+"plain.log", "plaintext")
			for off, cut := false, 1; !off; cut++ {
				mem := start.CrashClone(vfs.CrashCloneCfg{})
				n := 0
				power := errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
						n++
					}
					if n >= cut {
						return errors.New("the power is off")
					}
					return nil
				})
				err := s.do(fixtures.Disk(errorfs.Wrap(mem, power)))
				if off = n < cut; off {
					must(t, err)
				}
				for _, percent := range []int{0, 50, 100} {
					after := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent,
						RNG: rand.New(rand.NewPCG(1, uint64(cut)))})
					fs := fixtures.Disk(after)
					// Then without the staged file, as undo does, and after another change.
					for round := range 3 {
						for name, want := range s.want {
							got := ""
							if there, err := fsys.Exists(fs, dir+name); err != nil {
								t.Fatal(err)
							} else if there {
								got = read(t, fs, dir+name)
							}
							if !slices.Contains(want, got) {
								t.Errorf("power off at write %d, %d%%, round %d: %s is %q", cut,
									percent, round, name, got)
							}
						}
						if round == 0 {
							if err := fs.Remove(dir + "1.log.tikv-repair"); err != nil &&
								!errors.Is(err, os.ErrNotExist) {
								t.Fatal(err)
							}
							must(t, fsys.SyncDir(fs, dir))
						} else {
							write(t, fs, dir+"9.log", "later")
						}
						fs = fixtures.Disk(after)
					}
				}
			}
		})
	}
}

// BenchmarkRead reads an encrypted file; without a key it is the speed of the memory.
func BenchmarkRead(b *testing.B) {
	mem := fixtures.Mem(b, encrypted)
	fs := fixtures.Disk(mem)
	const name, size = "/data/db/000900.sst", 16 << 20
	must(b, fsys.WriteFileSync(fs, name, make([]byte, size), ""))
	f, err := fs.Open(name)
	must(b, err)
	defer f.Close()
	buf := make([]byte, 32<<10)
	b.SetBytes(size)
	for b.Loop() {
		for off := int64(0); off < size; off += int64(len(buf)) {
			must(b, fsys.ReadFullAt(f, name, buf, off))
		}
	}
}
