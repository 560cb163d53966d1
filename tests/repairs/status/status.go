// Package status tells tests what the command status would advise.
package status

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Next returns the next action for one directory, as --json has it.
func Next(fs fsys.FS, dir string) string {
	at := rpc.NewLocal(dir)
	undo.Attach(at, fs, undo.Options{})
	state := undo.StateOf(undo.StatusAll(context.Background(), []rpc.Client{at}))
	return recommend.AfterRepair(state).CommandFirst().String()
}

// CheckHeaders fails unless the status of dir needs only the headers of plan.json and result.json,
// and is the same as the status that the entire plan and result give.
func CheckHeaders(t testing.TB, fs fsys.FS, dir string) {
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
	onlyHeader := func(text []byte) []byte { return text[:bytes.IndexByte(text, '\n')+1] }
	inOneLine := func(text []byte) []byte { // as older releases have written the files
		var packed struct {
			Plan []byte `json:"packed_plan"`
		}
		var members map[string]any
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		err := errors.Join(d.Decode(&members), json.Unmarshal(text, &packed))
		if err == nil && packed.Plan != nil {
			members["cluster_plan"], err = plan.DecodePlan(packed.Plan)
		}
		if err != nil {
			t.Fatal(err)
		}
		text, _ = json.Marshal(members)
		return text
	}
	got, want := describe(editedFiles{fs, onlyHeader}), describe(editedFiles{fs, inOneLine})
	if got != want {
		t.Errorf("%s: the headers give\n%s\nand the entire files\n%s", dir, got, want)
	}
}

// editedFiles shows plan.json and result.json with another content.
type editedFiles struct {
	fsys.FS
	edit func([]byte) []byte
}

func (fs editedFiles) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if base := fs.PathBase(name); base != "plan.json" && base != "result.json" {
		return fs.FS.Open(name, o...)
	}
	text, err := fsys.ReadFile(fs.FS, name, fsys.LargeFile)
	if err != nil {
		return nil, err
	}
	return vfs.NewMemFile(fs.edit(text)), nil
}
