package cluster

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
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
// conflict is true if adoptLastApplied has hidden a difference between committed entries. The
// caller must report that difference.
func (l *Local) receivedLogs(g Goal, onDisk raftstate.Derived) (logs []replay.Source, conflict bool,
	err error) {
	unapplied, err := l.readOwnEntries(g.Region, onDisk.Applied+1, min(onDisk.Last, g.Index))
	if err != nil {
		return nil, false, err
	}
	for _, log := range g.Logs {
		source, err := log.Source(g.Region)
		if err != nil {
			return nil, false, err
		}
		if unapplied.contradict(source.List) {
			differed, err := l.adoptLastApplied(source.List, g.Region, onDisk.Applied)
			if err != nil {
				return nil, false, err
			}
			conflict = conflict || differed
		}
		unapplied.copyInto(source.List)
		logs = append(logs, source)
	}
	return logs, conflict, nil
}

// adoptLastApplied copies the last applied local entry into the log of another replica, and tells
// whether the two commands differed.
//
// The catch-up (replay.BringTo) refuses a log that differs at that entry, because the replicas may
// have different histories. Usually that refusal is wanted. But if an unapplied entry differs too,
// the refusal would keep it from being applied, and so hide the rows that it makes different.
func (l *Local) adoptLastApplied(log []raftstate.Entry, region, appliedIndex uint64) (differed bool,
	err error) {
	lastApplied, err := l.readOwnEntries(region, appliedIndex, appliedIndex)
	if err != nil {
		return false, err
	}
	differed = lastApplied.contradict(log)
	lastApplied.copyInto(log)
	return differed, nil
}

// ownEntries are entries of the local log, by index.
type ownEntries map[uint64]raftstate.Entry

// match returns the local entry with the index and term of e.
func (own ownEntries) match(e raftstate.Entry) (raftstate.Entry, bool) {
	local, ok := own[e.Index]
	return local, ok && local.Term == e.Term
}

// contradict tells whether an entry of the log has another command than its local match.
func (own ownEntries) contradict(log []raftstate.Entry) bool {
	return slices.ContainsFunc(log, func(e raftstate.Entry) bool {
		local, ok := own.match(e)
		return ok && !bytes.Equal(local.Data, e.Data)
	})
}

// copyInto replaces each entry of the log that has a local match.
func (own ownEntries) copyInto(log []raftstate.Entry) {
	for i, e := range log {
		if local, ok := own.match(e); ok {
			log[i] = local
		}
	}
}

// readOwnEntries returns the local log entries from first to last, both included, by index. Damage
// is no error: the result then lacks the entries that could not be read or decoded.
func (l *Local) readOwnEntries(region, first, last uint64) (ownEntries, error) {
	own := ownEntries{}
	err := l.store.Raft.Entries(region, first, raftlog.After(last),
		func(e raftstate.Entry) (err error) {
			if !isDecodable(e) {
				return nil
			}
			own[e.Index], err = raftstate.ParseEntry(bytes.Clone(e.Raw))
			return err
		})
	return own, errs.IgnoreUnreadable(err)
}
