package collect

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// StoreProblems returns the problems of a store that do not depend on the kind of repair.
func StoreProblems(s *scan.Store) []problem.Problem {
	var ps []problem.Problem
	// A panic_mark_file that is not our fence is TiKV's own.
	if s.Layout.HasPanicMark && !s.Fenced() {
		ps = append(ps, &problem.PanicMark{Store: s.Ident.StoreID,
			Path: s.FS.PathJoin(s.Layout.Dir, "panic_mark_file"), Text: string(s.Layout.PanicMark)})
	}
	if s.Layout.Migrating != "" {
		ps = append(ps, &problem.Unsupported{Store: s.Ident.StoreID, Feature: "MIGRATING-RAFT",
			Reason:  "TiKV has not finished the move of the raft log to another engine",
			Instead: problem.NextStep(hint.Say("end the move first: `clean %D`", s.Layout.Dir))})
	}
	// For example, last_tikv.toml in a copy of a store still names the raft directory of the
	// original. A repair of the copy must not write there.
	for _, d := range s.Layout.Foreign {
		ps = append(ps, &problem.Unsupported{Store: s.Ident.StoreID,
			Feature: "directory outside the data directory",
			Reason: d + " is named only by a configuration that was written at another path, and " +
				"may belong to another store; specify the right directory with --wal-dir, " +
				"--raft-dir, --raft-wal-dir or --titan-dir"})
	}
	if p := s.NewerRelease(); p != nil {
		ps = append(ps, p)
	}
	// The owner of the store must be able to open all its files.
	if p := s.FileOwner(); p != nil {
		ps = append(ps, p)
	}
	return append(ps, s.Damage()...)
}

// RawProblem returns a problem if the store has RawKV data of API V1, with or without TTL; nil
// otherwise. Such data have no versions, so a rewind cannot bring back their older values. Damaged
// transactional keys look like raw ones, and can cause this problem, too.
func RawProblem(s *scan.Store) (*problem.RawData, error) {
	mode, modeErr := s.RawMode()
	if modeErr != nil && !errs.Unreadable(modeErr) {
		return nil, modeErr
	}
	if modeErr != nil { // damage hides the mode, so only the keys can tell
		mode = scan.RawNone
	}
	// The mode describes the entire store, and RawNone means transactional. Such a store can still
	// have some raw keys beside its rows. BareKeys counts those that show in the write-ahead log,
	// or at the boundaries of SSTs.
	keys, err := s.BareKeys()
	if err != nil {
		return nil, err
	}
	if keys == 0 && mode != scan.RawV1 && mode != scan.RawV1TTL {
		return nil, nil
	}
	version := s.Ident.APIVersion.String()
	if mode == scan.RawV1TTL {
		version = raftstate.APIV1TTL.String()
	}
	return &problem.RawData{Store: s.Ident.StoreID, APIVersion: version, Keys: keys,
		Beside: mode == scan.RawNone, Dir: s.Layout.Dir}, nil
}
