package manifest

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// CF is one column family of a State.
type CF struct {
	ID         uint32
	Name       string
	Comparator string // empty when the MANIFEST never names it
	// LogNumber: WALs with this number and above may hold records of this family that no SST has.
	LogNumber uint64
	// Levels has the files of each level: L0 newest first (see sortL0), the others by smallest key.
	Levels [NumLevels][]*FileMeta

	// files has the live files by number. Each edit updates it; arrange then derives Levels.
	files map[uint64]liveFile
	// added has the files in the order in which edits added them, nil for deleted files. That is
	// nearly the order of Levels, so sorting is cheap.
	added []*FileMeta
}

type liveFile struct {
	level int
	file  *FileMeta
	at    int // index in added
}

// State is the version that results from all edits of a MANIFEST.
//
// Invariants: a file number is on one level of one column family; family ids are unique and
// ascending in CFs; MaxCF is at least the highest id.
type State struct {
	Path   string // the MANIFEST
	Number uint64 // of the MANIFEST
	CFs    []*CF  // by id; 0, default, is always there
	// NextFile is NextFileNumber of the last edit. Every number up to and including it may be in
	// use. When RocksDB opens, it deletes SSTs from NextFile+1 on and uses these numbers again.
	NextFile uint64
	// LastSeq is LastSequence of the last edit. The WALs may have higher sequences.
	LastSeq uint64
	PrevLog uint64
	// MinLogToKeep: RocksDB does not read WALs below it; 0 if the MANIFEST has none.
	MinLogToKeep uint64
	MaxCF        uint32
	// WALs are the tracked WALs: number to synced bytes. The size is wal.NoSyncedSize if only the
	// creation is recorded.
	WALs map[uint64]uint64
	// Records are the raw edits that make the state, without a torn end and without an incomplete
	// atomic group at the end. A new MANIFEST starts with them. Apply does not add to them.
	Records [][]byte
	// TornTail: the file ends in the middle of a record or of an atomic group. RocksDB ignores such
	// an end.
	TornTail bool
	DBID     string

	minWAL uint64 // WAL additions below it are forgotten
	// These say that an edit has set a LogNumber, the NextFileNumber and the LastSequence. A
	// MANIFEST needs all three.
	sawLog, sawNext, sawLast bool
	// trail has the flushes, ingests and drops that the edits show.
	trail editTrail
}

// NewState returns the state before the first edit: only the empty column family default.
func NewState() *State {
	return &State{CFs: []*CF{newCF(0, "default")}, WALs: map[uint64]uint64{}}
}

func newCF(id uint32, name string) *CF {
	return &CF{ID: id, Name: name, files: map[uint64]liveFile{}}
}

// CF returns a column family by name, nil if there is none.
func (s *State) CF(name string) *CF {
	for _, cf := range s.CFs {
		if cf.Name == name {
			return cf
		}
	}
	return nil
}

// CFByID returns a column family by id, nil if there is none.
func (s *State) CFByID(id uint32) *CF {
	i, ok := slices.BinarySearchFunc(s.CFs, id, func(cf *CF, id uint32) int {
		return cmp.Compare(cf.ID, id)
	})
	if !ok {
		return nil
	}
	return s.CFs[i]
}

// File finds an SST by number.
func (s *State) File(number uint64) (cf *CF, level int, file *FileMeta, ok bool) {
	for _, cf := range s.CFs {
		if p, ok := cf.files[number]; ok {
			return cf, p.level, p.file, true
		}
	}
	return nil, 0, nil, false
}

// MinLogs returns the log number of every column family, for wal.ReplayInput.
func (s *State) MinLogs() map[uint32]uint64 {
	m := make(map[uint32]uint64, len(s.CFs))
	for _, cf := range s.CFs {
		m[cf.ID] = cf.LogNumber
	}
	return m
}

// Files returns the live SSTs of all column families.
func (s *State) Files() iter.Seq[Filed] {
	return func(yield func(Filed) bool) {
		for _, cf := range s.CFs {
			for _, f := range slices.Concat(cf.Levels[:]...) {
				if !yield(Filed{cf.ID, f}) {
					return
				}
			}
		}
	}
}

// OldestLog returns the lowest number of a WAL that RocksDB replays.
func (s *State) OldestLog() uint64 { return max(s.lowestLog(), s.MinLogToKeep) }

func (s *State) lowestLog() uint64 {
	return slices.Min(slices.Collect(maps.Values(s.MinLogs())))
}

// ReplayInput returns what the version says about the WALs in dir.
func (s *State) ReplayInput(dir string) wal.ReplayInput {
	return wal.ReplayInput{Dir: dir, MinLog: s.MinLogs(), MinLogToKeep: s.MinLogToKeep,
		LastSequence: s.LastSeq, Tracked: s.WALs, HasSST: s.HasSST}
}

// HasSST tells whether a column family has live SSTs that are not empty.
func (s *State) HasSST(cf uint32) bool {
	c := s.CFByID(cf)
	if c == nil {
		return false
	}
	for _, p := range c.files {
		if p.file.Size > 0 {
			return true
		}
	}
	return false
}

// Clone copies the state; FileMeta values and raw records are shared.
func (s *State) Clone() *State {
	c := *s
	c.CFs = make([]*CF, len(s.CFs))
	for i, cf := range s.CFs {
		n := *cf
		n.files = maps.Clone(cf.files)
		n.added = slices.Clone(cf.added)
		for l := range n.Levels {
			n.Levels[l] = slices.Clone(cf.Levels[l])
		}
		c.CFs[i] = &n
	}
	c.WALs = make(map[uint64]uint64, len(s.WALs))
	maps.Copy(c.WALs, s.WALs)
	c.Records, c.trail = slices.Clone(s.Records), s.trail.clone()
	return &c
}

// Apply applies edits to the state as RocksDB does when it reads them: for each edit first the
// deletions, then the additions. It is an error of class ErrCorrupt to delete a file that is not on
// that level, or to add a number that exists. After an error the state is unusable, so call Apply
// on a Clone. Apply ignores the marks of atomic groups.
func (s *State) Apply(edits ...*Edit) error {
	touched := map[uint32]bool{}
	for _, e := range edits {
		if err := s.apply(e); err != nil {
			return err
		}
		touched[e.CF] = true
	}
	for id := range touched {
		if cf := s.CFByID(id); cf != nil {
			cf.arrange()
		}
	}
	return nil
}

func (s *State) corrupt(format string, args ...any) error {
	return errs.Corruptf(s.Path, 0, "version edit: "+format, args...)
}

// apply applies one edit, as VersionEditHandler::ApplyVersionEdit does. It leaves the levels
// unsorted.
func (s *State) apply(e *Edit) error {
	// An edit is of one kind only, and the first case that fits decides. So the files of an edit
	// that also changes WALs are ignored. A nil cf makes applyCounters skip the family's counters.
	cf := s.CFByID(e.CF)
	switch {
	case e.AddCF != nil:
		var err error
		if cf, err = s.addCF(e.CF, *e.AddCF); err != nil {
			return err
		}
	case e.DropCF:
		if cf == nil || cf.ID == 0 {
			return s.corrupt("drops column family %d, which does not exist or is the default", e.CF)
		}
		s.CFs = slices.DeleteFunc(s.CFs, func(c *CF) bool { return c == cf })
		cf = nil
	case len(e.WALAdditions) > 0:
		cf = nil
		if err := s.addWALs(e.WALAdditions); err != nil {
			return err
		}
	case e.WALDeletion != nil && *e.WALDeletion != 0:
		cf = nil
		s.deleteWALs(*e.WALDeletion)
	default:
		if cf == nil {
			return s.corrupt("for column family %d, which does not exist", e.CF)
		}
		if err := s.applyFiles(cf, e); err != nil {
			return err
		}
	}
	err := s.applyCounters(cf, e)
	s.trail.note(s, e)
	return err
}

func (s *State) addCF(id uint32, name string) (*CF, error) {
	if s.CFByID(id) != nil || s.CF(name) != nil {
		return nil, s.corrupt("adds column family %q with id %d twice", name, id)
	}
	cf := newCF(id, name)
	i, _ := slices.BinarySearchFunc(s.CFs, id, func(c *CF, id uint32) int {
		return cmp.Compare(c.ID, id)
	})
	s.CFs = slices.Insert(s.CFs, i, cf)
	s.MaxCF = max(s.MaxCF, id)
	return cf, nil
}

func (s *State) addWALs(additions []WALAddition) error {
	for _, a := range additions {
		if a.Number < s.minWAL {
			continue
		}
		old, there := s.WALs[a.Number]
		switch {
		case there && a.SyncedSize == noSyncedSize:
			return s.corrupt("WAL %d is created twice", a.Number)
		case there && old != noSyncedSize && a.SyncedSize < old:
			return s.corrupt("WAL %d shrinks from %d to %d synced bytes", a.Number, old,
				a.SyncedSize)
		}
		s.WALs[a.Number] = a.SyncedSize
	}
	return nil
}

func (s *State) deleteWALs(below uint64) {
	s.minWAL = max(s.minWAL, below)
	maps.DeleteFunc(s.WALs, func(n, _ uint64) bool { return n < s.minWAL })
}

func (s *State) applyFiles(cf *CF, e *Edit) error {
	for _, d := range e.DeletedFiles {
		p, there := cf.files[d.Number]
		switch {
		case !there:
			return s.corrupt("deletes file %d from level %d of column family %s, where it is not",
				d.Number, d.Level, cf.Name)
		case p.level != d.Level:
			return s.corrupt("deletes file %d from level %d of column family %s, it is on level %d",
				d.Number, d.Level, cf.Name, p.level)
		}
		s.trail.noteDrop(e, p)
		delete(cf.files, d.Number)
		cf.added[p.at] = nil
	}
	if len(cf.files) == 0 {
		cf.files = make(map[uint64]liveFile, len(e.NewFiles))
	}
	for _, n := range e.NewFiles {
		if other, level, _, there := s.File(n.File.Number); there {
			return s.corrupt("adds file %d, which is on level %d of column family %s",
				n.File.Number, level, other.Name)
		}
		cf.files[n.File.Number] = liveFile{n.Level, n.File, len(cf.added)}
		cf.added = append(cf.added, n.File)
	}
	return nil
}

// applyCounters applies the counters of an edit, as VersionEditHandler::ExtractInfoFromVersionEdit
// does. cf is nil if the edit does not change a family.
func (s *State) applyCounters(cf *CF, e *Edit) error {
	if cf != nil {
		if e.LogNumber != nil {
			cf.LogNumber = max(cf.LogNumber, *e.LogNumber)
			s.sawLog = true
		}
		if e.Comparator != nil {
			if *e.Comparator != Comparator {
				return errs.Unsupportedf(s.Path, "comparator %q of column family %s; TiKV uses %s",
					*e.Comparator, cf.Name, Comparator)
			}
			cf.Comparator = *e.Comparator
		}
	}
	if e.DBID != nil {
		s.DBID = *e.DBID
	}
	if e.PrevLogNumber != nil {
		s.PrevLog = *e.PrevLogNumber
	}
	if e.NextFileNumber != nil {
		s.NextFile, s.sawNext = *e.NextFileNumber, true
	}
	if e.LastSequence != nil {
		if *e.LastSequence > ikey.MaxSeq {
			return s.corrupt("last sequence %d is above the largest sequence", *e.LastSequence)
		}
		s.LastSeq, s.sawLast = *e.LastSequence, true
	}
	if e.MinLogNumberToKeep != nil {
		s.MinLogToKeep = max(s.MinLogToKeep, *e.MinLogNumberToKeep)
	}
	if e.MaxColumnFamily != nil {
		s.MaxCF = max(*e.MaxColumnFamily, s.CFs[len(s.CFs)-1].ID)
	}
	return nil
}

// checkCountersSet checks that the edits have set all required counters.
func (s *State) checkCountersSet() error {
	switch {
	case !s.sawNext:
		return errs.Corruptf(s.Path, 0, "MANIFEST without a next file number")
	case !s.sawLog:
		return errs.Corruptf(s.Path, 0, "MANIFEST without a log number")
	case !s.sawLast:
		return errs.Corruptf(s.Path, 0, "MANIFEST without a last sequence")
	}
	return nil
}

// arrange rebuilds Levels from files.
func (cf *CF) arrange() {
	cf.Levels = [NumLevels][]*FileMeta{}
	for _, f := range cf.added {
		if f != nil {
			level := cf.files[f.Number].level
			cf.Levels[level] = append(cf.Levels[level], f)
		}
	}
	sortL0(cf.Levels[0], cf.EpochsComplete())
	for _, files := range cf.Levels[1:] {
		slices.SortFunc(files, func(a, b *FileMeta) int {
			return cmp.Or(ikey.Compare(a.Smallest, b.Smallest), cmp.Compare(a.Number, b.Number))
		})
	}
}

// EpochsComplete tells whether every file of the family, on all levels, has an epoch number. If
// not, RocksDB 8.10 derives all epochs from the sequence numbers when it opens.
func (cf *CF) EpochsComplete() bool {
	for _, p := range cf.files {
		if p.file.Epoch == 0 {
			return false
		}
	}
	return true
}

// sortL0 sorts L0 files newest first: by epoch and then by sequence, as 8.10 does, or by sequence
// alone. byEpoch must be false if any file of the family, on any level, has no epoch. 6.4 and 6.29
// always sort by sequence. Source: tikv/rocksdb 8.10.tikv db/version_builder.cc
// (NewestFirstByEpochNumber), 6.29.tikv (NewestFirstBySeqNo).
func sortL0(files []*FileMeta, byEpoch bool) {
	slices.SortFunc(files, func(a, b *FileMeta) int {
		epoch := 0
		if byEpoch {
			epoch = cmp.Compare(b.Epoch, a.Epoch)
		}
		return cmp.Or(epoch, cmp.Compare(b.LargestSeq, a.LargestSeq),
			cmp.Compare(b.SmallestSeq, a.SmallestSeq), cmp.Compare(b.Number, a.Number))
	})
}
