// Package commit writes the change of one store to the disk. Only this package decides in which
// order that happens. It also keeps the record by which an interrupted repair continues.
package commit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/lostfiles"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Change is everything that one repair writes to one store. A command plans it, and Commit writes
// it.
type Change struct {
	Store   *scan.Store
	SSTs    *rewrite.Rewriter // writes the new SSTs
	Effect  *rewrite.Effect   // the changes of a rewind; empty without one
	Records *rocks.Run        // region and apply states, in the raft column family
	Raft    raftlog.Edit      // raft states and log entries
	Save    []string          // SSTs that TiKV deletes at its next start
	Titan   [][]byte          // records of a new MANIFEST for Titan; nil keeps the old one
	// Hold are files that stay in use, and that have previous versions of the rewound rows.
	Hold []string
	// Remove are files of snap/ and import/ from which TiKV could read newer versions.
	Remove []string

	// space is the most bytes that one file system needs. CheckSpace sets it, for the error of a
	// full disk.
	space int64
}

// Write writes the new SSTs into a sink. A dry run passes a sink that only counts.
func (c *Change) Write(ctx context.Context, sink rewrite.Sink) (*rewrite.Draft, error) {
	d, err := c.SSTs.Write(ctx, sink, c.Effect, c.Records)
	if err == nil {
		d.BytesWritten += c.Raft.Bytes()
	}
	return d, err
}

// CheckSpace refuses if a file system has too little free space. It runs before anything is
// written. more are further bytes for the undo files, and held is the size of the files in Hold:
// they take that space as soon as TiKV has compacted them.
func (c *Change) CheckSpace(ctx context.Context, more, held int64) error {
	est, err := c.SSTs.Estimate(ctx, c.Effect)
	if err != nil {
		return err
	}
	l := c.Store.Layout
	// need has the bytes by directory. Of the new SSTs (Space), a part is already written (Ahead).
	need := map[string]int64{l.KVDir: est.Space - est.Ahead, l.Dir: journal.MinSpace + more}
	// Missing SSTs and blob files that were found elsewhere need room at their proper paths.
	for _, f := range c.Store.Found.Files {
		if f.Kept() {
			need[c.Store.FS.PathDir(f.Path)] += f.Bytes
		}
	}
	if c.Raft != nil && !c.Raft.Empty() {
		// The undo files in the data directory get the deleted part of the raft log.
		need[l.RaftDir] += c.Raft.Bytes()
		need[l.Dir] += c.Raft.Bytes()
	}
	if c.space, err = checkSpace(c.Store, maps.Clone(need)); err != nil || held == 0 {
		return err
	}
	need[l.KVDir] += held
	needed, err := checkSpace(c.Store, need)
	if !errors.Is(err, errTooFull) {
		return err
	}
	return &errs.Error{Class: errs.ErrIO, Op: "keep the deleted rows in", Path: l.Dir,
		Reason: "until they are saved, the undo files can hold " + humanize.Bytes(uint64(held)),
		Err:    errTooFull,
		Advice: hint.Say("save them before the start, with `--deleted-rows FILE`; or %s",
			freeSome(c.Store.FS, l.Dir, l.KVDir, needed))}
}

var errTooFull = errors.New("the disk is too full; nothing was written")

// HasRoom is CheckSpace for a change that has begun. An error means that it cannot tell.
func (c *Change) HasRoom(ctx context.Context) (bool, error) {
	err := c.CheckSpace(ctx, 0, 0)
	if errors.Is(err, errTooFull) {
		return false, nil
	}
	return err == nil, err
}

// CheckIdleSpace is CheckSpace for a store that gets only a journal and a fence.
func CheckIdleSpace(s *scan.Store) error {
	_, err := checkSpace(s, map[string]int64{s.Layout.Dir: journal.MinSpace})
	return err
}

// checkSpace takes the bytes by directory, and returns the most that one file system needs.
func checkSpace(s *scan.Store, need map[string]int64) (most int64, _ error) {
	linked, err := engine.FindLinked(s.Disk(), s.Layout.Dir, s.Layout)
	if err != nil {
		return 0, err
	}
	for _, f := range linked {
		need[s.FS.PathDir(f.Path)] += f.Bytes
	}
	for _, dir := range slices.Sorted(maps.Keys(need)) {
		sum := int64(0)
		for other, n := range need {
			if engine.SameDisk(s.FS, dir, other) {
				sum += n
			}
		}
		most = max(most, sum)
		free, err := engine.FreeSpace(s.FS, dir)
		if err != nil {
			// Some file systems do not report their free space. A full disk is then an I/O error,
			// and the repair continues with the next run.
			continue
		}
		if free < uint64(sum) {
			return most, &errs.Error{Class: errs.ErrIO, Op: "reserve space", Path: dir,
				Err: errTooFull, Advice: freeSome(s.FS, s.Layout.Dir, dir, sum)}
		}
	}
	return most, nil
}

// addNeededSpace adds the space that the change needs to the error of a full disk.
func (c *Change) addNeededSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return &fullDiskError{err, c.space}
	}
	return err
}

// Begin creates the undo directory, and then the fence. From then on, TiKV does not start, and a
// rerun finds the repair. file is the value that the undo files store as its plan: the record r,
// together with the command's own fields.
func (c *Change) Begin(r *Record, file any) (*journal.Tx, error) {
	fs, dir := c.Store.FS, c.Store.Layout.Dir
	// Collect the directories that will get staged files.
	dirs := append([]string{c.Store.Layout.KVDir}, c.Raft.Dirs()...)
	if c.Titan != nil || slices.ContainsFunc(c.Store.Found.Files, func(f lostfiles.File) bool {
		return f.Kind == lostfiles.Blob
	}) {
		dirs = append(dirs, c.Store.Layout.TitanDir)
	}
	// The repair also replaces OPTIONS files with which TiKV does not start.
	for _, d := range c.Store.Layout.BadOptions {
		if db := optionsDir(fs, d); !slices.Contains(dirs, db) {
			dirs = append(dirs, db)
		}
	}
	tx, err := journal.Begin(fs, dir, r.RepairID, r.Command, file, dirs, r.Written)
	if err != nil {
		return tx, c.addNeededSpace(err)
	}
	err = saveDamagedDicts(c.Store, tx.UndoDir())
	return tx, c.addNeededSpace(err)
}

// Commit writes the change to the disk. Begin has made the fence. The comment of each step gives
// the reason for its place: what a rerun does after a crash there, and what TiKV would do if
// somebody deleted the fence and started it.
func (c *Change) Commit(ctx context.Context, tx *journal.Tx,
	say func(string, ...any)) (*rewrite.Draft, error) {
	var d *rewrite.Draft
	for _, step := range []struct {
		name string
		run  func() error
	}{
		// Until "publishing", no file changes that an engine reads: TiKV runs on the old store. A
		// rerun deletes the new files, plans again and writes them again.
		{"writing new SSTs", func() (err error) {
			if err := c.unshareLogs(); err != nil {
				return err
			}
			// Files are published in the order in which they are staged, see "publishing".
			if err := c.stageFoundFiles(tx); err != nil {
				return err
			}
			if err := c.Raft.Stage(tx); err != nil {
				return err
			}
			d, err = c.Write(ctx, tx)
			return err
		}},
		// Before "publishing": a file that cannot be read back must never replace a good one. A
		// rerun compares the raft store with the digest, because it did not write the files itself.
		{"reading the new files back", func() error {
			err := c.readBackAndStage(ctx, tx, d)
			optionsErr := stageOptions(c.Store, tx)
			return cmp.Or(err, optionsErr)
		}},
		// Before "publishing": TiKV deletes files that the new store does not need, and undo needs
		// them. From here on a rerun does not plan again: it publishes.
		{"saving old files", func() error {
			if err := c.saveFiles(tx); err != nil {
				return err
			}
			return tx.Stage()
		}},
		// The raft store is published before the database. In the other order, a TiKV that starts
		// between the two would apply the entries that the repair removes. This order does no harm.
		// If the new log lacks an entry that the old apply state names, TiKV stops. If the log has
		// new entries, TiKV applies them, as a follower does. A rerun publishes the rest.
		{"publishing", func() error { return c.publish(tx) }},
	} {
		say(step.name)
		if err := step.run(); err != nil {
			return nil, c.addNeededSpace(err)
		}
	}
	return d, nil
}

// unshareLogs runs before any file is saved. Otherwise a server that starts on a linked copy of the
// store would write into the undo files.
func (c *Change) unshareLogs() error {
	fs, l := c.Store.Disk(), c.Store.Layout
	linked, err := engine.FindLinked(fs, l.Dir, l)
	if err != nil {
		return err
	}
	return linked.WithoutLocks().Unshare(fsys.Intact(fs))
}

// readBackAndStage reads the new raft store and the new SSTs back, and stages the new MANIFESTs. It
// puts the digest of the raft store into the journal.
func (c *Change) readBackAndStage(ctx context.Context, tx *journal.Tx,
	d *rewrite.Draft) (err error) {
	rejectIfCorrupt := func(err error) error {
		if errors.Is(err, errs.ErrCorrupt) { // another run would write the same files
			_ = tx.Reject(errs.Reason(err)) // only status needs it
		}
		return err
	}
	if tx.J.Proof, err = stagedDigest(c.Store, c.Raft); err != nil {
		return rejectIfCorrupt(err)
	}
	if err := c.SSTs.Stage(ctx, tx, d); err != nil {
		return rejectIfCorrupt(err)
	}
	if c.Titan == nil {
		return nil
	}
	return c.stageTitan(tx)
}

// stageTitan writes a new MANIFEST for Titan.
func (c *Change) stageTitan(tx *journal.Tx) error {
	fs, dir := c.Store.FS, c.Store.Layout.TitanDir
	old := c.Store.Titan.Manifest()
	name := manifest.ManifestName(old.NextNumber)
	final, current := fs.PathJoin(dir, name), fs.PathJoin(dir, "CURRENT")
	like, err := fsys.Like(fs, old.Path)
	if err != nil {
		return err
	}
	if err := manifest.Write(fs, final+journal.StagedSuffix, c.Titan, like); err != nil {
		return err
	}
	if err := tx.Add(final, like); err != nil {
		return err
	}
	if err := tx.Replace(current, []byte(name+"\n")); err != nil {
		return err
	}
	save, err := fsys.Existing(fs, []string{current, old.Path})
	for i := 0; i < len(save) && err == nil; i++ {
		err = tx.Save(save[i])
	}
	return err
}

// saveFiles saves the files that no new file replaces. SSTs.Stage has saved the others.
func (c *Change) saveFiles(tx *journal.Tx) error {
	ph := progress.Begin(c.Store.FS, "saving files for undo").Items(len(c.Save)+len(c.Hold)+
		len(c.Remove), "files")
	defer ph.End()
	each := func(paths []string, keep func(string) error) error {
		for _, p := range paths {
			if err := ph.Did(1); err != nil {
				return err
			}
			if err := keep(p); err != nil {
				return err
			}
		}
		return nil
	}
	if err := each(c.Save, tx.Save); err != nil {
		return err
	}
	if err := each(c.Hold, tx.Hold); err != nil {
		return err
	}
	return each(c.Remove, tx.MoveAway)
}

// ResumeCommit continues an interrupted commit from the state in its journal. It returns false if
// the new files were not complete: the caller must plan the change and commit it again.
func ResumeCommit(s *scan.Store, tx *journal.Tx, r *Record) (published bool, err error) {
	switch tx.J.State {
	case journal.Begun: // nothing is published, so the store must still be as it was planned
		fingerprint, err := collect.LongFingerprint(s)
		if err != nil {
			return false, err
		}
		if fingerprint != r.Fingerprint {
			return false, CannotContinue(s.Layout.Dir, tx,
				"the store has changed since the repair was planned",
				hint.Say("`undo %D`", s.Layout.Dir))
		}
		return false, tx.Restart()
	case journal.Staged: // all new files are complete, and some may be published
		return true, tx.Publish()
	}
	return true, nil
}

// CannotContinue is the error of a command that finds an unfinished repair and must not finish it.
func CannotContinue(dir string, tx *journal.Tx, reason string, next hint.Message) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "continue repair " + tx.J.PlanID, Path: dir,
		Reason: reason, Advice: next}
}

// CannotPreview is the error of a dry run that finds an unfinished repair.
func CannotPreview(dir string, tx *journal.Tx) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "preview " + tx.J.Command, Path: dir,
		Reason: fmt.Sprintf("an earlier %s of this store is unfinished (%s)", tx.J.Command,
			tx.J.PlanID),
		Advice: hint.Say("run the same command without --dry-run, or: `undo %D`", dir)}
}

// stagedDigest returns the digest of the raft store after the edit. It reads the staged files back.
// Without an edit, it is the digest of the current raft store.
func stagedDigest(s *scan.Store, e raftlog.Edit) (string, error) {
	defer progress.Begin(s.FS, "computing the raft digest").End()
	if e.Empty() {
		return raftlog.Digest(s.Raft)
	}
	staged, err := e.Staged(journal.StagedSuffix)
	if err != nil {
		return "", err
	}
	sum, err := raftlog.Digest(staged)
	return sum, errors.Join(err, staged.Close())
}

// VerifyPublished reopens a store whose edit is published, and checks that the store contains the
// staged data. Somebody may have changed the files before a rerun. e is the edit of the raft store;
// nil after ResumeCommit.
func VerifyPublished(s *scan.Store, tx *journal.Tx, e raftlog.Edit) error {
	if err := tx.Check(); err != nil {
		return err
	}
	if e != nil && !e.Empty() {
		published, err := e.Published()
		if err != nil {
			return err
		}
		if err := published.Close(); err != nil {
			return err
		}
	}
	var replaced []uint64
	if tx.J.Replaced != nil {
		replaced = tx.J.Replaced.Tables
	}
	if err := s.Reopen(replaced...); err != nil {
		return err
	}
	sum, err := raftlog.Digest(s.Raft)
	if err != nil {
		return err
	}
	if sum != tx.J.Proof && tx.J.Proof != "" {
		return NotVerified(s, "the raft store does not contain the staged data")
	}
	return nil
}

// NotVerified is the error of a published repair that the verification refuses.
func NotVerified(s *scan.Store, reason string) error {
	return &errs.Error{Class: errs.ErrFenced, Op: "verify", Path: s.Layout.Dir, Reason: reason +
		"; the store is still fenced", Advice: hint.Say("`undo %D`", s.Layout.Dir)}
}
