// Package diskusage finds the files of a store that can be deleted without harm when a disk is
// full.
package diskusage

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Kind says why files can be deleted.
type Kind string

// The kinds, in the order of the list.
const (
	// Placeholder is the space that TiKV reserves for this case. It deletes the file at each start.
	Placeholder Kind = "placeholder"
	InfoLogs    Kind = "info-logs"
	// Reserved files of raft-engine wait for reuse, and have no content.
	Reserved Kind = "reserved-raft-logs"
	// Purged files of raft-engine lie before a gap in the file numbers.
	Purged Kind = "purged-raft-logs"
	// Temporary files are deleted by TiKV or RocksDB at the next start.
	Temporary Kind = "temporary"
	// Tables are SSTs that are not in the MANIFEST, such as those of an interrupted compaction.
	// RocksDB deletes them when it opens the database.
	Tables    Kind = "tables"
	Snapshots Kind = "snapshots"
	Imports   Kind = "imports"
	Leftovers Kind = "leftovers" // of this tool
)

// Group describes the files of one kind in one directory.
type Group struct {
	Kind  Kind   `json:"kind"`
	Dir   string `json:"dir"`
	Bytes int64  `json:"bytes"`
	Files []File `json:"files"`

	// device is set by addGroup. Find uses it to count the group for its Disk.
	device vfs.DeviceID
}

// File is a file that can be deleted.
type File struct {
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
}

// Disk is a file system with a part of the store.
type Disk struct {
	Dir   string `json:"dir"`   // the first directory of the store on it
	Free  uint64 `json:"free"`  // bytes
	Bytes int64  `json:"bytes"` // of the files that can be deleted

	device vfs.DeviceID
}

// UndoFiles describes the undo files of a finished repair.
type UndoFiles struct {
	RepairID string `json:"repair_id"`
	State    string `json:"state"`
	Bytes    int64  `json:"bytes"`
	Next     string `json:"next"` // the command that deletes it
	// Advice is Next as a value.
	Advice hint.Message `json:"advice,omitempty"`
}

// Report says what can be deleted from a store.
type Report struct {
	Dir       string      `json:"dir"`
	Bytes     int64       `json:"bytes"` // of all groups
	Disks     []*Disk     `json:"disks"`
	Groups    []*Group    `json:"groups"`
	UndoFiles []UndoFiles `json:"backups"`
	// Running: TiKV runs on the store.
	Running bool `json:"running,omitempty"`
	// Skipped is the reason why most kinds of files were not looked for; empty: all were.
	Skipped string `json:"skipped,omitempty"`
	// Kept are SSTs that the database does not use, but that have the only copy of rows.
	Kept []problem.Record `json:"kept,omitempty"`
	// BeforeGap is set if files of raft-engine look purged, but may be needed.
	BeforeGap *BeforeGap `json:"raft_files_kept,omitempty"`
	// RaftLog is nil without Options.Estimate, or if the raft log was not read.
	RaftLog *RaftLog `json:"raft_log,omitempty"`
	// Compaction is nil without Options.Estimate, or if the database was not read.
	Compaction *Compaction `json:"compaction,omitempty"`
	// GC says why garbage collection keeps old versions. The caller sets it, if PD tells.
	GC *problem.Record `json:"gc,omitempty"`
}

// Options of Find.
type Options struct {
	Open scan.Options
	// Estimate sets Report.RaftLog and Report.Compaction. SafePoint is the GC safe point for the
	// latter; 0: unknown.
	Estimate  bool
	SafePoint mvcc.TS
	// IsRunning: TiKV has the lock of the store. Open.Running must be set.
	IsRunning bool
}

// finder is the state of one Find.
type finder struct {
	fs fsys.FS
	l  *engine.Layout
	r  *Report
	// used has the paths that must stay: addUndoFiles adds those that an undo needs, and
	// addDataFiles the SSTs with the only copy of rows.
	used map[string]bool
}

// Find lists the files that can be deleted. The caller or TiKV must have locked the store.
//
// If TiKV runs, a repair is unfinished, or the store is damaged, Find lists only files that contain
// no data.
func Find(fs fsys.FS, l *engine.Layout, o Options) (*Report, error) {
	f := &finder{fs: fs, l: l, used: map[string]bool{}, r: &Report{Dir: l.Dir, Disks: []*Disk{},
		Groups: []*Group{}, UndoFiles: []UndoFiles{}}}
	f.addDisks()
	isPlaceholder := func(n string) bool { return n == "space_placeholder_file" }
	if err := f.addFiles(Placeholder, isPlaceholder, l.Dir, l.RaftDir); err != nil {
		return nil, err
	}
	if err := f.addFiles(InfoLogs, func(n string) bool {
		kind, _, _ := manifest.ParseFileName(n)
		return kind == manifest.FileInfoLog && n != "LOG"
	}, f.databaseDirs()...); err != nil {
		return nil, err
	}
	unfinished, err := f.addUndoFiles()
	if err != nil {
		return nil, err
	}
	if !o.IsRunning { // a running raft-engine relies on its reserved files
		if err := f.addReserved(); err != nil {
			return nil, err
		}
	}
	switch {
	case o.IsRunning:
		if err := f.estimateRunning(o); err != nil {
			return nil, err
		}
	case f.r.Skipped != "": // addUndoFiles has met an unreadable journal
	case unfinished != "":
		f.r.Skipped = "repair " + unfinished + " is unfinished and may need the other files"
	case l.Migrating != "":
		f.r.Skipped = "TiKV was moving the raft log to another engine"
	default:
		if err := f.addDataFiles(o); err != nil {
			return nil, err
		}
	}
	for _, g := range f.r.Groups {
		f.r.Bytes += g.Bytes
		for _, d := range f.r.Disks {
			if d.device == g.device {
				d.Bytes += g.Bytes
			}
		}
	}
	return f.r, nil
}

// databaseDirs returns the directories of the RocksDBs.
func (f *finder) databaseDirs() []string {
	out := []string{f.l.KVDir}
	if f.l.TitanDir != "" {
		out = append(out, f.l.TitanDir)
	}
	if f.l.Raft == engine.RaftRocks {
		out = append(out, f.l.RaftDir)
	}
	return out
}

// addDisks finds the file systems of the store.
func (f *finder) addDisks() {
	l := f.l
	for _, dir := range []string{l.Dir, l.KVDir, l.RaftDir, l.KVWALDir, l.RaftWALDir, l.TitanDir,
		l.SpillDir} {
		st, err := f.fs.Stat(dir)
		if dir == "" || err != nil {
			continue
		}
		sameDevice := func(d *Disk) bool { return d.device == st.DeviceID() }
		if slices.ContainsFunc(f.r.Disks, sameDevice) {
			continue
		}
		if free, err := engine.FreeSpace(f.fs, dir); err == nil {
			f.r.Disks = append(f.r.Disks, &Disk{Dir: dir, Free: free, device: st.DeviceID()})
		}
	}
}

// addFiles is addGroup for each of some directories.
func (f *finder) addFiles(kind Kind, fits func(name string) bool, dirs ...string) error {
	for _, dir := range dirs {
		if err := f.addGroup(kind, dir, fits); err != nil {
			return err
		}
	}
	return nil
}

// addGroup adds the regular files of a directory for whose names fits is true. It skips empty
// files, and files with other hard links, because their space would not become free. It also skips
// a directory that may belong to another store.
func (f *finder) addGroup(kind Kind, dir string, fits func(name string) bool) error {
	// Foreign directories lie outside the data directory, and only a configuration from another
	// place names them. Shared ones are reached through a symbolic link that another store uses,
	// too.
	shared := func(s engine.SharedLink) bool { return strings.HasPrefix(dir+"/", s.Path+"/") }
	if slices.Contains(f.l.Foreign, dir) || slices.ContainsFunc(f.l.Shared, shared) {
		return nil
	}
	names, err := f.fs.List(dir)
	if err != nil && !errs.Unreadable(err) {
		return errs.IO("list", dir, err)
	}
	slices.Sort(names)
	g := &Group{Kind: kind, Dir: dir}
	for _, n := range names {
		p := f.fs.PathJoin(dir, n)
		if !fits(n) || f.used[p] {
			continue
		}
		st, err := f.fs.Stat(p)
		if err != nil || !st.Mode().IsRegular() || st.Size() == 0 || fsys.Links(st) > 1 {
			continue
		}
		g.Files = append(g.Files, File{p, st.Size()})
		g.Bytes += st.Size()
		g.device = st.DeviceID()
	}
	if len(g.Files) > 0 {
		f.r.Groups = append(f.r.Groups, g)
	}
	return nil
}

// addUndoFiles lists the undo files. It returns the id of an unfinished repair, or "".
func (f *finder) addUndoFiles() (unfinished string, err error) {
	fence, err := engine.ReadFence(f.fs, f.l.Dir)
	if err != nil {
		return "", err
	}
	if fence != nil && fence.Ours {
		unfinished = fence.PlanID
	}
	txs, err := journal.List(f.fs, f.l.Dir)
	if err != nil {
		return "", err
	}
	for _, t := range txs {
		switch t.J.State {
		case journal.Done, journal.Undone, journal.Discarding, "":
			// The journal, t.J, shows no repair in progress.
		case journal.Unreadable:
			f.r.Skipped = "the journal of repair " + t.J.PlanID + " cannot be read, and it may " +
				"need the other files"
		default:
			unfinished = t.J.PlanID
		}
		// A repair that undo can still take back needs its files.
		if t.InPlace() {
			for _, p := range t.Paths() {
				f.used[p] = true
			}
		}
		if t.J.PlanID == unfinished || t.IsOnlyRecord() {
			continue
		}
		b := UndoFiles{RepairID: t.J.PlanID, State: string(t.J.State),
			Advice: hint.Say("`discard --plan-id %s %D`", t.J.PlanID, f.l.Dir)}
		b.Next = b.Advice.String()
		if b.Bytes, err = t.Frees(); err != nil {
			return "", err
		}
		f.r.UndoFiles = append(f.r.UndoFiles, b)
	}
	return unfinished, nil
}

// addDataFiles opens the store, and adds the files that may contain data, but that the store does
// not need. If the store is damaged, it adds none and sets Report.Skipped.
func (f *finder) addDataFiles(o Options) error {
	s, err := f.openStore(o)
	if errs.IsInterrupted(err) {
		return err
	}
	if err != nil {
		f.r.Skipped = "the store cannot be read: " + err.Error()
		return nil
	}
	defer s.Close()
	if p := s.NewerRelease(); p != nil {
		f.r.Skipped = "the store may need files that this tool does not know: " + problem.What(p)
		return nil
	}
	if o.Estimate {
		if f.r.RaftLog, err = measureRaftLog(s); err != nil {
			return err
		}
	}
	if reason := damageReason(s); reason != "" {
		f.r.Skipped = "the store is damaged, and the other files may help to repair it: " + reason
		return nil
	}
	// An SST outside of the MANIFEST may have the only copy of rows. FindUnlisted puts these SSTs
	// into s.Unlisted. They must stay.
	if err := s.FindUnlisted(); errs.IsInterrupted(err) {
		return err
	} else if err != nil {
		f.r.Skipped = "the store is damaged, and the other files may help to repair it: " +
			err.Error()
		return nil
	}
	for _, p := range s.Unlisted {
		f.used[p.Path] = true
		f.r.Kept = append(f.r.Kept, problem.Describe([]problem.Problem{p})...)
	}
	// Each step runs, even if an earlier one fails.
	err = errors.Join(
		f.addPurged(s),
		f.addUnusedSSTs(f.l.KVDir, s.DB.State),
		f.addUnusedRaftSSTs(),
		f.addTemporaryFiles(),
		f.addSnapshots(s),
		f.addImports(s),
		f.addLeftovers(),
	)
	if err != nil || !o.Estimate {
		return err
	}
	f.r.Compaction, err = estimate(s, o.SafePoint)
	return err
}

// estimateRunning adds the estimates of a running store. It lists no file: an SST outside of the
// MANIFEST may be the output of a compaction, and a snapshot may be on its way.
func (f *finder) estimateRunning(o Options) error {
	f.r.Running, f.r.Skipped = true, "TiKV is running, and may need the other files"
	o.Open.NoRaft = true
	s, err := scan.Open(f.fs, f.l.Dir, o.Open)
	if err != nil {
		return err
	}
	defer s.Close()
	f.r.Compaction, err = estimate(s, o.SafePoint)
	return err
}

// damageReason returns why the database may lack data; "" if it does not.
func damageReason(s *scan.Store) string {
	if s.DB.Log.Err() != nil {
		return "a write-ahead log in " + s.DB.Dir + " is damaged"
	}
	if s.DB.State.TornTail {
		return "the end of " + s.DB.State.Path + " is missing"
	}
	if s.DB.State.Repaired() {
		return "ldb repair has made " + s.DB.State.Path
	}
	for _, name := range s.DB.Names() {
		if lost := s.DB.CF(name).Lost(); len(lost) > 0 {
			return lost[0].Err.Error()
		}
	}
	return ""
}

// addUnusedSSTs adds the SSTs in dir that are not live in the MANIFEST st.
func (f *finder) addUnusedSSTs(dir string, st *manifest.State) error {
	return f.addGroup(Tables, dir, func(n string) bool {
		kind, number, ok := manifest.ParseFileName(n)
		if !ok || kind != manifest.FileTable {
			return false
		}
		_, _, _, live := st.File(number)
		return !live
	})
}

// addUnusedRaftSSTs adds the SSTs of a raft RocksDB that are not live. It adds none if the MANIFEST
// is damaged, or was written by ldb.
func (f *finder) addUnusedRaftSSTs() error {
	if f.l.Raft != engine.RaftRocks {
		return nil
	}
	st, err := manifest.Load(f.fs, f.l.RaftDir)
	if err != nil || st.TornTail || st.Tampered() || st.Repaired() {
		return errs.IgnoreUnreadable(err)
	}
	return f.addUnusedSSTs(f.l.RaftDir, st)
}

// addTemporaryFiles lists temporary files of RocksDB, and of imports (tikv/tikv
// components/sst_importer/src/import_file.rs, ImportDir::new).
func (f *finder) addTemporaryFiles() error {
	if err := f.addFiles(Temporary, func(n string) bool {
		kind, _, _ := manifest.ParseFileName(n)
		return kind == manifest.FileTemp
	}, f.databaseDirs()...); err != nil {
		return err
	}
	return f.addFiles(Temporary, func(n string) bool { return strings.HasSuffix(n, ".sst") },
		f.fs.PathJoin(f.l.ImportDir, ".temp"), f.fs.PathJoin(f.l.ImportDir, ".clone"))
}

// addSnapshots lists the snapshots of regions that are not applying one. TiKV sends or makes a
// snapshot again if it is missing.
func (f *finder) addSnapshots(s *scan.Store) error {
	applying := map[uint64]bool{}
	for _, r := range s.Regions {
		applying[r.ID] = r.State.State == raftstate.Applying
	}
	return f.addGroup(Snapshots, f.l.SnapDir, func(n string) bool {
		name, ok := raftstate.ParseSnapshotName(n)
		return ok && !applying[name.Key.Region]
	})
}

// addImports lists the files in import/ that were made for an older epoch of their region. The
// epoch only grows, and TiKV ignores an ingest with another epoch. So it needs none of them, not
// even for log entries that other stores still send.
func (f *finder) addImports(s *scan.Store) error {
	epochs := map[uint64]raftstate.Epoch{}
	for _, r := range s.Regions {
		epochs[r.ID] = r.State.Region.Epoch
	}
	return f.addGroup(Imports, f.l.ImportDir, func(n string) bool {
		name, ok := raftstate.ParseImportName(n)
		e := epochs[name.Region]
		return ok && (name.Epoch.ConfVer < e.ConfVer || name.Epoch.Version < e.Version)
	})
}

// addLeftovers lists files of this tool that a killed run has left.
func (f *finder) addLeftovers() error {
	staged := func(n string) bool { return strings.HasSuffix(n, journal.StagedSuffix) }
	// The spill directory has records that did not fit into memory, and other temporary files.
	spill := f.fs.PathJoin(f.l.Dir, scan.SpillDirName)
	all := func(string) bool { return true }
	return errors.Join(f.addFiles(Leftovers, staged, f.l.KVDir, f.l.RaftDir),
		f.addFiles(Leftovers, all, spill, f.fs.PathJoin(spill, "raft")))
}

// What describes the files of a group.
func (g *Group) What() string {
	return map[Kind]string{
		Placeholder: "TiKV's reserve for a full disk",
		InfoLogs:    "old info logs of RocksDB",
		Reserved:    "files that raft-engine keeps for reuse",
		Purged:      "files that raft-engine has purged",
		Temporary:   "temporary files of TiKV",
		Tables:      "tables that the database does not use",
		Snapshots:   "snapshots that no region waits for",
		Imports:     "imports for regions that have changed since",
		Leftovers:   "files that a killed tikv-repair left",
	}[g.Kind]
}

// Where returns the path of a single file, else the directory and the number of files.
func (g *Group) Where() string {
	if len(g.Files) == 1 {
		return g.Files[0].Path
	}
	return fmt.Sprintf("%s (%d files)", g.Dir, len(g.Files))
}
