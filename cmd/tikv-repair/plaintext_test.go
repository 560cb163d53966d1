package main

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// tappedDisk remembers all bytes that reach the disk, also those of files that are deleted later.
type tappedDisk struct {
	fsys.FS
	mu      sync.Mutex
	written map[string][]byte
	// failing is a suffix of the files that cannot be created; "": none.
	failing string
}

func (d *tappedDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if d.failing != "" && strings.HasSuffix(name, d.failing) {
		return nil, syscall.EIO
	}
	f, err := d.FS.Create(name, c)
	return tappedFile{f, d, name}, err
}

func (d *tappedDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory,
	o ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, c, o...)
	return tappedFile{f, d, name}, err
}

type tappedFile struct {
	vfs.File
	disk *tappedDisk
	name string
}

func (f tappedFile) tap(b []byte) []byte {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.written[f.name] = append(f.disk.written[f.name], b...)
	return b
}

func (f tappedFile) Write(b []byte) (int, error) { return f.File.Write(f.tap(b)) }

func (f tappedFile) WriteAt(b []byte, off int64) (int, error) {
	return f.File.WriteAt(f.tap(b), off)
}

var (
	hexRun    = regexp.MustCompile(`[0-9a-fA-F]{16,}`)
	base64Run = regexp.MustCompile(`[0-9a-zA-Z+/]{12,}`)
)

// decodings returns a text, and what its parts mean as hex or base64, from each offset. It also
// looks into a packed plan.
func decodings(text []byte) [][]byte {
	all := [][]byte{text}
	for _, run := range hexRun.FindAll(text, -1) {
		for skip := range 2 {
			b, _ := hex.AppendDecode(nil, run[skip:]) // an odd end is no error here
			all = append(all, b)
		}
	}
	for _, run := range base64Run.FindAll(text, -1) {
		for skip := range 4 {
			b, _ := base64.RawStdEncoding.AppendDecode(nil, run[skip:])
			all = append(all, b)
		}
		b, _ := base64.RawStdEncoding.AppendDecode(nil, run)
		if packed, err := plan.DecodePlan(b); err == nil {
			all = append(all, decodings(must(packed.Encode()))...)
		}
	}
	return all
}

// secretCluster is three stores in memory, whose values must not reach the disk.
type secretCluster struct {
	t    *testing.T
	mem  *vfs.MemFS
	disk *tappedDisk
	// secrets are the first and the last bytes of all values.
	secrets map[[secretBytes]byte]bool
}

const (
	secretBytes  = 8
	secretStores = " /store0 /store1 /store2"
	withKey      = " --master-key-file /master.key"
)

func newSecretCluster(t *testing.T, fixture string, isEncrypted bool,
	damage func(*testing.T, fsys.FS)) *secretCluster {
	c := &secretCluster{t: t, mem: fixtures.Mem(t, fixture), secrets: map[[secretBytes]byte]bool{}}
	fs := memfs.New(c.mem)
	damage(t, fs)
	for _, commit := range fixtures.History(t, fixture) {
		if len(commit.Value) >= secretBytes {
			c.secrets[[secretBytes]byte(commit.Value)] = true
			c.secrets[[secretBytes]byte(commit.Value[len(commit.Value)-secretBytes:])] = true
		}
	}
	if isEncrypted {
		for _, dir := range strings.Fields(secretStores) {
			fixtures.Encrypt(t, c.mem, dir)
		}
	}
	key := fmt.Appendf(nil, "%x\n", fixtures.MasterKey)
	if err := fsys.WriteFileSync(fs, "/master.key", key, ""); err != nil {
		t.Fatal(err)
	}
	c.disk = &tappedDisk{FS: fs, written: map[string][]byte{}}
	return c
}

func (c *secretCluster) want(status int, line string) string {
	c.t.Helper()
	var out, talk bytes.Buffer
	e := memEnv(c.mem, &out, &talk)
	e.FS, e.CacheDir = c.disk, "/cache"
	got := newApp(e).Run(c.t.Context(), strings.Fields(line+" --log-file /log"))
	if got != status {
		c.t.Fatalf("%s: status %d, want %d\n%s%s", line, got, status, &out, &talk)
	}
	return out.String()
}

// leaks returns the names of the written files that have a value in any form.
func (c *secretCluster) leaks() []string {
	names := map[string]bool{}
	for name, content := range c.disk.written {
		for _, b := range decodings(content) {
			for i := 0; i+secretBytes <= len(b); i++ {
				if c.secrets[[secretBytes]byte(b[i:])] {
					names[path.Base(name)] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// changeRow calls change for the nth row of a store whose newest version has a short value.
func changeRow(t *testing.T, fs fsys.FS, dir string, n int, change func(*mvcc.Write) ikey.Kind) {
	shop.Write(t, fs, dir, func(s *scan.Store, ov *rocks.Overlay) {
		in := must(s.DB.CF(scan.CFWrite).NewStream([]byte("zt"), []byte("zu"), nil))
		defer in.Close()
		var previous []byte
		for ok := in.First(); ok; ok = in.Next() {
			key := bytes.Clone(in.User())
			row, w := key[:len(key)-8], must(mvcc.ParseWrite(bytes.Clone(in.Value())))
			isNewest := !bytes.Equal(row, previous)
			previous = row
			if !isNewest || len(w.ShortValue) <= secretBytes {
				continue
			}
			if n--; n < 0 {
				var value []byte
				kind := change(&w)
				if kind == ikey.KindPut {
					value = w.Append(nil)
				}
				if err := ov.Add(scan.CFWrite, kind, key, value); err != nil {
					t.Fatal(err)
				}
				return
			}
		}
		t.Fatal("the store has too few rows")
	})
}

// loseRows takes another row from each replica of a region, so that a repair must combine them.
func loseRows(t *testing.T, fs fsys.FS) {
	for i, dir := range strings.Fields(secretStores) {
		changeRow(t, fs, dir, i, func(*mvcc.Write) ikey.Kind { return ikey.KindDelete })
	}
}

func flipValue(t *testing.T, fs fsys.FS) {
	changeRow(t, fs, "/store1", 0, func(w *mvcc.Write) ikey.Kind {
		w.ShortValue[len(w.ShortValue)-1] ^= 1
		return ikey.KindPut
	})
}

func TestNoFileHasPlaintextOfAnEncryptedStore(t *testing.T) {
	t.Parallel()
	noDamage := func(*testing.T, fsys.FS) {}
	for _, c := range []struct {
		name, fixture string
		damage        func(*testing.T, fsys.FS)
		repair        string
		// exposed is a file that has values if the stores are not encrypted. It tests the search.
		exposed string
	}{
		{"rows are combined", "v857-power3", loseRows, "recover", "plan.json.tmp"},
		{"a value differs", "v857-power3", flipValue, "recover", "plan.json.tmp"},
		{"log entries are copied", "v857-power3-nosst", noDamage, "recover", "plan.json.tmp"},
		{"a rewind spills", "v857-power3", noDamage, "reset --memory 20KiB --safe-point 1 " +
			"--force=most-rows-lost --to-ts 471206264797134849", fsys.SpillSuffix},
	} {
		for _, isEncrypted := range []bool{true, false} {
			t.Run(fmt.Sprint(c.name, ", encrypted ", isEncrypted), func(t *testing.T) {
				t.Parallel()
				w := newSecretCluster(t, c.fixture, isEncrypted, c.damage)
				w.want(0, c.repair+" --yes --html /page.html"+withKey+secretStores)
				w.want(0, "status"+secretStores)
				w.want(0, "discard --yes --force=rows-not-saved,old-data-unread"+withKey+secretStores)
				leaks := w.leaks()
				isExposed := func(name string) bool { return strings.HasSuffix(name, c.exposed) }
				if isEncrypted && leaks != nil ||
					!isEncrypted && !slices.ContainsFunc(leaks, isExposed) {
					t.Errorf("these files have values: %q", leaks)
				}
			})
		}
	}
}

// The rows are only in the encrypted part of plan.json when the repair is interrupted.
func TestEncryptedPlanIsContinued(t *testing.T) {
	t.Parallel()
	const repair, id = "recover --yes" + withKey + secretStores, "recover-20260102T150405Z-000000"
	sound := newSecretCluster(t, "v857-power3", true, func(*testing.T, fsys.FS) {})
	rows := sound.want(0, "dump --at 471206272451739649"+withKey+secretStores)
	for _, way := range []string{"recover", "apply", "undo"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			w := newSecretCluster(t, "v857-power3", true, loseRows)
			w.disk.failing = ".sst.tikv-repair"
			w.want(3, repair)
			w.disk.failing = ""
			if out := w.want(0, "status"+secretStores); !strings.Contains(out, "recover") {
				t.Errorf("status, without the key: %s", out)
			}
			switch way {
			case "undo":
				w.want(0, "undo --yes"+withKey+secretStores)
				w.want(0, "discard --yes --plan-id "+id+withKey+secretStores)
				w.want(0, repair)
			case "apply":
				const file = "/store0/tikv-repair/" + id + "/plan.json"
				if err := vfs.Copy(w.mem, file, "/plan.json"); err != nil {
					t.Fatal(err)
				}
				w.want(2, "apply --yes --plan /plan.json"+withKey+secretStores)
				w.want(0, "apply --yes --plan "+file+withKey+secretStores)
			default:
				w.want(0, repair)
			}
			if got := w.want(0, "dump --at 471206272451739649"+withKey+secretStores); got != rows {
				t.Error("the rows differ from those before the damage")
			}
			if leaks := w.leaks(); leaks != nil {
				t.Errorf("these files have values: %q", leaks)
			}
		})
	}
}

func TestResumeWritesNoPlaintext(t *testing.T) {
	t.Parallel()
	const stores = withKey + " /store0 /store1"
	w := newSecretCluster(t, "multi5-lost3", true, func(*testing.T, fsys.FS) {})
	if err := fixtures.ClonePath(fixtures.Mem(t, "multi5-lost3", fixtures.WithPD()), w.mem,
		"/pd"); err != nil {
		t.Fatal(err)
	}
	w.want(0, "recover --yes --failed-stores=1,5,9 --pd /pd"+stores)
	w.want(0, "resume --yes --state /state --pd-url "+playPD(t).URL+stores)
	if leaks := w.leaks(); leaks != nil || w.disk.written["/state.tmp"] == nil {
		t.Errorf("the state was not written, or these files have values: %q", leaks)
	}
}
