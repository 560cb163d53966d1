package etcd

import "github.com/tikv-repair/tikv-repair/engine/fsys"

// logEnd is how the log of a member ends.
type logEnd struct {
	term, vote, commit uint64 // of its last hard state
	index              uint64 // of its last entry
	last               record // without its data
}

// readLogEnd reads the write-ahead log, and returns its last hard state, entry index and record.
func readLogEnd(fs fsys.FS, memberDir string) (end logEnd, _ error) {
	log, err := listSegments(fs, memberDir)
	if err != nil {
		return end, err
	}
	err = readLog(fs, log, func(r record) error {
		n, _ := decodeNumbers(r.data) // a field that does not decode stays 0
		switch r.kind {
		case recordState:
			end.term, end.vote, end.commit = n[fieldStateTerm], n[fieldStateVote],
				n[fieldStateCommit]
		case recordEntry:
			end.index = n[fieldEntryIndex]
		}
		end.last = r
		end.last.data = nil
		return nil
	})
	return end, err
}

// CommitApplied prepares a stopped member for --force-new-cluster. It raises the commit index in
// the write-ahead log to the last entry that the member's database has applied.
//
// etcd does not sync the commit index. So the log of a killed member may say 90, although its
// database has applied entry 95. --force-new-cluster would drop the entries 91 to 95 from the log,
// and leave their writes in the database. A member that joins later would replay the log without
// these entries, and have other revisions for ever. etcd 3.5.22 and later raise the index
// themselves.
func CommitApplied(fs fsys.FS, memberDir string) error {
	end, err := readLogEnd(fs, memberDir)
	if err != nil || end.commit >= end.index {
		return err
	}
	held, err := Lock(fs, memberDir, fsys.LockShared) // it fails while the member runs
	if err != nil {
		return err
	}
	defer held.Close()
	db, err := Open(fs, memberDir, Options{Locked: true})
	if err != nil || db.Index <= end.commit { // db.Index is the applied index
		return err
	}
	return end.writeCommit(fs, min(db.Index, end.index))
}

// writeCommit appends a hard state with this commit index to the log, by replacing the segment file
// that has the last record.
func (e logEnd) writeCommit(fs fsys.FS, commit uint64) error {
	segment, err := fsys.ReadFile(fs, e.last.path, fsys.LargeFile)
	if err != nil {
		return err
	}
	// What follows the last record is zeros, or a torn record that etcd would cut off.
	w := logWriter{segment: segment[:e.last.end], sum: e.last.sum}
	w.add(recordState, encodeNumbers(e.term, e.vote, commit))
	return fsys.ReplaceFile(fs, e.last.path, ".tmp", w.segment, e.last.path)
}
