package fsys_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// A pod with an fsGroup replaces a file of another user. That works only if the group can use it.
func TestGroupIsEnoughForANewFile(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	const owner, pod, group = 999, 1000, 2000
	dir := t.TempDir()
	like := dir + "/like"
	for mode, works := range map[os.FileMode]bool{0o660: true, 0o640: false} {
		if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chown(dir, 0, group),
			os.Chmod(dir, os.ModeSetgid|0o777), os.WriteFile(like, nil, 0), os.Chmod(like, mode),
			os.Chown(like, owner, group)); err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		go func() {
			runtime.LockOSThread() // the thread ends with its other user
			_ = unix.Setfsuid(pod)
			name := fmt.Sprint(dir, "/", works)
			done <- errors.Join(os.WriteFile(name, nil, 0o600), fsys.NewOS().CopyAttrs(name, like))
		}()
		if err := <-done; (err == nil) != works {
			t.Errorf("mode %o: %v", mode, err)
		}
	}
}
