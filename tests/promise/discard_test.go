package promise

import (
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// An early discard keeps the loss and the steps of the repairs that each release has stored.
func TestStoredRepairsOutliveDiscard(t *testing.T) {
	for _, release := range begun.releases(t) {
		for _, s := range scenes {
			t.Run(release+"/"+s.name, func(t *testing.T) {
				t.Parallel()
				fs := fixtures.Disk(begun.load(t, release, s))
				s.finish(t, fs, s)
				before := s.duties(t, fs)
				for _, store := range s.stores {
					_, err := undo.Discard(fs, "/"+store,
						undo.Options{Force: map[string]bool{"rows-not-saved": true}})
					must(t, err)
				}
				if after := s.duties(t, fs); after != before {
					t.Errorf("before: %s\nafter:  %s", before, after)
				}
			})
		}
	}
}

func (s scene) duties(t *testing.T, fs fsys.FS) string {
	dirs := steps.Dirs{FS: fs}
	for _, store := range s.stores {
		l := rpc.NewLocal("/" + store)
		undo.Attach(l, fs, undo.Options{})
		steps.Attach(l, fs, scan.Options{})
		dirs.Stores = append(dirs.Stores, l)
	}
	state := undo.StateOf(undo.StatusAll(t.Context(), dirs.Stores))
	dirs.Loss = state.LossSummary
	restart, err := dirs.ForPD(t.Context())
	must(t, err)
	text, err := json.Marshal([]any{state.Phase, state.LossSummary, restart.Steps})
	must(t, err)
	return string(text)
}
