package promise

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// archive is a file in the directory of a release. It contains one directory for each scene, with
// the files that differ from the fixture of the scene. Most of their content is in the fixtures,
// too: so the fixtures are the dictionary of the compression.
type archive struct {
	file   string
	scenes []scene

	once sync.Once
	dict []byte
}

const (
	dictID = 1
	window = 32 << 20
	// typeDeleted is the type of an entry for a file of the fixture that the release has deleted.
	typeDeleted = tar.TypeChar
)

// begun has the repairs that each release has begun.
var begun = &archive{file: "stored.tar.zst", scenes: scenes}

// releases returns the releases that have this archive.
func (a *archive) releases(t testing.TB) []string {
	found, err := filepath.Glob(filepath.Join("*", a.file))
	if err != nil || len(found) == 0 {
		t.Fatalf("no release has %s: %v", a.file, err)
	}
	for i, file := range found {
		found[i] = filepath.Dir(file)
	}
	return found
}

// dictionary returns the content of all stores in the scenes. The zeros at the end of preallocated
// files are left out. Compressed data refer to it from its end, so the content for a new scene must
// come first: then the archives of earlier releases can still be read.
func (a *archive) dictionary(t testing.TB) []byte {
	a.once.Do(func() {
		for _, s := range a.scenes {
			fs := fixtures.Mem(t, s.fixture)
			for _, dir := range s.stores {
				for _, name := range files(t, fs, "/"+dir) {
					b, err := fsys.ReadFile(memfs.New(fs), name, fsys.LargeFile)
					must(t, err)
					a.dict = append(a.dict, bytes.TrimRight(b, "\x00")...)
				}
			}
		}
	})
	return a.dict
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// files returns the paths of all files below dir, sorted.
func files(t testing.TB, fs vfs.FS, dir string) (out []string) {
	names, err := fs.List(dir)
	must(t, err)
	slices.Sort(names)
	for _, n := range names {
		p := fs.PathJoin(dir, n)
		st, err := fs.Stat(p)
		must(t, err)
		if st.IsDir() {
			out = append(out, files(t, fs, p)...)
		} else {
			out = append(out, p)
		}
	}
	return out
}

// load returns the stores of a scene as a release has left them.
func (a *archive) load(t testing.TB, release string, s scene) *vfs.MemFS {
	t.Helper()
	fs := fixtures.Mem(t, s.fixture)
	a.entries(t, release, s.name, func(h *tar.Header, b []byte) {
		name := "/" + strings.TrimPrefix(h.Name, s.name+"/")
		if h.Typeflag == typeDeleted {
			must(t, fs.Remove(name))
			return
		}
		must(t, fs.MkdirAll(path.Dir(name), 0o755))
		if h.Typeflag == tar.TypeLink {
			must(t, fs.Link(strings.TrimPrefix(h.Linkname, s.name), name))
			return
		}
		if ok, err := fsys.Exists(memfs.New(fs), name); err != nil || ok {
			must(t, errors.Join(err, fs.Remove(name))) // a hard link may keep the old content
		}
		must(t, fsys.WriteFileSync(memfs.New(fs), name, b, ""))
	})
	return fs
}

// entries calls fn for each file that a release has stored for a scene.
func (a *archive) entries(t testing.TB, release, scene string, fn func(*tar.Header, []byte)) {
	t.Helper()
	f, err := os.Open(filepath.Join(release, a.file))
	must(t, err)
	defer f.Close()
	z, err := zstd.NewReader(f, zstd.WithDecoderDictRaw(dictID, a.dictionary(t)),
		zstd.WithDecoderMaxWindow(window))
	must(t, err)
	defer z.Close()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, err)
		if !strings.HasPrefix(h.Name, scene+"/") {
			continue
		}
		b, err := io.ReadAll(r)
		must(t, err)
		fn(h, b)
	}
}

// save adds the files below root that differ from those below pristine. Two hard links of a file
// stay hard links.
func save(t testing.TB, w *tar.Writer, s scene, root, pristine string) {
	t.Helper()
	var same, changed []string
	for _, name := range files(t, vfs.Default, root) {
		a, err := os.ReadFile(name)
		must(t, err)
		b, err := os.ReadFile(pristine + strings.TrimPrefix(name, root))
		if err == nil && bytes.Equal(a, b) {
			same = append(same, name)
		} else {
			changed = append(changed, name)
		}
	}
	var first []os.FileInfo
	var names []string
	for i, name := range slices.Concat(same, changed) {
		st, err := os.Stat(name)
		must(t, err)
		h := &tar.Header{Name: s.name + strings.TrimPrefix(name, root), Mode: 0o644}
		link := slices.IndexFunc(first, func(f os.FileInfo) bool { return os.SameFile(f, st) })
		if link < 0 {
			first, names = append(first, st), append(names, h.Name)
		}
		if i < len(same) {
			continue
		}
		if link >= 0 {
			h.Typeflag, h.Linkname = tar.TypeLink, names[link]
			must(t, w.WriteHeader(h))
			continue
		}
		b, err := os.ReadFile(name)
		must(t, err)
		if path.Base(name) == "reserve" {
			clear(b) // random bytes that only reserve space
		}
		h.Size = int64(len(b))
		must(t, w.WriteHeader(h))
		_, err = w.Write(b)
		must(t, err)
	}
}

// saveDeletions adds the files of the stores that are below pristine, and no longer below root.
func saveDeletions(t testing.TB, w *tar.Writer, s scene, root, pristine string) {
	t.Helper()
	for _, dir := range s.stores {
		for _, name := range files(t, vfs.Default, filepath.Join(pristine, dir)) {
			name = strings.TrimPrefix(name, pristine)
			if _, err := os.Lstat(root + name); errors.Is(err, os.ErrNotExist) {
				must(t, w.WriteHeader(&tar.Header{Name: s.name + name, Typeflag: typeDeleted}))
			} else {
				must(t, err)
			}
		}
	}
}
