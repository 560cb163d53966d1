package journal

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The last repair is the last one, whatever the plans are called and however fast they follow each
// other.
func TestListIsInTheOrderOfTime(t *testing.T) {
	fs := memfs.New(vfs.NewMem())
	if err := fs.MkdirAll("/data", 0o755); err != nil {
		t.Fatal(err)
	}
	began := time.Date(2026, 2, 3, 4, 5, 6, 0, time.UTC)
	want := []string{"tombstone-1", "cut-tail-2", "recover-3", "apply-tail-4"}
	for i, id := range want {
		if _, err := Begin(fs, "/data", id, "test", nil, nil,
			began.Add(time.Duration(i)*time.Millisecond)); err != nil {
			t.Fatal(err)
		}
	}
	txs, err := List(fs, "/data")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, tx := range txs {
		got = append(got, tx.J.PlanID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v, begun as %v", got, want)
	}
}

// A disk that fails is no directory without undo files.
func TestListNamesTheCause(t *testing.T) {
	fs := memfs.New(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpStat {
			return syscall.EIO
		}
		return nil
	})))
	if _, err := List(fs, "/data"); !errors.Is(err, syscall.EIO) {
		t.Errorf("%v, want an I/O error", err)
	}
}
