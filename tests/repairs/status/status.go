// Package status tells tests what the command status would advise.
package status

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Next returns the next action for one directory, as --json has it.
func Next(fs fsys.FS, dir string) string {
	at := rpc.NewLocal(dir)
	undo.Attach(at, fs, undo.Options{})
	state := undo.StateOf(undo.StatusAll(context.Background(), []rpc.Client{at}))
	return recommend.AfterRepair(state).CommandFirst().String()
}

// CheckShortForms fails unless the status of dir needs neither plan.json nor result.json, and is
// the same as the status that these files give.
func CheckShortForms(t testing.TB, fs fsys.FS, dir string) {
	t.Helper()
	describe := func(fs fsys.FS) string {
		at := rpc.NewLocal(dir)
		undo.Attach(at, fs, undo.Options{})
		s := undo.StatusAll(t.Context(), []rpc.Client{at})[0]
		for _, b := range s.Repairs {
			b.Result = nil // a Brief status has only a part of it
		}
		text, err := json.Marshal(s)
		if err != nil || len(s.Repairs) == 0 {
			t.Fatalf("%s: %s: %v, %v", dir, text, s.Err, err)
		}
		return string(text)
	}
	reads := fixtures.CountReads(fs)
	if got, want := describe(reads), describe(withoutShortForms{fs}); got != want {
		t.Errorf("%s: the short forms give\n%s\nand the entire files\n%s", dir, got, want)
	}
	if n := reads.Of("plan.json") + reads.Of("result.json"); n > 0 {
		t.Errorf("%s: %d bytes of the entire files were read", dir, n)
	}
}

type withoutShortForms struct{ fsys.FS }

func (fs withoutShortForms) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasSuffix(name, ".short") {
		return nil, os.ErrNotExist
	}
	return fs.FS.Open(name, o...)
}
