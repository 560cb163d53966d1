package etcd

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// identify finds out which member this is. Nothing but the log says so, in the first record of each
// segment. A damaged or missing log is no error: then the ids stay 0, unless there is only one
// member.
func (s *State) identify(fs fsys.FS) error {
	all, err := listSegments(fs, s.Dir)
	if err != nil {
		return err
	}
	for _, seg := range slices.Backward(all) {
		err := readLog(fs, []segment{seg}, func(r record) error {
			if n, err := decodeNumbers(r.data); err == nil && r.kind == recordMetadata {
				s.MemberID, s.ClusterID = n[fieldMemberID], n[fieldClusterID]
			}
			return io.EOF // stops readLog after the first record
		})
		if errors.Is(err, errs.ErrIO) {
			return err
		}
		if s.MemberID != 0 {
			return nil
		}
	}
	if len(s.Members) == 1 {
		s.MemberID = s.Members[0].ID
	}
	return nil
}

// walFiles returns the names of the log's segments (*.wal) and of the preallocated next ones
// (*.tmp). It returns none if dir does not exist.
func walFiles(fs fsys.FS, dir string) ([]string, error) {
	if there, err := fsys.Exists(fs, dir); err != nil || !there {
		return nil, err
	}
	names, err := list(fs, dir)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(n string) bool {
		return !strings.HasSuffix(n, ".wal") && !strings.HasSuffix(n, ".tmp")
	}), nil
}
