package check_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/scan"
)

// recoveryMode changes last_tikv.toml.
func (p *patient) recoveryMode(mode string) {
	p.t.Helper()
	toml := p.path(engine.LastConfig)
	setting := regexp.MustCompile(`\nrecovery-mode = "[^"]*"\n`)
	old := p.read(toml)
	if !setting.Match(old) {
		p.t.Fatalf("%s has no recovery-mode", toml)
	}
	p.write(toml, setting.ReplaceAll(old, fmt.Appendf(nil, "\nrecovery-mode = %q\n", mode)))
}

// A store is read as the TiKV that starts there would, and inspect says so when that is not TiKV's
// default.
func TestRecoveryModeOfTheStore(t *testing.T) {
	p := admit(t, "single-default")
	p.look(func(s *scan.Store) {
		if in := describe.Inspect(s); s.RaftReport.Mode != raftlog.TolerateTail ||
			in.Raft.RecoveryMode != "" {
			t.Errorf("%q, inspect %+v", s.RaftReport.Mode, in.Raft)
		}
	})
	p.recoveryMode("tolerate-any-corruption")
	p.look(func(s *scan.Store) {
		if in := describe.Inspect(s); in.Raft.RecoveryMode != raftlog.TolerateAny {
			t.Errorf("%+v", in.Raft)
		}
	})
	p.recoveryMode("absolute-consistency")
	_, err := scan.Open(p.base(), p.dir, scan.Options{})
	if !errors.Is(err, errs.ErrCorrupt) || !strings.Contains(errs.Next(err),
		`set raft-engine.recovery-mode to "tolerate-tail-corruption"`) {
		t.Errorf("%v; %s", err, errs.Next(err))
	}
}
