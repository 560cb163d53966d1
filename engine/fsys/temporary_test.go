package fsys

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// A second run neither shares nor deletes the temporary file of the first one.
func TestRunsShareNoTemporaryFile(t *testing.T) {
	fs, dir := NewOS(), t.TempDir()
	name := filepath.Join(dir, "rows")
	if err := os.WriteFile(name+".0123456789abcdef"+OutputSuffix, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := WriteNewOutput(fs, fs, name, func(w io.Writer) error {
		RemoveAbandoned(fs, dir)
		if names, _ := fs.List(dir); len(names) != 1 {
			t.Error("the directory has", names)
		}
		failed := WriteNewOutput(fs, fs, name, func(w io.Writer) error {
			_, _ = w.Write([]byte("second"))
			return io.ErrClosedPipe
		})
		if !errors.Is(failed, io.ErrClosedPipe) {
			t.Error(failed)
		}
		_, err := w.Write([]byte("first"))
		return err
	})
	content, _ := os.ReadFile(name)
	if names, _ := fs.List(dir); err != nil || string(content) != "first" || len(names) != 1 {
		t.Errorf("%q in %v: %v", content, names, err)
	}
}

// A run deletes the temporary directories of dead runs, and of no others.
func TestTempDirOfAKilledRun(t *testing.T) {
	fs, root := NewOS(), t.TempDir()
	deadClaim := filepath.Join(root, "tikv-repair.0123456789abcdef"+OutputSuffix)
	live, release := ClaimTempDir(fs, root)
	err := errors.Join(os.MkdirAll(live+"/rows", 0o700), os.WriteFile(deadClaim, nil, 0o600),
		os.MkdirAll(deadClaim+claimedSuffix+"/rows", 0o700))
	if err != nil {
		t.Fatal(err)
	}
	_, releaseSecond := ClaimTempDir(fs, root)
	releaseSecond()
	names, _ := fs.List(root)
	if _, err := os.Stat(live + "/rows"); err != nil || len(names) != 2 {
		t.Error(names, err)
	}
	release()
	if names, _ := fs.List(root); len(names) > 0 {
		t.Error(names)
	}
}
