package rocks

import (
	"bytes"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// passSource is one of the sorted streams that a Pass merges. It reads an L0 file, all files of a
// deeper level, or a chunk of the family's Log (the records of WALs and overlays). Its moves, next
// and seek, return whether it is on a record.
type passSource struct {
	cf    *CF
	level int

	// Exactly one of these three has the records.
	files   []*manifest.FileMeta // SSTs in key order
	mem     *memIter             // a chunk of the Log in memory
	spilled *sst.Reader          // a chunk of the Log that was moved to a temporary SST

	ingested bool // the SST in files is not live: an overlay has added it to the Log
	isAside  bool // the pass reads this source only on request (aside.go)

	// user and trailer are the internal key of the current record. Every move sets them.
	user    []byte
	trailer uint64

	// The position in files or spilled. An SST is decoded one batch of records at a time.
	begun      bool // there is a position, so seek only goes forward
	fileIndex  int
	table      *cachedTable // files[fileIndex]; nil while no file is open
	batch      *sst.Batches // the decoder, with its current batch
	pos        int          // index of the current record in the batch
	belowUpper int          // records of the batch before this index are below the upper bound

	// lastJump lets Pass.jump, a seek in either direction, skip a source that is already in place.
	lastJump jumpResult
	// touched counts the records of the current file that the caller has marked (touch.go).
	touched uint64
	// groupCopy is a buffer in which group.go presents records of mem as a batch.
	groupCopy sst.Batch
	// follow gets each finished batch of the current file (follow.go); it may be nil.
	follow func(*sst.Batches)
}

func (s *passSource) next(p *Pass) (bool, error) {
	s.lastJump.valid = false
	if s.mem != nil {
		return s.takeMemRecord(s.mem.Next())
	}
	s.pos++
	if s.pos < s.batch.Len() {
		s.takeRecord()
		return true, nil
	}
	s.belowUpper = 0
	for !s.nextBatch() { // the file has no further batch, so open the next file
		if err := s.batch.Err(); err != nil {
			return false, err
		}
		i := s.fileIndex + 1
		if i >= len(s.files) {
			return false, nil
		}
		if err := s.switchToFile(i, p); err != nil {
			return false, err
		}
	}
	s.pos = 0
	s.takeRecord()
	return true, nil
}

// seek goes to the first record with a user key >= user. If begun is set, it never goes back.
func (s *passSource) seek(user []byte, p *Pass) (bool, error) {
	s.lastJump.valid = false
	if s.mem != nil {
		return s.takeMemRecord(s.mem.SeekGE(user))
	}
	// If the current batch reaches the key, nothing needs to be read.
	inBatch := s.begun && s.batch != nil && s.pos < s.batch.Len()
	if inBatch && bytes.Compare(s.batch.User(s.batch.Len()-1), user) >= 0 {
		s.pos = s.batch.Search(s.pos, user)
		s.takeRecord()
		return true, nil
	}
	first := 0 // the first file that may have the record
	if s.begun {
		first = s.fileIndex
	}
	s.begun, s.belowUpper = true, 0
	if s.spilled != nil {
		return s.seekInSpilled(user)
	}
	return s.seekInFiles(user, first, p)
}

func (s *passSource) seekInSpilled(user []byte) (bool, error) {
	if s.batch == nil {
		s.batch = s.spilled.NewBatches()
	}
	if !s.batch.SeekGE(user) {
		return false, s.batch.Err()
	}
	s.seekInBatch(user)
	return true, nil
}

// seekInFiles seeks in s.files[first:], and opens the file that has the record.
func (s *passSource) seekInFiles(user []byte, first int, p *Pass) (bool, error) {
	first += sort.Search(len(s.files)-first, func(i int) bool {
		return bytes.Compare(s.files[first+i].Largest.User, user) >= 0
	})
	for i := first; i < len(s.files); i++ {
		if s.table == nil || s.fileIndex != i {
			if err := s.switchToFile(i, p); err != nil {
				return false, err
			}
		}
		if s.batch.SeekGE(user) {
			s.seekInBatch(user)
			return true, nil
		}
		if err := s.batch.Err(); err != nil {
			return false, err
		}
	}
	return false, nil
}

// seekInBatch goes to the first record of the current batch with a user key >= user.
func (s *passSource) seekInBatch(user []byte) {
	start := 0
	if s.pos < s.batch.Len() && bytes.Compare(s.batch.User(s.pos), user) < 0 {
		start = s.pos
	}
	s.pos = s.batch.Search(start, user)
	s.takeRecord()
}

// switchToFile closes the current file, and opens file i.
func (s *passSource) switchToFile(i int, p *Pass) error {
	previous := s.batch
	if err := s.close(p); err != nil {
		return err
	}
	t, err := s.cf.db.tables.acquire(s.cf.Meta.Name, s.files[i])
	if err != nil {
		return err
	}
	s.fileIndex, s.table, s.batch, s.pos, s.follow = i, t, t.r.NewBatches(), 0, nil
	s.batch.Inherit(previous)
	s.batch.Until = p.upper
	if p.watch != nil && !s.ingested {
		s.batch.Watch = p.watch(s.files[i], t.r)
	}
	if p.follow != nil && !s.ingested {
		s.follow = p.follow(s.files[i], t.r)
	}
	return nil
}

func (s *passSource) close(p *Pass) error {
	if s.batch != nil {
		p.closedBytes += s.batch.Loaded()
	}
	if s.spilled != nil && s.batch != nil {
		s.batch.Close()
		s.batch = nil
	}
	if s.table == nil {
		return nil
	}
	if s.touched > 0 && !s.isLog() {
		p.touched[s.files[s.fileIndex].Number] += s.touched
		s.touched = 0
	}
	s.batch.Close()
	t := s.table
	s.table, s.batch = nil, nil
	return s.cf.db.tables.release(t)
}

// takeRecord copies key and trailer of the current batch record into the source.
func (s *passSource) takeRecord() {
	s.user, s.trailer = s.batch.User(s.pos), s.batch.Trailer(s.pos)
}

func (s *passSource) takeMemRecord(ok bool) (bool, error) {
	if ok {
		k := s.mem.Key()
		s.user, s.trailer = k.User, ikey.Pack(k.Seq, k.Kind)
	}
	return ok, nil
}

func (s *passSource) before(o *passSource) bool {
	c := bytes.Compare(s.user, o.user)
	return c < 0 || c == 0 && s.trailer > o.trailer
}

// isLog tells whether the source is a part of the Log.
func (s *passSource) isLog() bool { return len(s.files) == 0 || s.ingested }
