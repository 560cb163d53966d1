package runbooks

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A reader that goes away, as in "reset … | head -1", does not end a repair half way.
func TestClosedPipe(t *testing.T) {
	dir := t.TempDir()
	fixtures.DirAt(t, "single-default", dir)
	data, program := filepath.Join(dir, "data"), filepath.Join(command, "tikv-repair")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "reset", "--to-ts", "470610469876137985", "--safe-point", "1",
		"--yes", data)
	cmd.Dir = t.TempDir() // for the file of deleted rows
	cmd.Stdout, cmd.Stderr = w, w
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	err = cmd.Run()
	w.Close()
	out, e := exec.Command(program, "status", data).Output()
	if e != nil || !strings.Contains(string(out), "  done ") {
		t.Errorf("reset: %v; status: %v\n%s", err, e, out)
	}
}
