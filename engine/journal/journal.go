// Package journal changes the files of one stopped data directory. A run can be killed at
// any instruction, and every change can be undone. An edit has five steps:
//
//	begin    make the undo directory, the plan, the journal and the fence
//	stage    write the new files under names that no engine reads
//	save     make hard links of all files that the new version no longer refers to
//	publish  truncate files, rename the new files, replace CURRENT last
//	finish   write the result, remove the fence
//
// Undo goes back from any of these steps. Discard deletes the undo files. Reduce leaves a record of
// it.
//
// Each step is durable before the next one begins: first the file is synced, then its directory.
// The comments below say for each step what a crash leaves, and what TiKV would do if it were
// started then.
package journal

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// State is how far an edit has come. It moves along begun → staged → published → done. Each of
// these can change to undoing → undone. Done and undone can change to discarding.
type State string

// The states of an edit.
const (
	Begun      State = "begun"
	Staged     State = "staged"
	Published  State = "published"
	Done       State = "done"
	Undoing    State = "undoing"
	Undone     State = "undone"
	Discarding State = "discarding"
	// Unreadable is the state of a repair whose journal is damaged. If the store does not have its
	// fence, the repair is over, and counts like one whose undo files were discarded.
	Unreadable State = "unreadable"
)

// UndoRoot is the directory below the data directory that has the undo files of each plan.
const UndoRoot = "tikv-repair"

// StagedSuffix marks files that are not published yet. RocksDB and raft-engine ignore names that
// they cannot parse (tikv/rocksdb 8.10.tikv file/filename.cc ParseFileName).
const StagedSuffix = ".tikv-repair"

const journalFormat = 1

// startedLayout is a time format that sorts as text.
const startedLayout = "2006-01-02T15:04:05.000000Z07:00"

// Journal is the durable record of one edit, journal.json among the undo files. Each change of
// state replaces the entire file by rename.
//
// Invariants:
//   - Paths are relative to the data directory if they lie below it, else absolute.
//   - The file of a Switch holds Old before publishing and New afterwards.
//   - From state staged on, every file in Saved and the tail of every Cut exist among the undo
//     files.
//   - No file is both in Saved and in Cuts: truncating it would truncate its hard link, too.
type Journal struct {
	Format  int    `json:"format"`
	PlanID  string `json:"plan_id"`
	Command string `json:"verb"`
	State   State  `json:"state"`
	Started string `json:"started"` // RFC 3339, in startedLayout
	// Sequence is higher than that of all earlier edits of the directory. The clocks of hosts
	// differ, so Started orders only the journals in which Sequence is 0.
	Sequence int `json:"sequence,omitempty"`
	// Host is the name of the machine when the edit began.
	Host string `json:"host,omitempty"`
	// Dir is the data directory when the edit began. checkOwner needs it.
	Dir string `json:"dir,omitempty"`
	// Dirs are the directories that may hold staged files.
	Dirs []string `json:"dirs"`
	// Beside are parts of the undo files that lie next to their originals. Those files are on
	// another file system than the rest of the undo files.
	Beside []string `json:"beside,omitempty"`
	// Created are the final names of new files; the staged name has StagedSuffix.
	Created []string `json:"created,omitempty"`
	// Saved are the files that the edit stops referring to.
	Saved []Saved `json:"saved,omitempty"`
	// Replaced are those of them that belong to the key-value database, by number.
	Replaced *manifest.Replaced `json:"replaced,omitempty"`
	// Cuts are files that are truncated in place, before any file of Created is in place.
	Cuts []Cut `json:"cuts,omitempty"`
	// Logs are the files of Created that an engine appends to once it is started.
	Logs []Log `json:"logs,omitempty"`
	// Moved are the files of Saved that publishing removes from their place. Only the link in the
	// undo files remains.
	Moved []string `json:"moved,omitempty"`
	// Ordered is Moves.Ordered.
	Ordered bool `json:"ordered,omitempty"`
	// Switches are replaced in this order, after all Created are in place.
	Switches []Switch `json:"switches,omitempty"`
	// Proof is a digest of the content of the staged files, from reading them back. The caller
	// defines its form. A rerun compares with it, because the old store is gone by then.
	Proof string `json:"proof,omitempty"`
	// Renames are directories that move into the undo files when the edit is published.
	Renames []Rename `json:"renames,omitempty"`
	// Witness are files that show whether an engine has been started since the edit.
	Witness []Witness `json:"witness,omitempty"`
	// Idle is true if the edit only fences the store, while a repair changes other stores.
	Idle bool `json:"idle,omitempty"`
	// Rejected says why the result must not be used: it has failed its verification, or the stores
	// of the repair contradict each other.
	Rejected string `json:"rejected,omitempty"`
	// Unfenced is true if the edit has no fence, because the directory is PD's.
	Unfenced bool `json:"unfenced,omitempty"`
	// ForeignPanicMark is true if the store had a panic_mark_file that is not ours. The undo files
	// hold it.
	ForeignPanicMark bool `json:"foreign_panic_mark,omitempty"`
	// Discarded is true once Reduce has begun to delete the undo files. On disk, such an edit has
	// the state Discarding instead of Done, so that no release tries to undo it.
	Discarded bool `json:"discarded,omitempty"`
	// Freed is true once FreeHeld has deleted files.
	Freed bool `json:"freed,omitempty"`
	// Ended keeps the result of Tx.Ended in a record.
	Ended string `json:"ended,omitempty"`
}

// Saved is one file and its hard link (or copy) in the undo files.
type Saved struct {
	Path     string `json:"path"`
	UndoPath string `json:"backup"`
	Copied   bool   `json:"copied,omitempty"` // a hard link was not possible
	Bytes    int64  `json:"bytes"`
	Held     bool   `json:"held,omitempty"` // see Tx.Hold
}

func (t *Tx) saveJournal() error {
	j := t.J
	if j.State == Begun {
		j = j.withoutStaging() // the journal lists staged files only when all of them exist
	}
	if j.Discarded && j.State == Done {
		j.State = Discarding
	}
	like := t.journalDir
	if j.Rejected != "" {
		like = private
	}
	return writeJSON(t.fs, t.fs.PathJoin(t.journalDir, "journal.json"), &j, like)
}

// maxIndented is the size up to which a file is indented for people. Indenting takes three times
// its memory.
const maxIndented = 4 << 20

// private is the argument of writeJSON for a file whose texts can quote values.
const private = ""

// writeJSON replaces a file atomically and durably. The file gets the attributes of like.
func writeJSON(fs fsys.FS, path string, v any, like string) error {
	var text bytes.Buffer
	if err := json.NewEncoder(&text).Encode(v); err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	if line := text.Bytes(); len(line) <= maxIndented {
		text = bytes.Buffer{}
		_ = json.Indent(&text, line, "", "  ") // it is valid JSON
	}
	return fsys.ReplaceFile(fs, path, ".tmp", text.Bytes(), like)
}

// Streamed writes a JSON file. If a plan or a result is a Streamed, it need not fit into memory,
// and can have a header: see package jsonlines.
type Streamed func(io.Writer) error

// writeLine is writeJSON without indentation, for a private file: a plan can hold rows.
func writeLine(fs fsys.FS, path string, v any) error {
	f, err := fsys.CreatePrivate(fs, path+".tmp")
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(f, 1<<20)
	switch v := v.(type) {
	case Streamed:
		err = v(w)
	default:
		err = json.NewEncoder(w).Encode(v)
	}
	if err == nil {
		err = w.Flush()
	}
	if err := fsys.Finish(f, err); err != nil {
		return errs.IO("write", path+".tmp", err)
	}
	return fsys.RenameSync(fs, path+".tmp", path)
}

// writeResult writes a private file: a result can quote values.
func writeResult(fs fsys.FS, path string, v any) error {
	if _, isStreamed := v.(Streamed); isStreamed {
		return writeLine(fs, path, v)
	}
	return writeJSON(fs, path, v, private)
}

// rel returns the form that a path has in the journal. A path below the data directory becomes
// relative, so that the directory can be moved and copied.
func (t *Tx) rel(path string) (string, error) {
	if below, ok := strings.CutPrefix(path, strings.TrimSuffix(t.dir, "/")+"/"); ok {
		return below, nil
	}
	if !filepath.IsAbs(path) {
		return "", fmt.Errorf("%s is neither absolute nor below %s", path, t.dir)
	}
	return path, nil
}

// abs is the inverse of rel.
func (t *Tx) abs(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return t.fs.PathJoin(t.dir, path)
}

// withoutStaging returns the journal without the fields that staging fills.
func (j Journal) withoutStaging() Journal {
	j.Created, j.Saved, j.Moved, j.Switches, j.Cuts, j.Logs = nil, nil, nil, nil, nil, nil
	j.Renames, j.Witness, j.Proof, j.Replaced = nil, nil, "", nil
	return j
}

// paths returns pointers to all paths of the journal.
func (j *Journal) paths() []*string {
	var out []*string
	for _, list := range [][]string{j.Dirs, j.Beside, j.Created, j.Moved} {
		for i := range list {
			out = append(out, &list[i])
		}
	}
	for i := range j.Saved {
		out = append(out, &j.Saved[i].Path, &j.Saved[i].UndoPath)
	}
	for i := range j.Cuts {
		out = append(out, &j.Cuts[i].Path, &j.Cuts[i].Tail)
	}
	for i := range j.Logs {
		out = append(out, &j.Logs[i].Path)
		if j.Logs[i].Next != "" {
			out = append(out, &j.Logs[i].Next)
		}
	}
	for i := range j.Switches {
		out = append(out, &j.Switches[i].Path)
	}
	for i := range j.Renames {
		out = append(out, &j.Renames[i].Path, &j.Renames[i].UndoPath)
	}
	for i := range j.Witness {
		out = append(out, &j.Witness[i].Path)
	}
	return out
}

// check refuses a journal with a relative path that leads out of the data directory.
func (j *Journal) check(file string) error {
	for _, p := range j.paths() {
		if !filepath.IsAbs(*p) && !filepath.IsLocal(*p) {
			return &errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: file,
				Reason: fmt.Sprintf("the path %q is neither absolute nor below the data directory",
					*p),
				Advice: hint.Words("restore the file from a copy, or move the saved files " +
					"back by hand")}
		}
	}
	return nil
}

// IsCopy tells whether this data directory is a copy: the repair ran in another directory, and that
// directory still has the repair's journal.
func (t *Tx) IsCopy() (bool, error) {
	if t.J.Dir == "" || fsys.SameDir(t.fs, t.J.Dir, t.dir) {
		return false, nil
	}
	return fsys.Exists(t.fs, t.fs.PathJoin(UndoDir(t.fs, t.J.Dir, t.J.PlanID), "journal.json"))
}

// OnSameHost tells whether this machine has the name of the one on which the edit began.
func (t *Tx) OnSameHost() bool {
	host, err := os.Hostname()
	return err == nil && host == t.J.Host
}

// checkOwner refuses to change files outside the data directory if this directory is a copy. Those
// files belong to the original.
func (t *Tx) checkOwner() error {
	for _, p := range t.J.paths() {
		if !filepath.IsAbs(*p) {
			continue
		}
		isCopy, err := t.IsCopy()
		if err != nil {
			return err
		}
		if !isCopy {
			return nil
		}
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "change the store", Path: t.dir,
			Reason: fmt.Sprintf("it is a copy of %s, and %s belongs to the original", t.J.Dir,
				t.fs.PathDir(*p)),
			Advice: hint.Say("`undo %D`, then copy that directory again", t.J.Dir)}
	}
	return nil
}

func isNotExist(err error) bool { return errors.Is(err, os.ErrNotExist) }
