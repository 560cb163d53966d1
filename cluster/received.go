package cluster

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// This file predicts which log a lagging replica would have after catching up from a leader. Raft
// compares entries only by index and term. For example, both have entry 12 of term 7, but damage
// has changed the command in the replica's entry. The replica keeps and applies its own command, so
// its rows will differ. A catch-up in memory must do the same, to show that difference.

// receivedLogs returns the logs of the other replicas, g.Logs, with one change. Each unapplied
// entry of the lagging replica replaces the entry with the same index and term. onDisk has the
// indexes of the lagging replica, before anything was applied in memory.
//
// The last applied entry is normally not replaced. If another log differs there, it may be of
// another history, and replay.BringTo refuses to follow it.
//
// The exception is a log that also has another command in an unapplied entry. The rows that will
// differ show only after that entry is applied, so BringTo must not refuse. Then the last applied
// entry is replaced, too. conflict tells that this has hidden a difference from BringTo.
func (l *Local) receivedLogs(g Goal, onDisk raftstate.Derived) (logs []replay.Source, conflict bool,
	err error) {
	own, err := l.readOwnEntries(g.Region, onDisk.Applied+1, min(onDisk.Last, g.Index))
	if err != nil {
		return nil, false, err
	}
	differs := func(e raftstate.Entry) bool {
		mine, ok := own[e.Index]
		return ok && mine.Term == e.Term && !bytes.Equal(mine.Data, e.Data)
	}
	for _, log := range g.Logs {
		source, err := log.Source(g.Region)
		if err != nil {
			return nil, false, err
		}
		if slices.ContainsFunc(source.List, differs) {
			applied, err := l.readOwnEntries(g.Region, onDisk.Applied, onDisk.Applied)
			if err != nil {
				return nil, false, err
			}
			changed := replaceEntries(source.List, applied)
			conflict = conflict || changed
		}
		replaceEntries(source.List, own)
		logs = append(logs, source)
	}
	return logs, conflict, nil
}

// replaceEntries puts own entries in the place of those with the same index and term. It tells
// whether that has changed a command.
func replaceEntries(log []raftstate.Entry, own map[uint64]raftstate.Entry) (changed bool) {
	for i, e := range log {
		if mine, ok := own[e.Index]; ok && mine.Term == e.Term {
			changed = changed || !bytes.Equal(mine.Data, e.Data)
			log[i] = mine
		}
	}
	return changed
}

// readOwnEntries returns some log entries of a replica by their index, as far as they decode.
func (l *Local) readOwnEntries(region, first, last uint64) (map[uint64]raftstate.Entry, error) {
	own := map[uint64]raftstate.Entry{}
	err := l.s.Raft.Entries(region, first, raftlog.After(last),
		func(e raftstate.Entry) (err error) {
			if !isDecodable(e) {
				return nil
			}
			own[e.Index], err = raftstate.ParseEntry(bytes.Clone(e.Raw))
			return err
		})
	if base.Unreadable(err) {
		err = nil
	}
	return own, err
}
