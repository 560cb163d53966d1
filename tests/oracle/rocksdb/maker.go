package oracle

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Op is one step of Make: "put", "del", "flush" or "compact".
type Op struct {
	Do, CF     string
	Key, Value []byte
}

// Make lets a version of RocksDB write the database dir with these column families, see Maker.java.
func Make(tb testing.TB, v Version, dir string, cfs []string, ops []Op) {
	tb.Helper()
	Available(tb, v)
	tmp := tb.TempDir()
	var b bytes.Buffer
	for _, o := range ops {
		fmt.Fprintf(&b, "%s\t%s\t%X\t%X\n", o.Do, o.CF, o.Key, o.Value)
	}
	file := filepath.Join(tmp, "ops.tsv")
	if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
		tb.Fatal(err)
	}
	args := java(tb, v, "Maker", append([]string{dir, file}, cfs...)...)
	if _, err := run("java", args...); err != nil {
		tb.Fatalf("RocksDB %s: %v", v, err)
	}
}

// Player returns the command that plays scripts on a version of RocksDB, see Player.java.
func Player(tb testing.TB, v Version) *exec.Cmd {
	tb.Helper()
	Available(tb, v)
	return exec.Command("java", java(tb, v, "Player")...)
}
