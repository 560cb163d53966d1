package fsys

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// pooled opens n files in a pool of two descriptors. Each file holds its number.
func pooled(t *testing.T, n int) (files []*pooledFile) {
	pool, dir := &descriptorPool{limit: 2}, t.TempDir()
	for i := range n {
		name := filepath.Join(dir, fmt.Sprintf("%06d.sst", i))
		if err := os.WriteFile(name, []byte{byte(i), 0xFF}, 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := pool.openFile(name, func() (vfs.File, error) { return vfs.Default.Open(name) })
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		files = append(files, f.(*pooledFile))
	}
	return files
}

func firstByte(f vfs.File) (byte, error) {
	b := make([]byte, 1)
	_, err := f.ReadAt(b, 0)
	return b[0], err
}

func TestDescriptorsAreShared(t *testing.T) {
	files := pooled(t, 20)
	var wg sync.WaitGroup
	for step := range 4 {
		wg.Go(func() {
			for i := range 200 {
				i = i * (step + 1) % len(files)
				if b, err := firstByte(files[i]); err != nil || int(b) != i {
					t.Errorf("file %d: %d, %v", i, b, err)
				}
			}
		})
	}
	wg.Wait()
	open := 0
	for _, f := range files {
		firstByte(f)
	}
	for _, f := range files {
		if f.file != nil {
			open++
		}
	}
	if open > 2+4 { // a file that is in a call keeps its descriptor
		t.Errorf("%d descriptors", open)
	}
	files[0].Close()
	if files[0].Fd() != vfs.InvalidFd {
		t.Error("a closed file is opened again")
	}
}

func TestDescriptorsOfChangedFiles(t *testing.T) {
	files := pooled(t, 8)
	deleted, replaced := files[0], files[1]
	held, sequential, unlinked := files[2], files[3], files[4]
	held.Fd()
	sequential.Read(make([]byte, 1))
	firstByte(unlinked)
	err := errors.Join(os.Remove(deleted.name), os.Remove(held.name), os.Remove(unlinked.name),
		os.WriteFile(replaced.name+"x", []byte{9, 9}, 0o600),
		os.Rename(replaced.name+"x", replaced.name))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files[5:] {
		firstByte(f)
	}
	for _, f := range []vfs.File{deleted, replaced} {
		if b, err := firstByte(f); !errors.Is(err, errs.ErrIO) || errs.Unreadable(err) {
			t.Errorf("%d, %v; want an error that is no damage", b, err)
		}
	}
	for want, f := range map[byte]vfs.File{2: held, 4: unlinked} {
		if b, err := firstByte(f); err != nil || b != want {
			t.Errorf("file %d: %d, %v", want, b, err)
		}
	}
	if rest, err := io.ReadAll(sequential); err != nil || string(rest) != "\xFF" {
		t.Errorf("the offset is lost: %X, %v", rest, err)
	}
}
