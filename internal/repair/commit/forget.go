package commit

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Forget deletes all records of a replica except its region state: the raft state, the log, and the
// keys of raftstate.KeysOfReplica. A command that deletes the raft state of a replica must call it.
// TiKV would keep the other records, and create no new replica beside them: see scan.Store.KeptOut.
func Forget(s *scan.Store, region uint64, records *rocks.Run, batch *raftlog.Batch) error {
	cf := s.DB.CF(scan.CFRaft)
	for _, key := range raftstate.KeysOfReplica(region) {
		_, _, there, err := cf.Get(key)
		if err != nil && !errs.Unreadable(err) {
			return err
		}
		if there || err != nil { // the record may be in an unreadable part
			records.Add(ikey.Key{User: key, Kind: ikey.KindDelete}, nil)
		}
	}
	_, hasState, stateErr := s.Raft.RaftState(region)
	if stateErr != nil && !errs.Unreadable(stateErr) {
		return stateErr
	}
	_, _, logged, logErr := s.Raft.Bounds(region)
	if logErr != nil && !errs.Unreadable(logErr) {
		return logErr
	}
	// Clean the raft store if it has a state or entries of the region, or may have unreadable ones.
	unreadable := stateErr != nil || logErr != nil
	if hasState || logged || unreadable {
		batch.Clean(region)
	}
	return nil
}
