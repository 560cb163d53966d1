package fsys

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A child process has copies of all descriptors until it executes its program. Such a copy must not
// keep a lock that the parent has released.
func TestCopyOfDescriptorKeepsNoLock(t *testing.T) {
	for _, kind := range []LockKind{Flock, Fcntl} {
		name := filepath.Join(t.TempDir(), "LOCK")
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			lock, err := NewOS().LockFile(name, kind, LockExclusive)
			if err != nil {
				t.Fatal(err)
			}
			copied, err := unix.Dup(int(lock.(interface{ Fd() uintptr }).Fd()))
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(copied)
			if err := lock.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}
