// Package lostfiles looks for the missing files of a store where fsck, ldb repair, a log cleaner or
// a person has put them. It knows a file by its content, whatever its name is. It writes nothing to
// the store: the result is a view in which the files are back.
package lostfiles

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Kind is the kind of a file, as messages name it.
type Kind string

// The kinds.
const (
	SST      Kind = "SST"
	Blob     Kind = "blob file"
	WAL      Kind = "write-ahead log"
	Manifest Kind = "MANIFEST"
	RaftLog  Kind = "raft log file"
)

// File is a file that was found.
type File struct {
	Kind  Kind
	Path  string // where it belongs
	From  string // where it is
	Bytes int64
	// Unproven is set for the newest raft log file if it comes from Options.Folders. Such a folder
	// may have an old copy of the file, without the last entries and votes. There is no later file
	// that would reveal this.
	Unproven bool
	Raft     bool // it is a part of the raft store
}

// Kept tells whether a repaired store has the file itself. A repair writes the content of the other
// kinds into new files.
func (f File) Kept() bool { return f.Kind == SST || f.Kind == Blob }

// Result is a store with the files that were found. View is a file system that shows each of Files
// at the path where it belongs.
type Result struct {
	View  *fsys.View
	Files []File
	// Surplus are SSTs that ldb repair has made from write-ahead logs. The search has found the
	// MANIFEST from before ldb repair, which does not name them.
	Surplus []string
	// Closed are files and folders that could not be read.
	Closed []string
}

// Options of Search.
type Options struct {
	// Folders are searched beside the usual places, with all that is below them.
	Folders []string
	// Families are the column families of the key-value database.
	Families []string
	// Temp is a directory for unpacked files, which only this process uses; "": gzipped files are
	// not read.
	Temp string
	// Misfits reads the store through the given file system, and counts its misfits. A misfit is a
	// region whose records in the key-value database and in the raft store contradict each other.
	// Log files do not name their store, so the search uses this count to reject the log of another
	// store or an outdated copy.
	Misfits func(fsys.FS) (int, error)
}

// search is the state of one Search.
type search struct {
	fs      fsys.FS
	layout  *engine.Layout
	options Options
	// candidates are the files that may be missing ones. listCandidates finds them, and
	// prepareCandidates removes those of other stores.
	candidates []*candidate
	// unreadable are the files and folders that these two steps could not read.
	unreadable []string
	// identities has the RocksDB ids (IDENTITY) of the store's databases. readIdentities sets it.
	identities map[string]bool
}

// Search looks for the files that are missing in a store, or damaged. If the places have no files,
// it only lists a few directories.
func Search(fs fsys.FS, l *engine.Layout, o Options) (*Result, error) {
	s := &search{fs: fs, layout: l, options: o}
	r := Result{View: fsys.NewView(fs)}
	err := s.listCandidates()
	r.Closed = s.unreadable
	if err != nil || len(s.candidates) == 0 {
		return &r, err
	}
	defer progress.Begin(fs, "looking for missing files").End()
	if err := s.prepareCandidates(); err != nil {
		return nil, err
	}
	r.Closed = s.unreadable
	dbs := []database{{dir: l.KVDir, walDir: l.KVWALDir, families: o.Families}}
	if l.Raft == engine.RaftRocks && !l.NoRaft {
		// A raft RocksDB has only the first column family, "default".
		dbs = append(dbs, database{dir: l.RaftDir, walDir: l.RaftWALDir, families: o.Families[:1],
			raft: true})
	}
	var logs []guess
	for _, db := range dbs {
		more, err := s.searchDatabase(&r, db)
		if err != nil {
			return nil, err
		}
		logs = append(logs, more...)
	}
	if err := s.addBlobs(&r); err != nil {
		return nil, err
	}
	if err := s.addLogs(&r, logs); err != nil {
		return nil, err
	}
	return &r, nil
}

// placement is a candidate at the place where it belongs.
type placement struct {
	File
	// source opens the candidate when the view is asked for File.Path.
	source fsys.Source
}

// with returns the result with more files.
func (r Result) with(files ...placement) Result {
	for _, f := range files {
		r.View = r.View.With(f.Path, f.source)
		r.Files = append(slices.Clip(r.Files), f.File)
	}
	return r
}

// guess is a run of log files that may belong to the store. addLogs accepts or rejects the files
// together: it counts the misfits (Options.Misfits) with and without them, and applies the
// condition.
type guess struct {
	files     []placement
	condition condition
}

// condition is the test that a guess must pass. Files that link up with the store's own logs, by
// sequence numbers or raft indexes, get a mild test. Other files get a strict one. A lower value is
// stricter.
type condition int

const (
	// mustCure: the store must have misfits without the files, and none with them. It is for files
	// that link up with no log, and that the store may not need.
	mustCure condition = iota
	// mustFit: the store must have no misfits with the files. It is for a store that has lost all
	// logs of this kind, so that the files cannot link up with any.
	mustFit
	// mustHelp: the files must reduce the misfits. It is for files that end where the store's logs
	// begin, because these may be obsolete.
	mustHelp
	// mustNotHarm: the run continues the store's logs. It must not add misfits.
	mustNotHarm
)

// addLogs adds to r the guesses that meet their conditions. wals are the guesses of write-ahead
// logs; addLogs gets those of raft-engine's files itself.
//
// A store can lack both kinds. The right write-ahead logs alone then put the key-value database
// ahead of the raft log, and cause misfits. So addLogs first tries both kinds together.
func (s *search) addLogs(r *Result, wals []guess) error {
	raft, err := s.guessRaftLogs(r)
	if err != nil {
		return err
	}
	// Combine the guesses: all write-ahead logs with each guess of raft logs, and then without raft
	// logs. A combination gets the strictest condition of its parts, which is the lowest.
	all := guess{condition: mustNotHarm}
	for _, g := range wals {
		all.files = append(all.files, g.files...)
		all.condition = min(all.condition, g.condition)
	}
	var tries []guess
	if len(wals) > 0 {
		for _, g := range raft {
			// Such a guess must show that it is the cure itself, so it is only tried alone.
			if g.condition == mustCure {
				continue
			}
			tries = append(tries, guess{slices.Concat(g.files, all.files),
				min(all.condition, g.condition)})
		}
	}
	if len(wals) > 1 {
		tries = append(tries, all)
	}
	// Try the combinations, then each guess alone. The first accepted guess for a path wins.
	misfits := -1 // misfits of r; counted at the first use
	for _, g := range slices.Concat(tries, wals, raft) {
		if slices.ContainsFunc(g.files, func(f placement) bool { return r.View.Shows(f.Path) }) {
			continue
		}
		if misfits < 0 {
			if misfits, err = s.options.Misfits(r.View); err != nil {
				return err
			}
		}
		next := r.with(g.files...)
		n, err := s.options.Misfits(next.View)
		if err != nil {
			return err
		}
		isMet := map[condition]bool{
			mustCure:    n == 0 && misfits > 0,
			mustFit:     n == 0,
			mustHelp:    n < misfits,
			mustNotHarm: n <= misfits,
		}
		if isMet[g.condition] {
			*r, misfits = next, n
		}
	}
	return nil
}

// isWrongFile tells whether an error only means that a file is not the expected one.
func isWrongFile(err error) bool {
	return errs.Unreadable(err) || errors.Is(err, errs.ErrUnsupported)
}
