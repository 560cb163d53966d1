package fsys

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

func TestReadFileHasALimit(t *testing.T) {
	name := filepath.Join(t.TempDir(), "CURRENT")
	err := errors.Join(os.WriteFile(name, nil, 0o600), os.Truncate(name, SmallFile))
	if b, readErr := ReadFile(NewOS(), name, SmallFile); len(b) != SmallFile {
		t.Fatal(len(b), err, readErr)
	}
	if err := os.Truncate(name, SmallFile+1); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{name: "1048577 bytes", "/dev/zero": "too many"} {
		_, err := ReadFile(NewOS(), name, SmallFile)
		if !errors.Is(err, errs.ErrUsage) || errs.Unreadable(err) {
			t.Fatalf("%s: %v", name, err)
		}
		for _, part := range []string{name, want, "at most 1 MiB"} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%q is missing in: %v", part, err)
			}
		}
	}
}

// The limit applies to each mapping, so a topology may have any number of servers.
func TestKeysOfYAML(t *testing.T) {
	var oneMapping, list strings.Builder
	for i := range MaxKeys + 1 {
		fmt.Fprintf(&oneMapping, "  k%d: 1\n", i)
		fmt.Fprintf(&list, "- k%d: 1\n", i)
	}
	var v struct{ A []any }
	if err := UnmarshalYAML([]byte("a:\n"+list.String()), &v); len(v.A) != MaxKeys+1 {
		t.Error(len(v.A), err)
	}
	err := UnmarshalYAML([]byte("b:\n"+oneMapping.String()), &v)
	if err == nil || !strings.Contains(err.Error(), "10001 keys") {
		t.Error(err)
	}
	if err := UnmarshalYAML(nil, &v); err != nil {
		t.Error(err)
	}
}
