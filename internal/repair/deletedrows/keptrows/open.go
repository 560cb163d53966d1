package keptrows

import (
	"cmp"
	"errors"
	"math"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Opened are the undo files of a rewind, as a store.
type Opened struct {
	Store *scan.Store
	Kept  *newer.Kept
	// Sufficient has the keys for which these files alone have all deleted versions.
	Sufficient []cluster.Span
	// IsBare tells that Write has not run. The saved files then have neither unapplied entries
	// nor the schema, and only some locks and long values.
	IsBare bool
}

// Open opens the undo files of the finished rewind tx. ident is the identity that it has recorded.
// The caller must close Opened.Store.
func Open(fs fsys.FS, l *engine.Layout, tx *journal.Tx, ident raftstate.StoreIdent,
	o scan.Options) (*Opened, error) {
	if tx.J.Freed {
		return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "read the deleted rows in",
			Path:   tx.UndoDir(),
			Reason: "resume has freed the files with these rows, because they were saved or declined",
			Advice: hint.Say("`status %D` names their deleted-rows file", l.Dir)}
	}
	r := &reader{fs: fs, layout: l, tx: tx, paths: map[uint64]string{},
		files: map[string][]manifest.NewFile{}, walDir: tx.UndoDir()}
	if err := r.readIndex(ident); err != nil {
		return nil, err
	}
	r.kept = &newer.Kept{AppliedSeq: r.AppliedSeq, LacksPrevious: r.lacksPrevious(),
		Complete: r.Complete,
		Info: &cluster.Info{ClusterID: r.ClusterID, StoreID: r.StoreID, Raw: r.Raw,
			Replicas: r.Replicas}}
	if r.IsLinked && !tx.J.Idle {
		if err := r.addSavedFiles(); err != nil {
			return nil, err
		}
	}
	for i := range r.Tables {
		if err := r.addOwnTable(i); err != nil {
			return nil, err
		}
	}
	state, err := r.buildVersion()
	if err != nil {
		return nil, err
	}
	blobs, err := r.openBlobs()
	if err != nil {
		return nil, err
	}
	ident.APIVersion = raftstate.APIVersion(r.APIVersion)
	s, err := scan.OpenExcerpt(fs, l, scan.Excerpt{Dir: tx.UndoDir(), Ident: ident, Live: r.Live,
		Titan: blobs, DB: rocks.Options{State: state, WALDir: r.walDir, SkipDamage: r.isBare,
			TablePath: func(number uint64) string { return r.paths[number] }}}, o)
	if err != nil {
		return nil, err
	}
	if log := s.DB.Log; r.IsLinked && !r.isBare &&
		(log.Err() != nil || log.LastSequence < r.LoggedSeq) {
		return nil, errors.Join(errs.Corruptf(r.walDir, 0,
			"a saved write-ahead log is damaged or missing"), s.Close())
	}
	if err = r.upgrade(s.DB); err == nil {
		r.kept.NoteOf, err = openNotes(s.DB)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return &Opened{Store: s, Kept: r.kept, Sufficient: r.Sufficient, IsBare: r.isBare}, nil
}

// openNotes returns newer.Kept.NoteOf. It is valid until db is closed.
func openNotes(db *rocks.DB) (func(row []byte) (newer.Note, error), error) {
	notes, err := db.CF(cfNotes).NewLookups(nil, nil, nil)
	var mu sync.Mutex
	return func(row []byte) (newer.Note, error) {
		mu.Lock()
		defer mu.Unlock()
		if !notes.Lookup(row) {
			return "", notes.Err()
		}
		return newer.Note(notes.Value()), nil
	}, err
}

// reader is one call of Open.
type reader struct {
	*index
	fs     fsys.FS
	layout *engine.Layout
	tx     *journal.Tx
	isBare bool
	kept   *newer.Kept

	// old is the version before the rewind; nil if no saved file is needed.
	old *manifest.State
	// files has the SSTs to read by column family, and paths their places by number.
	files  map[string][]manifest.NewFile
	paths  map[uint64]string
	walDir string
}

func (r *reader) readIndex(ident raftstate.StoreIdent) (err error) {
	if r.index, err = readIndex(r.fs, r.tx); errors.Is(err, os.ErrNotExist) {
		// The regions are unknown, so the store answers for all keys.
		r.isBare = true
		r.index = &index{ClusterID: ident.ClusterID, StoreID: ident.StoreID, IsLinked: true,
			AppliedSeq: ikey.MaxSeq, Live: []keyrange.Span{{}},
			Replicas: []cluster.Replica{{NoApplyState: true, Gaps: "its record is not kept"}}}
		return nil
	}
	return err
}

// addSavedFiles finds the old MANIFEST, SSTs and write-ahead logs.
func (r *reader) addSavedFiles() error {
	saved, err := r.tx.SavedFrom(r.layout.KVDir)
	if err != nil {
		return err
	}
	for name, path := range saved {
		kind, number, ok := manifest.ParseFileName(name)
		if ok && kind == manifest.FileManifest && (r.old == nil || number > r.old.Number) {
			if r.old, err = manifest.LoadFile(r.fs, path, number); err != nil {
				return err
			}
		}
	}
	if r.old == nil || r.old.CF(scan.CFWrite) == nil {
		return errs.Corruptf(r.tx.UndoDir(), 0, "the old MANIFEST is not among the undo files")
	}
	for _, name := range []string{scan.CFWrite, scan.CFDefault} {
		for level, files := range r.old.CF(name).Levels {
			r.addLevel(name, level, files, saved)
		}
	}
	for _, number := range r.Saved {
		if r.paths[number] == "" {
			return errs.Corruptf(r.tx.UndoDir(), 0, "%s is not among the undo files",
				manifest.TableName(number))
		}
	}
	logs, err := r.tx.SavedFrom(r.layout.KVWALDir)
	for name, path := range logs {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		if _, err := r.fs.Stat(path); errors.Is(err, os.ErrNotExist) && !r.isBare {
			return errs.Corruptf(path, 0, "it is missing")
		}
		r.walDir = r.fs.PathDir(path)
	}
	return err
}

// addLevel adds the saved SSTs of a level.
func (r *reader) addLevel(cf string, level int, files []*manifest.FileMeta,
	saved map[string]string) {
	for _, f := range files {
		if path := saved[manifest.TableName(f.Number)]; path != "" {
			r.files[cf] = append(r.files[cf], manifest.NewFile{Level: level, File: f})
			r.paths[f.Number] = path
		}
	}
	if cf == scan.CFWrite && r.lacksPrevious() {
		r.noteUnkept(level, files)
	}
}

// openBlobs opens the saved blob files. It returns nil if there are none.
func (r *reader) openBlobs() (*titan.Store, error) {
	if len(r.Blobs) == 0 || r.tx.J.Idle {
		return nil, nil
	}
	dir := cmp.Or(r.layout.TitanDir, r.fs.PathJoin(r.layout.KVDir, "titandb"))
	saved, err := r.tx.SavedFrom(dir)
	for _, path := range saved { // they are all in one directory
		return titan.OpenFiles(r.fs, r.fs.PathDir(path), r.Blobs), nil
	}
	return nil, errors.Join(err, errs.Corruptf(r.tx.UndoDir(), 0, "it has no blob file"))
}

// firstNumber is above the number of any SST of a store.
const firstNumber = 1 << 60

func (r *reader) addOwnTable(i int) error {
	t, path := r.Tables[i], r.fs.PathJoin(dirOf(r.fs, r.tx), r.nameOf(i))
	in, err := sst.Open(r.fs, path, sst.ReaderOptions{CF: t.CF, LargestSeq: ikey.MaxSeq})
	if err != nil {
		return err
	}
	f := &manifest.FileMeta{Number: firstNumber + uint64(i), Size: t.Size,
		LargestSeq: r.LastSeq + 1}
	f.Smallest, f.Largest, err = in.Bounds()
	if errs.Unreadable(err) && t.CF == scan.CFDefault {
		// As any other bad block of values, the first or last one must not cost the entire file.
		all := scan.SpanOf(nil, nil)
		f.Smallest, f.Largest, err = ikey.Key{User: all.Start}, ikey.Key{User: all.End}, nil
	}
	r.files[t.CF], r.paths[f.Number] = append(r.files[t.CF], manifest.NewFile{File: f}), path
	return errors.Join(err, in.Close())
}

// buildVersion returns a version with the chosen SSTs.
func (r *reader) buildVersion() (*manifest.State, error) {
	families := []*manifest.CF{{Name: scan.CFDefault}, {ID: 1, Name: scan.CFWrite},
		{ID: 2, Name: scan.CFLock}, {ID: 3, Name: scan.CFRaft}}
	state := manifest.NewState()
	if r.old != nil {
		families, state.LastSeq, state.MinLogToKeep = r.old.CFs, r.old.LastSeq, r.old.MinLogToKeep
	}
	families = append(slices.Clip(families), &manifest.CF{ID: math.MaxInt32, Name: cfNotes})
	for _, cf := range families {
		edits := []*manifest.Edit{{CF: cf.ID, NewFiles: r.files[cf.Name]}}
		if cf.ID != 0 {
			edits = slices.Insert(edits, 0, &manifest.Edit{CF: cf.ID, AddCF: &cf.Name})
		}
		if err := state.Apply(edits...); err != nil {
			return nil, err
		}
		state.CF(cf.Name).LogNumber = cf.LogNumber
	}
	// The copy has all locks. The write-ahead logs also have those that log entries have deleted.
	if lock := state.CF(scan.CFLock); lock != nil && !r.isBare {
		lock.LogNumber = math.MaxInt64
	}
	state.Path = r.tx.UndoDir()
	return state, nil
}
