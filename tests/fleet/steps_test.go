package fleet

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A script runs no program if it gets a step or an argument that it would ignore.
func TestUnknownArguments(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"kubectl", "tikv-repair"} {
		standIn := []byte("#!/bin/sh\necho was called >&2\n")
		if err := os.WriteFile(filepath.Join(dir, name), standIn, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, command := range []string{"tiup apply --dry-run", "tiup undo -n", "tiup release a",
		"tiup apply --force=most-rows-lost", "tiup", "tiup stop", "tiup |",
		"kubernetes apply --dry-run", "kubernetes stop --dry-run", "kubernetes end --help",
		"kubernetes pd", "kubernetes --help"} {
		args := strings.Fields(command)
		args[0] = "../../docs/fleet/" + args[0] + "/repair.sh"
		cmd := exec.Command("bash", args...)
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "TOOL=" + dir + "/tikv-repair",
			"WORK=" + dir, "CLUSTER=prod", "STORES=a b", "PD=p"}
		b, _ := cmd.CombinedOutput() // the status tells
		if status := cmd.ProcessState.ExitCode(); status != 16 ||
			!strings.HasPrefix(string(b), "cannot begin: ") {
			t.Errorf("%s: status %d, %s", command, status, b)
		}
	}
}
