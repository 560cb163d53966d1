package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// runWithKey runs a command on an encrypted store.
func runWithKey(t *testing.T, mem *vfs.MemFS, line string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	status = newApp(memEnv(mem, &out, &errs)).Run(context.Background(), append(
		strings.Fields(line), "--master-key-file=/master.key", "--progress=none"))
	return status, out.String(), errs.String()
}

// TestMendFileDict damages the dictionary of an encrypted store. Commands read all rows, check says
// what is wrong, and mend makes the dictionary whole.
func TestMendFileDict(t *testing.T) {
	fixtures.Long(t)
	const file = "/data/" + crypt.FileDict
	damages := []struct {
		name   string
		damage func(b []byte) []byte
	}{
		{"missing", func([]byte) []byte { return nil }},
		{"empty", func([]byte) []byte { return []byte{} }},
		{"zeros", func(b []byte) []byte { return make([]byte, len(b)) }},
		{"one byte", func(b []byte) []byte {
			b[len(b)/2] ^= 1
			return b
		}},
		{"cut", func(b []byte) []byte { return b[:len(b)-100] }},
	}
	run := 0
	for _, archive := range []string{"single-encrypted", "v857-encrypted", "v857-encrypted-sm4"} {
		whole := fixtures.CrashMem(t, archive)
		dump := fmt.Sprintf("dump --at %d /data", fixtures.Facts(t, archive).T2)
		status, rows, errs := runWithKey(t, whole, dump)
		if status != 0 || rows == "" {
			t.Fatalf("%s: exit status %d, no rows\n%s", archive, status, errs)
		}
		for _, d := range damages {
			if run++; !fixtures.Takes(run, 4) {
				continue
			}
			name := d.name
			mem := clone(whole)
			fs := memfs.New(mem)
			b, err := fsys.ReadFile(fs, file, fsys.LargeFile)
			if b = d.damage(b); b == nil {
				err = errors.Join(err, mem.Remove(file))
			} else {
				err = errors.Join(err, fsys.WriteFileSync(fs, file, b, ""))
			}
			if err != nil {
				t.Fatal(err)
			}
			status, said, _ := runWithKey(t, mem, "check /data")
			if status == 0 && archive == "single-encrypted" && name == "cut" {
				continue // these records removed files
			}
			if status != 1 || !strings.Contains(said, "error damaged-file, "+file) {
				t.Errorf("%s: %s: check: exit status %d\n%s", archive, name, status, said)
			}
			status, said, errs := runWithKey(t, mem, "mend --other-replicas=lost --yes /data")
			if status != 0 || !strings.Contains(said+errs, "~ "+file) {
				t.Errorf("%s: %s: mend: exit status %d\n%s%s", archive, name, status, said, errs)
			}
			if strings.Contains(said+errs, "Data loss") {
				t.Errorf("%s: %s: mend has lost something:\n%s%s", archive, name, said, errs)
			}
			if _, err := crypt.Load(fs, "/data"); err != nil {
				t.Errorf("%s: %s: after mend: %v", archive, name, err)
			}
			if status, said, errs = runWithKey(t, mem, "check /data"); status != 0 {
				t.Errorf("%s: %s: check after mend: %d\n%s%s", archive, name, status, said, errs)
			}
			if _, after, _ := runWithKey(t, mem, dump); after != rows {
				t.Errorf("%s: %s: the rows differ", archive, name)
			}
			if status, said, errs = runWithKey(t, mem, "undo --yes /data"); status != 0 {
				t.Errorf("%s: %s: undo: %d\n%s%s", archive, name, status, said, errs)
			}
			if _, after, _ := runWithKey(t, mem, dump); after != rows {
				t.Errorf("%s: %s: the rows differ after undo", archive, name)
			}
		}
	}
}

// TestCleanEntersKeys: TiKV finds the keys of a moved store only after clean.
func TestCleanEntersKeys(t *testing.T) {
	const archive, moved = "v857-encrypted", "moved-keys"
	mem := fixtures.Mem(t, archive)
	dump := fmt.Sprintf("dump --at %d /data", fixtures.Facts(t, archive).T2)
	_, rows, _ := runWithKey(t, mem, dump)
	run := func(want int, line, says string) {
		t.Helper()
		status, said, errs := runWithKey(t, mem, line)
		if status != want || !strings.Contains(said+errs, says) {
			t.Errorf("%s: exit status %d, not %q\n%s%s", line, status, says, said, errs)
		}
		if _, after, _ := runWithKey(t, mem, dump); after != rows {
			t.Errorf("%s: the rows differ", line)
		}
	}
	run(0, "check --quick /data", "warning "+moved)
	run(1, "check --quick --for 8.5.7 /data", "error "+moved)
	run(0, "clean --dry-run /data", "/data entered into file.dict")
	run(0, "clean --yes /data", "Done: cleaned /data")
	run(0, "check --quick --for 8.5.7 /data", "TiKV 8.5.7 will open this store")
	run(0, "undo --yes /data", "")
	d, err := crypt.Load(memfs.New(mem), "/data")
	if err != nil {
		t.Fatal(err)
	}
	if _, there := d.Get("/data/db/000032.log"); !there {
		t.Error("undo has taken the keys back")
	}
	// The store moves once more. It has no last_tikv.toml now.
	if err := errors.Join(mem.Remove("/data/last_tikv.toml"), mem.Rename("/data", "/b"),
		mem.MkdirAll("/data", 0o755)); err != nil {
		t.Fatal(err)
	}
	dump = strings.ReplaceAll(dump, "/data", "/b")
	run(0, "clean --yes /b", "/b entered into file.dict")
	run(0, "clean --yes /b", "Nothing to do")
}

// A blob file with a wrong byte is damaged, not missing.
func TestDamagedBlobFile(t *testing.T) {
	const file = "/data/db/titandb/000005.blob"
	mem := fixtures.Mem(t, "single-titan")
	fs := memfs.New(mem)
	b, err := fsys.ReadFile(fs, file, fsys.LargeFile)
	if err == nil {
		b[len(b)/2] ^= 1
		err = fsys.WriteFileSync(fs, file, b, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	_, said, errs := runWithKey(t, mem, "mend --other-replicas=lost --dry-run /data")
	if said += errs; !strings.Contains(said, file) || strings.Contains(said, "not on disk") {
		t.Error(said)
	}
}

// Nobody can mend key.dict, and PD has other members: the error names this step.
func TestDamageElsewhere(t *testing.T) {
	mem := fixtures.Mem(t, "v857-encrypted")
	fs := memfs.New(mem)
	if err := fsys.WriteFileSync(fs, "/data/key.dict", []byte("x"), ""); err != nil {
		t.Fatal(err)
	}
	status, _, errs := runWithKey(t, mem, "mend --dry-run /data")
	if status != 2 || !strings.Contains(errs, "next: restore the file from a copy of this store") {
		t.Errorf("key.dict: exit status %d\n%s", status, errs)
	}
	mem = fixtures.Mem(t, "multi5-lost3")
	fs = memfs.New(mem)
	if err := errors.Join(mem.MkdirAll("/pd/member/snap", 0o755), mem.MkdirAll("/pd/member/wal",
		0o755), fsys.WriteFileSync(fs, "/pd/member/snap/db", []byte("x"), "")); err != nil {
		t.Fatal(err)
	}
	status, _, errs = runWithKey(t, mem, "recover --failed-stores 2,7,8 --pd /pd --dry-run "+
		"/store1 /store4")
	if status != 2 || !strings.Contains(errs, "pass the directory of another PD member") {
		t.Errorf("PD: exit status %d\n%s", status, errs)
	}
}

// TestUnusedDictionaries: no file of the store is encrypted, and TiKV does not start, because it
// reads damaged dictionaries. mend takes them away.
func TestUnusedDictionaries(t *testing.T) {
	for _, names := range [][]string{{"file.dict", "key.dict"}, {"file.dict"}, {"key.dict"}} {
		mem := fixtures.Mem(t, "single-default")
		fs := memfs.New(mem)
		for _, name := range names {
			if err := fsys.WriteFileSync(fs, "/data/"+name, nil, ""); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range []struct {
			status int
			line   string
		}{{1, "check --quick /data"}, {0, "mend --yes /data"}, {0, "check --quick /data"},
			{0, "undo --yes /data"}, {0, "check --quick /data"}} {
			if status, said, errs := runWithKey(t, mem, c.line); status != c.status {
				t.Errorf("%v: %s: exit status %d\n%s%s", names, c.line, status, said, errs)
			}
		}
		for _, name := range names {
			if there, err := fsys.Exists(fs, "/data/"+name); there || err != nil {
				t.Errorf("%s is still there: %v", name, err)
			}
		}
	}
}
