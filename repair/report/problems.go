package report

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// StoreProblems returns the problems that concern every repair of the store.
func StoreProblems(s *scan.Store) []problem.Problem {
	var ps []problem.Problem
	if s.Layout.HasPanicMark && !s.Fenced() {
		ps = append(ps, &problem.PanicMark{Store: s.Ident.StoreID,
			Path: s.FS.PathJoin(s.Layout.Dir, "panic_mark_file"), Text: string(s.Layout.PanicMark)})
	}
	if s.Layout.Migrating != "" {
		ps = append(ps, &problem.Unsupported{Store: s.Ident.StoreID, Feature: "MIGRATING-RAFT",
			Reason: "TiKV has not finished the move to another raft store; start TiKV once and " +
				"stop it again before you repair the store"})
	}
	for _, d := range s.Layout.Foreign {
		ps = append(ps, &problem.Unsupported{Store: s.Ident.StoreID,
			Feature: "directory outside the data directory",
			Reason: d + " is named only by a configuration that was written at another path, and " +
				"may belong to another store; name the right directory with --wal-dir, " +
				"--raft-dir, --raft-wal-dir or --titan-dir"})
	}
	if p := s.FileOwner(); p != nil {
		ps = append(ps, p)
	}
	return append(ps, s.Damage()...)
}

// RawProblem returns a problem if the store has raw data of API V1, with or without TTL: they have
// no versions, so no rewind can bring back older ones. Damaged transactional keys look the same.
func RawProblem(s *scan.Store) (*problem.RawData, error) {
	mode, modeErr := s.RawMode()
	if modeErr != nil && !base.Unreadable(modeErr) {
		return nil, modeErr
	}
	if modeErr != nil { // damage hides the mode, so only the keys can tell
		mode = scan.RawNone
	}
	// BareKeys also finds raw data beside transactional data, and reads no SSTs.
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
