package rocks

import (
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// SharedReplay lets several views of one directory use a single replay of its write-ahead logs.
// The first Open fills it. A later Open replays the logs itself if the files have changed, or if it
// treats their damage in another way. The views must be opened one after the other, and must not be
// written to the directory.
type SharedReplay struct {
	// Spill is for the records of the replay. Its directory must be that of no view.
	Spill Spill

	// owner holds the records and the report. It has no tables.
	owner *DB
	input replaySource
	use   LogUse
}

// replaySource is all that decides the result of a replay, besides its LogUse.
type replaySource struct {
	manifest wal.ReplayInput
	hasSST   map[uint32]bool
	files    map[string]fileVersion
}

type fileVersion struct{ size, modified int64 }

// Close frees the records. All views must be closed before.
func (s *SharedReplay) Close() error {
	if s.owner == nil {
		return nil
	}
	err := s.owner.clearLogs()
	s.owner = nil
	return err
}

// lendTo gives a view the records of the logs. It returns false if they do not fit that view.
func (s *SharedReplay) lendTo(db *DB, o Options) (bool, error) {
	input, ok := db.describeReplaySource()
	if !ok {
		return false, nil
	}
	if s.owner == nil {
		if err := s.fill(db, o); err != nil {
			return false, err
		}
		s.input, s.use = input, o.Logs
	}
	// Without damage, a replay that would end at damage reads the same as one by RocksDB's rules.
	readsAlike := len(s.owner.Log.Problems) == 0 && !s.owner.Salvaged && o.Logs != LogsWhole
	if o.Logs != s.use && !readsAlike || !reflect.DeepEqual(input, s.input) {
		return false, nil
	}
	report := *s.owner.Log
	report.Problems = slices.Clip(report.Problems) // NoteLostLog appends
	db.Log, db.Salvaged = &report, s.owner.Salvaged
	for name, cf := range db.cfs {
		cf.log = s.owner.cfs[name].log.branch()
	}
	return true, nil
}

// fill replays the logs of a view.
func (s *SharedReplay) fill(db *DB, o Options) error {
	owner := &DB{FS: db.FS, WALDir: db.WALDir, State: db.State, witness: db.witness,
		spill: s.Spill}
	owner.createFamilies()
	if err := owner.loadLogs(Options{Logs: o.Logs, Stop: o.Stop}); err != nil {
		return errors.Join(err, owner.clearLogs())
	}
	s.owner = owner
	return nil
}

// describeReplaySource returns false if it cannot list the logs. The replay then reports why.
func (db *DB) describeReplaySource() (replaySource, bool) {
	in := replaySource{db.replayInput(), map[uint32]bool{}, map[string]fileVersion{}}
	for _, cf := range db.State.CFs {
		in.hasSST[cf.ID] = in.manifest.HasSST == nil || in.manifest.HasSST(cf.ID)
	}
	in.manifest.HasSST, in.manifest.ReadAhead = nil, 0
	names, err := db.FS.List(db.WALDir)
	if err != nil {
		return in, false
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		info, err := db.FS.Stat(db.FS.PathJoin(db.WALDir, name))
		if err != nil {
			return in, false
		}
		in.files[name] = fileVersion{info.Size(), info.ModTime().UnixNano()}
	}
	return in, true
}
