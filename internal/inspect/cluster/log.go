package cluster

import (
	"bytes"
	"context"

	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// A replica that lags can catch up with the log entries of another store, which may be on another
// host. This file carries such entries. ReadLog copies them into a Log beside the data. The
// receiver calls Log.Source, and can then replay them like the entries of a local store.

// LogRange names the entries from First to Last in the raft log of a region.
type LogRange struct {
	Region, First, Last uint64
	// Truncated also asks for entries that the replica has truncated, if they are still stored.
	Truncated bool
}

// Log has the entries of a LogRange that one replica has.
type Log struct {
	Dir string // of the store; the caller sets it
	// Absent says why the store has no usable log of the region; "" if it has one.
	Absent string
	// SourceLog has the bounds of the replica's entire log: Before is the last truncated entry, and
	// Last is the last index.
	replay.SourceLog
	// Entries are the requested entries, still encoded, in index order.
	Entries [][]byte

	// on is the store that has sent the log. fetchLogs sets it.
	on *Member
}

// LogBudget limits the answer to a request for several LogRanges. Once the answer has so many bytes
// of entries, the store leaves out the remaining ranges.
var LogBudget = 8 << 20

// ReadLog copies the entries in r that the source has. A missing log is no error, and sets
// log.Absent.
func ReadLog(source replay.Source, r LogRange) (log Log, err error) {
	log.SourceLog, log.Absent, err = source.Log(r.Region)
	if err != nil || log.Absent != "" {
		return log, err
	}
	if !r.Truncated {
		r.First = max(r.First, log.Before.Index+1)
	}
	err = source.Entries(r.Region, r.First, min(r.Last, log.Last)+1,
		func(e raftstate.Entry) error {
			log.Entries = append(log.Entries, bytes.Clone(e.Raw))
			return nil
		})
	return log, err
}

// Entries returns the entries of a range that the store has in its raft log.
func (m *Member) Entries(ctx context.Context, r LogRange) ([]raftstate.Entry, error) {
	logs, err := askLogs.Of(ctx, m, []LogRange{r})
	if err != nil {
		return nil, err
	}
	sent, err := logs[0].Source(r.Region)
	if err != nil {
		return nil, err
	}
	return sent.List, nil
}

// Size returns the bytes of the entries.
func (l Log) Size() (n int) {
	for _, raw := range l.Entries {
		n += len(raw)
	}
	return n
}

// SentLog is a received Log as a replay.Source. ListSource serves the parsed entries. The method
// Log still describes the sender's entire log, of which the entries may be only a part.
type SentLog struct {
	replay.ListSource
	log Log
}

// Source returns the log of a region as a source of entries.
func (l Log) Source(region uint64) (*SentLog, error) {
	s := &SentLog{replay.ListSource{From: l.Dir, Region: region}, l}
	for _, raw := range l.Entries {
		e, err := raftstate.ParseEntry(raw)
		if err != nil {
			return nil, err
		}
		s.List = append(s.List, e)
	}
	return s, nil
}

// Log implements replay.Source.
func (s *SentLog) Log(uint64) (replay.SourceLog, string, error) {
	return s.log.SourceLog, s.log.Absent, nil
}

// Fork is a log entry of which two stores have different commands with the same term. Raft never
// writes such entries. It also does not notice them, because it compares only index and term.
type Fork struct {
	Index  uint64
	Stores [2]*Member
}

// findFork returns the first fork after an index in some logs of a region; nil if there is none.
// An entry that does not decode is left to the checks of its own store.
func findFork(logs []Log, after uint64) *Fork {
	type logged struct {
		raftstate.Entry
		on *Member
	}
	seen := map[uint64]logged{}
	for _, log := range logs {
		for _, raw := range log.Entries {
			e, err := raftstate.ParseEntry(raw)
			if err != nil || e.Index <= after {
				continue
			}
			first, again := seen[e.Index]
			if !again {
				seen[e.Index] = logged{e, log.on}
				continue
			}
			differs := first.Term == e.Term && !bytes.Equal(first.Data, e.Data)
			if differs && isDecodable(first.Entry) && isDecodable(e) {
				return &Fork{Index: e.Index, Stores: [2]*Member{first.on, log.on}}
			}
		}
	}
	return nil
}

func isDecodable(e raftstate.Entry) bool {
	_, err := raftstate.Decode(e)
	return err == nil
}
