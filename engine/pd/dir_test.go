package pd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// PD and etcd give their directories mode 0700. Whoever may not read one is told so.
func TestNoPermission(t *testing.T) {
	for _, closed := range []string{"/pd", "/pd/member"} {
		mem := vfs.NewMem()
		if err := mem.MkdirAll("/pd/member/snap", 0o755); err != nil {
			t.Fatal(err)
		}
		fs := memfs.New(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasPrefix(filepath.ToSlash(op.Path), closed+"/") {
				return &os.PathError{Op: "stat", Path: op.Path, Err: os.ErrPermission}
			}
			return nil
		})))
		_, err := Read(fs, "/pd")
		if !errors.Is(err, errs.ErrIO) || !strings.Contains(err.Error(), "permission denied") ||
			!strings.Contains(errs.Next(err), "as root") {
			t.Errorf("%s closed: %v, next %q", closed, err, errs.Next(err))
		}
		if Is(fs, "/pd") != (closed == "/pd/member") {
			t.Errorf("%s closed: Is gives %v", closed, Is(fs, "/pd"))
		}
	}
}
