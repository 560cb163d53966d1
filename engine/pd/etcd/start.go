package etcd

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Start is the outcome of etcd's start on a member directory. All its errors have class ErrCorrupt.
type Start struct {
	// Fails is why etcd does not start with the state that it had; nil: it does.
	Fails error
	// Passed is damage that etcd gets past.
	Passed []error
	// Spare are damaged files without which etcd starts and loses nothing; only with Fails.
	Spare []string
	// Alarms are the members that have raised NOSPACE. While there is one, etcd takes no write.
	Alarms []uint64
	// Members are those of the database, with their present peer URLs.
	Members []Member
}

// ownEntries is the number of entries that etcd appends at its start before PD writes: that of the
// new leader, and the attributes of the member. etcd does not apply an entry whose index its
// database has seen, so a write of PD at such an index times out.
const ownEntries = 2

// Simulate follows the steps of etcd's start (etcd v3.5.15 server/etcdserver/server.go NewServer),
// and writes nothing. The caller holds the locks. known is the result of Open, or nil. badKey is
// damage that the caller has found in its keys, or nil. An error means that a file could not be
// read.
func Simulate(fs fsys.FS, memberDir string, known *State, badKey error) (*Start, error) {
	log, err := listSegments(fs, memberDir)
	if err != nil {
		return nil, err
	}
	all := simulation{fs: fs, dir: memberDir, snap: fs.PathJoin(memberDir, snapDir), log: log,
		known: known, badKey: badKey}
	start, fails := all.run()
	if !errors.Is(fails, errs.ErrCorrupt) {
		return start, fails
	}
	// The start fails. Try it without the oldest segments, which etcd reads but may not need. Then
	// try it without snap/: from a complete log, etcd builds the database again.
	var others []simulation
	var paths []string
	for i := 1; i < len(log); i++ {
		s := all
		paths = append(paths, log[i-1].path)
		s.log, s.Spare = log[i:], paths
		others = append(others, s)
	}
	withoutSnap := all
	withoutSnap.logOnly, withoutSnap.Spare = true, []string{all.snap}
	for _, s := range append(others, withoutSnap) {
		if start, err := s.run(); err == nil {
			start.Fails, start.Passed = fails, nil
			return start, nil
		} else if !errors.Is(err, errs.ErrCorrupt) {
			return nil, err
		}
	}
	return &Start{Fails: fails}, nil
}

// simulation is one simulated start of etcd, possibly without some files. run fills Start.
type simulation struct {
	Start
	fs        fsys.FS
	dir, snap string
	// log has the segments that this start sees. Simulate leaves out the oldest ones in later
	// tries.
	log     []segment
	logOnly bool // as if snap did not exist
	// known and badKey are the arguments of Simulate: a database that is already read, and the
	// damage in its keys.
	known  *State
	badKey error
	urls   peerURLs
}

// position names an entry of the raft log.
type position struct{ index, term uint64 }

// run chooses the snapshot and the database as etcd does, and replays the log on them. It returns
// an error of class ErrCorrupt if the start fails.
func (s simulation) run() (*Start, error) {
	if len(s.log) == 0 {
		return nil, errs.Corruptf(s.fs.PathJoin(s.dir, walDir), 0, "etcd's log is missing")
	}
	from, db := position{}, cmp.Or(s.known, new(State))
	if !s.logOnly {
		listed, err := s.listedSnapshots()
		if err != nil {
			return nil, err
		}
		if from, err = s.newestSnapshot(listed); err != nil {
			return nil, err
		}
		if db, err = s.chooseDatabase(from); err != nil {
			return nil, err
		}
	}
	alarms, err := s.replay(from, db)
	if err != nil {
		return nil, err
	}
	for _, a := range slices.SortedFunc(maps.Keys(alarms), alarm.compare) {
		if a.kind != alarmNoSpace {
			return nil, errs.Corruptf(s.dir, 0, "etcd has raised the alarm CORRUPT for member %x",
				a.member)
		}
		s.Alarms = append(s.Alarms, a.member)
	}
	return &s.Start, nil
}

// listedSnapshots returns the committed snapshots that the log names. For this etcd reads all
// segments, also those that it does not need otherwise.
func (s *simulation) listedSnapshots() ([]position, error) {
	var listed []position
	var commit uint64
	err := readLog(s.fs, s.log, func(r record) error {
		switch r.kind {
		case recordSnapshot:
			n, _ := decodeNumbers(r.data)
			listed = append(listed, position{n[fieldSnapshotIndex], n[fieldSnapshotTerm]})
		case recordState:
			n, _ := decodeNumbers(r.data)
			commit = n[fieldStateCommit]
		}
		return nil
	})
	return slices.DeleteFunc(listed, func(p position) bool { return p.index > commit }), err
}

// newestSnapshot returns the position of the newest listed snapshot that has a sound file; zero if
// there is none.
func (s *simulation) newestSnapshot(listed []position) (position, error) {
	if there, err := fsys.Exists(s.fs, s.snap); err != nil || !there {
		return position{}, err
	}
	names, err := list(s.fs, s.snap)
	if err != nil {
		return position{}, err
	}
	for _, name := range slices.Backward(names) {
		if !strings.HasSuffix(name, ".snap") {
			continue
		}
		path := s.fs.PathJoin(s.snap, name)
		b, err := fsys.ReadFile(s.fs, path, fsys.LargeFile)
		if err != nil {
			return position{}, err
		}
		if p, tree, ok := decodeSnapshot(b); !ok {
			s.Passed = append(s.Passed, errs.Corruptf(path, 0, "the checksum does not match"))
		} else if slices.Contains(listed, p) {
			s.urls.readSnapshot(tree)
			return p, nil
		}
	}
	return position{}, nil
}

// decodeSnapshot reads a snapshot file. It holds the members, but no keys.
//
//	snappb.Snapshot  1 CRC-32 (Castagnoli) of data, 2 data
//	data             raftpb.Snapshot: 1 members, 2 metadata
//	metadata         1 voters, 2 index, 3 term
func decodeSnapshot(b []byte) (p position, members []byte, ok bool) {
	const checksumField, dataField = 1, 2
	outer, data, err := decodeFields(b, dataField)
	if err != nil || len(data) == 0 {
		return p, nil, false
	}
	if uint32(outer[checksumField]) != crc32.Checksum(data, castagnoli) {
		return p, nil, false
	}
	const metadataField = 2
	_, metadata, err := decodeFields(data, metadataField)
	if err != nil {
		return p, nil, false
	}
	const indexField, termField = 2, 3
	n, err := decodeNumbers(metadata)
	if err != nil {
		return p, nil, false
	}
	const membersField = 1
	_, members, _ = decodeFields(data, membersField) // data has decoded above
	return position{n[indexField], n[termField]}, members, true
}

// chooseDatabase returns the database from which etcd continues after a snapshot.
func (s *simulation) chooseDatabase(from position) (*State, error) {
	path := s.fs.PathJoin(s.snap, dbName)
	db, err := s.readDatabase(path)
	switch {
	case err != nil:
		return nil, err
	case db == nil && from.index == 0:
		s.Passed = append(s.Passed, errs.Corruptf(path, 0, "the database is missing or empty, "+
			"and etcd builds it again from its log"))
		return new(State), nil
	case db == nil:
		return nil, errs.Corruptf(path, 0, "the database is missing or empty")
	case db.Index < from.index: // etcd takes the database that the leader has sent
		sent, err := s.readDatabase(s.fs.PathJoin(s.snap,
			fmt.Sprintf("%016x%s", from.index, sentSuffix)))
		if err != nil {
			return nil, err
		}
		if sent == nil {
			return nil, errs.Corruptf(path, 0, "the database ends at entry %d, before the "+
				"snapshot of entry %d", db.Index, from.index)
		}
		db = sent
	}
	s.Passed = append(s.Passed, db.Damage...)
	return db, nil
}

// readDatabase reads a database; nil if the file is missing or empty.
func (s *simulation) readDatabase(path string) (*State, error) {
	if s.known != nil && s.known.Backend == path {
		return s.known, s.badKey
	}
	if there, err := fsys.Exists(s.fs, path); err != nil || !there {
		return nil, err
	}
	st, err := s.fs.Stat(path)
	if err != nil {
		return nil, errs.IO("stat", path, err)
	}
	if st.Size() == 0 {
		return nil, nil
	}
	return readBackend(s.fs, path, Options{})
}

// replay verifies that the log continues a snapshot without a gap, and reaches the database. It
// returns the alarms that are raised at the end of the log.
func (s *simulation) replay(from position, db *State) (map[alarm]bool, error) {
	// Skip the segments before the one with the snapshot's index. The rest must be consecutive.
	log := s.log
	for len(log) > 1 && log[1].first <= from.index {
		log = log[1:]
	}
	dir := s.fs.PathJoin(s.dir, walDir)
	if log[0].first > from.index {
		return nil, errs.Corruptf(dir, 0, "the log begins at entry %d, and no snapshot in %s "+
			"reaches it", log[0].first, s.snap)
	}
	for i := 1; i < len(log); i++ {
		if before := log[i-1].seq; before != 0 && log[i].seq != before+1 {
			return nil, errs.Corruptf(dir, 0, "segment %x is missing", before+1)
		}
	}
	// Start with the alarms of the database, and apply the entries that it has not applied yet.
	alarms := map[alarm]bool{}
	for _, a := range db.alarms {
		alarms[a] = true
	}
	last, commit := from.index, uint64(0)
	err := readLog(s.fs, log, func(r record) error {
		n, data, err := decodeFields(r.data, fieldEntryData)
		if err != nil || r.kind < recordMetadata || r.kind > recordSnapshot {
			return errs.Corruptf(r.path, r.at, "a record of type %d does not decode", r.kind)
		}
		switch r.kind {
		case recordState:
			commit = n[fieldStateCommit]
		case recordEntry:
			index := n[fieldEntryIndex]
			if index <= from.index {
				return nil // the snapshot covers this entry
			}
			if index > last+1 {
				return errs.Corruptf(r.path, r.at, "entry %d follows entry %d", index, last)
			}
			last = index
			s.urls.readEntry(index, n[fieldEntryType], data)
			if index > db.Index && n[fieldEntryType] == entryNormal {
				applyAlarm(alarms, data)
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case commit > last:
		return nil, errs.Corruptf(dir, 0, "the log ends at entry %d, but entry %d is committed",
			last, commit)
	case last+ownEntries < db.Index:
		return nil, errs.Corruptf(dir, 0, "the log ends at entry %d, but the database has applied "+
			"entry %d", last, db.Index)
	case last == 0:
		return nil, errs.Corruptf(dir, 0, "the log has no entry")
	}
	s.Members = s.urls.apply(db.Members, max(commit, db.Index))
	return alarms, nil
}
