package fsys_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

func TestNewFilesArePrivateFromTheirCreation(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	fs, dir := fsys.NewOS(), filepath.Join(t.TempDir(), "a", "b")
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	fresh, old, link := dir+"/fresh", dir+"/old", dir+"/link"
	if os.WriteFile(old, []byte("old"), 0o666) != nil || os.Link(old, link) != nil {
		t.Fatal("cannot make the old file")
	}
	for _, name := range []string{fresh, old} {
		f, err := fs.Create(name, fsys.DiskWriteCategory)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
	}
	for name, want := range map[string]os.FileMode{filepath.Dir(dir): 0o700, dir: 0o700,
		fresh: 0o600, old: 0o600, link: 0o666} {
		if st, err := os.Stat(name); err != nil {
			t.Error(err)
		} else if st.Mode().Perm() != want {
			t.Errorf("%s has mode %v, want %v", name, st.Mode().Perm(), want)
		}
	}
}
