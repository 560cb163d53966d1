package promise

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The undo files of each release give the versions that its rewind has deleted from RocksDB. Each
// value and each previous value is the true one, or is marked as unreadable.
func TestStoredRewindsGiveTheirRows(t *testing.T) {
	s := scenes[slices.IndexFunc(scenes, func(s scene) bool { return s.name == "reset-done" })]
	history := fixtures.History(t, s.fixture)
	for _, release := range begun.releases(t) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			fs := fixtures.Disk(begun.load(t, release, s))
			r := saveRows(t, fs, "/data", "")
			isBare := len(r.BareStores) > 0
			if r.Lines == 0 || isBare != errors.Is(r.Err(), errs.ErrCorrupt) ||
				isBare && !slices.Contains(r.Doubts, deletedrows.Unlisted) {
				t.Errorf("%+v", r)
			}
			judgeLines(t, readFile(t, fs, r.File), history)
		})
	}
}

func judgeLines(t *testing.T, content []byte, history []fixtures.Commit) {
	valueAt := func(key string, at mvcc.TS) string {
		for row := range strings.Lines(string(fixtures.RowsOf(history, uint64(at)))) {
			if value, ok := strings.CutPrefix(row, key+"\t"); ok {
				return strings.TrimSpace(value)
			}
		}
		return ""
	}
	lines := slices.Collect(bytes.Lines(content))
	for i := range fixtures.Every(50, 0, len(lines)-1) {
		var line struct {
			CommitTS         mvcc.TS `json:"commit_ts"`
			Key, Value       string
			Before           string `json:"before_value"`
			Unreadable       bool
			BeforeUnreadable bool `json:"before_unreadable"`
		}
		must(t, json.Unmarshal(lines[i], &line))
		if !line.Unreadable && line.Value != valueAt(line.Key, line.CommitTS) ||
			!line.BeforeUnreadable && line.Before != valueAt(line.Key, line.CommitTS-1) {
			t.Fatalf("%.400s", lines[i])
		}
	}
}
