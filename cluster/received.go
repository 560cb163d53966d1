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

// receivedLogs returns the logs from which the local, lagging replica catches up in memory. They
// are the logs of the other replicas, g.Logs, but each unapplied local entry replaces the entry
// with the same index and term. onDisk has the indexes of the local replica, before anything was
// applied in memory.
//
// The last applied entry needs care. replay.BringTo refuses a log that differs from the local log
// at that entry, because the two may have different histories. Suppose that the local replica has
// applied entry 11, and has yet to apply entry 12:
//   - The other log differs only at 11. Its entry stays, and BringTo refuses the log.
//   - The other log differs at 11 and 12. The different rows show only after 12 is applied, so
//     BringTo must not refuse. receivedLogs therefore replaces entry 11, too.
//
// conflict is true in the second case. It reports the difference that BringTo can no longer see.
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

// readOwnEntries returns the local log entries from first to last, both included, by index. Damage
// is no error: the result then lacks the entries that could not be read or decoded.
func (l *Local) readOwnEntries(region, first, last uint64) (map[uint64]raftstate.Entry, error) {
	own := map[uint64]raftstate.Entry{}
	err := l.store.Raft.Entries(region, first, raftlog.After(last),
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
