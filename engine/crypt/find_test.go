package crypt_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// TestFindKeys: without file.dict, or with a wrong byte in it, the key of each file is found from
// the file itself.
func TestFindKeys(t *testing.T) {
	for _, archive := range []string{"single-encrypted", "v857-encrypted", "v857-encrypted-sm4"} {
		mem := fixtures.Mem(t, archive)
		fs := memfs.New(mem)
		whole, err := crypt.Load(fs, "/data")
		must(t, err)
		want := inData(whole)
		if archive == "single-encrypted" { // it has no table that names its identity
			delete(want, "/data/db/IDENTITY")
		}
		dict := read(t, fs, whole.Path)
		step := len(dict) / 400
		for at := 0; at < len(dict); at += step {
			if at == 0 {
				must(t, mem.Remove(whole.Path))
			} else if !fixtures.Takes(at/step, 33) {
				continue
			} else {
				b := []byte(dict)
				b[at] ^= 0x21
				write(t, fs, whole.Path, string(b))
			}
			// TiKV ignores a damaged last record. If no file needs it, nothing is damaged.
			known, _ := crypt.Load(fs, "/data")
			last := known != nil && known.Torn > 0
			got, encrypted, err := crypt.Unlock(fixtures.Disk(mem), "/data")
			must(t, err)
			if !encrypted || got.Damage == nil && !last {
				t.Errorf("%s, byte %d: encrypted: %v, damage: %v", archive, at, encrypted,
					got.Damage)
			}
			found := inData(got)
			for name, e := range want {
				if d := cmp.Diff(e, found[name]); d != "" {
					t.Errorf("%s, byte %d: %s: %s", archive, at, name, d)
				}
			}
		}
	}
}

// TestWrongKeyByte: one byte of key.dict is wrong. The store can be read, and the next change of
// the store writes the right byte.
func TestWrongKeyByte(t *testing.T) {
	const name = "/data/key.dict"
	mem := fixtures.Mem(t, "v857-encrypted")
	fs := memfs.New(mem)
	whole := read(t, fs, name)
	for at := range fixtures.Every(5, 0, len(whole)-1) {
		b := []byte(whole)
		b[at] ^= 0x93
		if at > 0 && at < 4 {
			continue // TiKV ignores these bytes
		}
		write(t, fs, name, string(b))
		disk := fixtures.Disk(mem)
		d, _, err := crypt.Unlock(disk, "/data")
		must(t, err)
		if d.Damage == nil {
			t.Errorf("byte %d: no damage", at)
		}
		write(t, disk, "/data/db/000099.sst", "a change writes the dictionaries")
		if read(t, fs, name) != whole {
			t.Errorf("byte %d is still wrong", at)
		}
	}
	b := []byte(whole)
	b[50], b[90] = b[50]^1, b[90]^1
	write(t, fs, name, string(b))
	if _, _, err := crypt.Unlock(fixtures.Disk(mem), "/data"); !errors.Is(err, errs.ErrCorrupt) {
		t.Errorf("two wrong bytes: %v", err)
	}
}

// inData returns the entries of a dictionary by the paths that they have in /data.
func inData(d *crypt.Dict) map[string]crypt.Entry {
	out := map[string]crypt.Entry{}
	for _, e := range d.Entries() {
		at := max(0, strings.LastIndex(e.Path, "/db/"), strings.LastIndex(e.Path, "/raft-engine/"))
		e.Path = "/data" + e.Path[at:]
		out[e.Path] = e
	}
	return out
}

// TestFindKeysOutside: the write-ahead logs are in a directory of their own, and the dictionary
// that named it is lost.
func TestFindKeysOutside(t *testing.T) {
	const name, moved = "/data/db/000032.log", "/ssd/wal/000032.log"
	mem := fixtures.Mem(t, "v857-encrypted")
	want := read(t, fixtures.Disk(mem), name)
	must(t, mem.MkdirAll("/ssd/wal", 0o755))
	must(t, mem.Rename(name, moved))
	must(t, mem.Remove("/data/file.dict"))
	fs := fixtures.Disk(mem)
	_, _, err := crypt.Unlock(fs, "/data", "/ssd/wal")
	must(t, err)
	if read(t, fs, moved) != want {
		t.Error("the log is not decrypted")
	}
	write(t, fs, "/data/db/000099.sst", "a change writes the dictionary")
	if read(t, fixtures.Disk(mem), "/data/db/000099.sst") == "" {
		t.Error("the new dictionary cannot be read")
	}
	d, err := crypt.Load(memfs.New(mem), "/data")
	must(t, err)
	if _, there := d.Get(moved); !there {
		t.Errorf("the dictionary lacks %s", moved)
	}
}
