package cluster

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// receivedLogs returns the logs of a goal as the lagging replica would have them if their stores
// led the region. Raft compares only terms, so the replica keeps each of its own entries that has
// the leader's term, even if the command in it is wrong. onDisk has the indexes of the replica.
//
// A log that differs at the last applied entry may be of another history, and replay.BringTo does
// not follow it. But if it also differs at an unapplied entry, only a comparison after that entry
// shows the rows that will differ. Then the applied entry is replaced, too, and conflict is true.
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
			conflict = replaceEntries(source.List, applied) || conflict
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
			if _, bad := raftstate.Decode(e); bad == nil {
				own[e.Index], err = raftstate.ParseEntry(bytes.Clone(e.Raw))
			}
			return err
		})
	if base.Unreadable(err) {
		err = nil
	}
	return own, err
}
