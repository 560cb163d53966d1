package etcd

import (
	"encoding/binary"
	"hash/crc32"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// logEnd is how the log of a member ends.
type logEnd struct {
	term, vote, commit uint64 // of its last hard state
	index              uint64 // of its last entry
	last               record // without its data
}

// readLogEnd reads the write-ahead log, and returns its last hard state, entry index and record.
func readLogEnd(fs base.FS, memberDir string) (end logEnd, _ error) {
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
func CommitApplied(fs base.FS, memberDir string) error {
	end, err := readLogEnd(fs, memberDir)
	if err != nil || end.commit >= end.index {
		return err
	}
	held, err := Lock(fs, memberDir, base.LockShared) // it fails while the member runs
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
// that has the last record. The new bytes are:
//
//	length u64le | walpb.Record{1 type, 2 crc, 3 data: HardState{1 term, 2 vote, 3 commit}} | zeros
//
// The crc continues from that of the previous record.
func (e logEnd) writeCommit(fs base.FS, commit uint64) error {
	// varints encodes its arguments as the protobuf fields 1, 2 and so on.
	varints := func(values ...uint64) (b []byte) {
		for i, v := range values {
			b = protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType)
			b = protowire.AppendVarint(b, v)
		}
		return b
	}
	state := varints(e.term, e.vote, commit)
	checksum := crc32.Update(e.last.sum, castagnoli, state)
	record := varints(recordState, uint64(checksum))
	record = protowire.AppendTag(record, fieldRecordData, protowire.BytesType)
	record = protowire.AppendBytes(record, state)
	// Zeros pad the record to a multiple of 8 bytes. If there are any, the top byte of the length
	// is 0x80 plus their number.
	length := uint64(len(record))
	padding := (8 - len(record)%8) % 8
	if padding > 0 {
		length |= uint64(0x80|padding) << 56
	}
	segment, err := base.ReadFile(fs, e.last.path)
	if err != nil {
		return err
	}
	// What follows the last record is zeros, or a torn record that etcd would cut off.
	segment = binary.LittleEndian.AppendUint64(segment[:e.last.end], length)
	segment = append(append(segment, record...), make([]byte, padding)...)
	return base.ReplaceFile(fs, e.last.path, ".tmp", segment, e.last.path)
}
