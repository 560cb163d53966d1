package etcd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	bbolt "go.etcd.io/bbolt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Any segment gives records or an error of a known class.
func FuzzLog(f *testing.F) {
	f.Add(small(f)[firstSegment][:2048])
	f.Fuzz(func(t *testing.T, data []byte) {
		mem := vfs.NewMem()
		fs := memfs.New(mem)
		if err := fsys.WriteFileSync(fs, "/0.wal", data, ""); err != nil {
			t.Fatal(err)
		}
		err := readLog(fs, []segment{{path: "/0.wal"}}, func(record) error { return nil })
		if err != nil && !errors.Is(err, errs.ErrCorrupt) {
			t.Fatal(err)
		}
	})
}

// oneFile is a file system with one file and no state: with MemFS the fuzzer finds its own inputs
// hard to repeat.
type oneFile struct {
	fsys.FS
	content []byte
}

func (o oneFile) Open(string, ...vfs.OpenOption) (vfs.File, error) {
	return contentFile{r: bytes.NewReader(o.content)}, nil
}

type contentFile struct {
	vfs.File
	r *bytes.Reader
}

func (c contentFile) Close() error                            { return nil }
func (c contentFile) ReadAt(p []byte, off int64) (int, error) { return c.r.ReadAt(p, off) }
func (c contentFile) Stat() (vfs.FileInfo, error) {
	return contentInfo{size: c.r.Size()}, nil
}

type contentInfo struct {
	vfs.FileInfo
	size int64
}

func (c contentInfo) Size() int64 { return c.size }

// Any bytes as backend give a consistent state or a typed error.
func FuzzBackend(f *testing.F) {
	// The smallest file that has all that counts, without what the library reserves behind it.
	path := filepath.Join(f.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 1024, NoFreelistSync: true})
	must(f, err)
	must(f, db.Update(func(tx *bbolt.Tx) error {
		for bucket, record := range map[string][2]string{
			"key": {"\x00\x00\x00\x00\x00\x00\x00\x05_\x00\x00\x00\x00\x00\x00\x00\x00",
				"\x0a\x0e/pd/cluster_id\x10\x05\x18\x05\x20\x01\x2a\x01x"},
			"meta":  {"consistent_index", "\x00\x00\x00\x00\x00\x00\x00\x09"},
			"lease": {"\x00\x00\x00\x00\x00\x00\x00\x03", "\x08\x03\x10\x05"},
		} {
			b, err := tx.CreateBucket([]byte(bucket))
			if err == nil {
				err = b.Put([]byte(record[0]), []byte(record[1]))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
	must(f, db.Close())
	content, err := os.ReadFile(path)
	must(f, err)
	f.Add(content[:min(len(content), 8<<10)])
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := readBackend(oneFile{content: data}, "/db", Options{})
		if err != nil {
			if !errors.Is(err, errs.ErrCorrupt) && !errors.Is(err, errs.ErrUnsupported) {
				t.Errorf("%v", err)
			}
			return
		}
		for i, kv := range s.Keys {
			if i > 0 && bytes.Compare(s.Keys[i-1].Key, kv.Key) >= 0 || kv.Create <= 0 ||
				kv.Create > kv.Mod || kv.Mod > s.Revision || kv.Version <= 0 {
				t.Fatalf("%+v at revision %d", kv, s.Revision)
			}
		}
	})
}
