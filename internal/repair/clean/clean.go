// Package clean moves stale files into undo files before a restart. The servers make them anew:
//   - last_tikv.toml of a store is the configuration of TiKV's last run. TiKV refuses to start if
//     critical settings differ from it, for example the paths of a moved store.
//   - region-meta of a PD is its LevelDB of regions. If that has newer epochs than the stores, PD
//     rejects their heartbeats as stale.
//
// It also ends an unfinished move of a store's raft log to another engine, and gives a directory
// its own copies of the files that a linked copy shares.
package clean

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// Command is the command name of Run in journals and repair records.
const Command = "clean"

// Options of Run.
type Options struct {
	Overrides engine.Overrides
	// Config is the configuration file with which TiKV will be started; "" if it was not given.
	Config string
	// Memory and TempDir are those of scan.Options, for a store whose raft log is read.
	Memory  int64
	TempDir string
	// OnlyDamaged keeps a region-meta that is sound.
	OnlyDamaged bool
	// Elsewhere are the other directories of the command, which this run does not open.
	Elsewhere []Seen
	DryRun    bool
	Now       time.Time
	Version   string
	Preview   func(*Result)
	Confirm   func() (bool, error)
	Say       func(format string, args ...any)
}

// Result is the preview and the result of a clean.
type Result struct {
	State string `json:"state"` // unchanged, dry-run or done
	Dirs  []*Dir `json:"directories"`
}

// Dir describes the change of one directory.
type Dir struct {
	Dir      string `json:"dir"`
	Kind     string `json:"kind"` // "tikv" or "pd"
	State    string `json:"state"`
	RepairID string `json:"repair_id,omitempty"`
	PlanID   string `json:"plan_id,omitempty"` // the same
	UndoDir  string `json:"backup,omitempty"`
	// Settings are lost with last_tikv.toml; nil if the file does not exist.
	Settings []restart.Setting `json:"settings,omitzero"`
	// Compared: the configuration file was given. Then Settings leaves out the settings that are in
	// the configuration file, too.
	Compared bool `json:"compared_with_config,omitempty"`
	// RaftMove is nil unless clean ends a move of the store's raft log.
	RaftMove *RaftMove `json:"raft_move,omitempty"`
	// SetAside are the LevelDBs of PD that clean moves; nil for a store.
	SetAside []string `json:"set_aside,omitempty"`
	// RegionMeta describes PD's region-meta; nil for a store, or if there is none.
	RegionMeta *RegionMeta `json:"region_meta,omitempty"`
	// OtherMembers are the members of the PD cluster whose directories were not given. Each has its
	// own region-meta.
	OtherMembers []string `json:"other_members,omitempty"`
	// WrittenAgain are the undo files that were written again after clean had moved them away. A
	// start of TiKV that the fence stops writes last_tikv.toml, and a start of PD makes
	// region-meta.
	WrittenAgain []string `json:"written_again,omitempty"`
	Notes        []string `json:"notes,omitempty"`
	// KeysFrom is the old directory of a moved store, under which its encryption keys are
	// registered. clean registers them under Dir.
	KeysFrom string `json:"keys_from,omitempty"`
	// LinkedFiles counts the files that the server writes in place, and that a linked copy shares.
	// clean replaces them by copies, which need LinkedBytes.
	LinkedFiles int   `json:"linked_files,omitempty"`
	LinkedBytes int64 `json:"linked_bytes,omitempty"`
}

// cleanRecord is the repair record of a clean.
type cleanRecord struct {
	commit.Record
	Settings   []restart.Setting `json:"settings,omitempty"`
	RegionMeta *RegionMeta       `json:"region_meta,omitempty"`
	RaftMove   *RaftMove         `json:"raft_move,omitempty"`
}

// target is one directory of a clean.
type target struct {
	fs    fsys.FS
	dir   string
	store *engine.Layout // nil: the directory is one of PD
	locks io.Closer
	o     *Options
	// known is the data of a PD, from readPD; nil for a store, or if they cannot be read.
	known *pd.MemberState
	// tx is the repair: an interrupted one that resume has found, or the one that apply begins.
	tx *journal.Tx
	// record is the plan.json of the undo files. begin makes it, or resume reads it. It has no
	// RepairID if there is nothing to move.
	record cleanRecord
	// raft is set by planRaftMove.
	raft raftChange
	// result is the preview, which apply turns into the result.
	result *Dir
}

// Run moves stale files into undo files before a restart: last_tikv.toml of a store, region-meta of
// a PD. It locks and reads all directories before it changes the first one. Each directory gets its
// own repair, with undo files.
func Run(fs fsys.FS, dirs []string, o Options) (*Result, error) {
	if o.Say == nil {
		o.Say = func(string, ...any) {}
	}
	res := &Result{State: commit.StateUnchanged}
	var all []*target
	defer func() {
		for _, c := range all {
			if c.raft.store != nil {
				c.raft.store.Close()
			}
			c.locks.Close()
		}
	}()
	const notBegun, begun = false, true // whether this run has begun to write
	for i, dir := range dirs {
		if slices.Contains(dirs[:i], dir) {
			return nil, &errs.Error{Class: errs.ErrUsage, Op: Command, Path: dir,
				Reason: "the directory is specified twice"}
		}
		c, err := open(fs, dir, &o)
		if err != nil {
			return nil, commit.Stopped(fs, dir, Command, notBegun, err)
		}
		all = append(all, c)
		if err := c.readPD(); err != nil {
			return nil, commit.Stopped(fs, dir, Command, notBegun, err)
		}
	}
	for _, c := range all {
		if err := c.planChange(all); err != nil {
			return nil, commit.Stopped(fs, c.dir, Command, notBegun, err)
		}
		res.Dirs = append(res.Dirs, c.result)
		if c.result.State != commit.StateUnchanged {
			res.State = commit.StateDryRun
		}
	}
	if o.Preview != nil {
		o.Preview(res)
	}
	if o.DryRun || res.State == commit.StateUnchanged {
		return res, nil
	}
	if err := commit.Ask(Command, strings.Join(dirs, ", "), o.Confirm); err != nil {
		return nil, err
	}
	for _, c := range all {
		if c.result.State == commit.StateUnchanged {
			continue
		}
		if err := c.apply(); err != nil {
			return res, commit.Stopped(fs, c.dir, Command, begun, err)
		}
		// This comes last, because the copy of a lock file is not locked.
		if err := engine.Unshare(fs, c.dir, c.store); err != nil {
			return res, commit.Stopped(fs, c.dir, Command, begun, err)
		}
	}
	res.State = commit.StateDone
	return res, nil
}

// open locks the directory of a store or of PD. The caller must close the locks.
func open(fs fsys.FS, dir string, o *Options) (*target, error) {
	l, locks, err := commit.LockDir(fs, dir, o.Overrides, fsys.LockToWrite(o.DryRun))
	if err != nil {
		return nil, err
	}
	res := &Dir{Dir: dir, Kind: "tikv", State: commit.StateUnchanged}
	if l == nil {
		res.Kind = "pd"
	}
	return &target{fs: fs, dir: dir, store: l, locks: locks, o: o, result: res}, nil
}

// planChange plans the change of the directory, and compares it with the other directories. It
// writes nothing.
func (c *target) planChange(all []*target) error {
	linked, err := engine.FindLinked(c.fs, c.dir, c.store)
	if err != nil {
		return err
	}
	if linked != nil {
		c.result.LinkedFiles, c.result.LinkedBytes = len(linked), linked.Bytes()
		c.result.State = commit.StateDryRun
	}
	if c.store == nil {
		return c.planPD(all)
	}
	return c.planStore(all)
}

// resume looks for an interrupted clean, and loads it so that apply continues it. It refuses if
// another repair is unfinished.
func (c *target) resume() error {
	tx, err := c.findInterrupted()
	if err != nil || tx == nil {
		return err
	}
	refuse := func(reason string, next hint.Message) error {
		return commit.CannotContinue(c.dir, tx, reason, next)
	}
	switch {
	case tx.J.Command != Command:
		return refuse(fmt.Sprintf("the store is fenced by %s, which is in state %s", tx.J.Command,
			tx.J.State), hint.Say("finish, release or undo it first: `status %D`", c.dir))
	case tx.J.State == journal.Undoing || tx.J.State == journal.Undone:
		return refuse("an undo of this repair was interrupted", hint.Say("`undo %D`", c.dir))
	case c.o.DryRun:
		return commit.CannotPreview(c.dir, tx)
	}
	if err := tx.Plan(&c.record); err != nil {
		return err
	}
	c.tx, c.result.State = tx, string(tx.J.State)
	c.result.Settings, c.result.RegionMeta = c.record.Settings, c.record.RegionMeta
	c.result.RaftMove = c.record.RaftMove
	for _, r := range tx.J.Renames {
		c.result.SetAside = append(c.result.SetAside, r.Path)
	}
	c.o.Say("continuing repair %s, interrupted in state %s", tx.J.PlanID, tx.J.State)
	return nil
}

// findInterrupted returns the unfinished repair of the directory; nil if there is none. The fence
// of a store names it. PD has no fence, and its journals tell.
func (c *target) findInterrupted() (*journal.Tx, error) {
	if c.store != nil {
		return commit.Unfinished(c.fs, c.dir)
	}
	txs, err := journal.List(c.fs, c.dir)
	for _, t := range txs {
		switch t.J.State {
		case journal.Staged, journal.Published, journal.Undoing:
			return t, nil
		case journal.Unreadable: // perhaps unfinished, too
			return journal.Open(c.fs, c.dir, t.J.PlanID)
		}
	}
	return nil, err
}

// begin prepares the record of a new repair, and marks the directory as one that needs a change. It
// writes nothing. Until apply has run, such a directory has StateDryRun, also in a real run.
func (c *target) begin(id, fingerprint string) {
	c.record = cleanRecord{Settings: c.result.Settings, RegionMeta: c.result.RegionMeta,
		RaftMove: c.result.RaftMove,
		Record: commit.Record{Format: commit.Format, Command: Command, Tool: c.o.Version,
			RepairID: id, Fingerprint: fingerprint, Listing: c.raft.listing, Written: c.o.Now}}
	c.result.State = commit.StateDryRun
}

// apply does the planned change, or continues an interrupted one.
func (c *target) apply() error {
	if c.store != nil && c.store.KeysFrom != "" {
		// The store is encrypted, and has moved. TiKV finds the key of a file by its absolute path,
		// so write the new paths into the file dictionary. undo does not revert this step, because
		// it only records where the store is.
		if err := crypt.Enter(c.fs, c.dir); err != nil {
			return err
		}
		c.result.KeysFrom = c.store.KeysFrom
	}
	if c.tx == nil && c.record.RepairID == "" { // there is no last_tikv.toml
		c.result.State = commit.StateDone
		return nil
	}
	if c.tx == nil {
		if err := abandonLeftovers(c.fs, c.dir); err != nil {
			return err
		}
		var err error
		c.tx, err = journal.BeginMoves(c.fs, c.dir, c.record.RepairID, Command, &c.record,
			c.moves(),
			c.o.Now)
		if err != nil {
			return err
		}
	}
	if c.tx.J.State == journal.Staged {
		if err := c.tx.Publish(); err != nil {
			return err
		}
	}
	return c.finish()
}

// moves lists the files or directories that move into the undo files. For a store, the CURRENT
// files are the witnesses: they show whether TiKV has been started since.
func (c *target) moves() journal.Moves {
	if c.store == nil {
		var m journal.Moves
		for _, name := range c.result.SetAside {
			m.Dirs = append(m.Dirs, c.fs.PathJoin(c.dir, name))
		}
		return m
	}
	m := journal.Moves{Witness: []string{c.fs.PathJoin(c.store.KVDir, "CURRENT")}, Fence: true}
	if c.result.Settings != nil {
		m.Files = []string{c.lastConfigPath()}
	}
	if c.result.RaftMove != nil {
		c.addRaftMove(&m)
	}
	if c.store.Raft == engine.RaftRocks && c.raft.copy == nil {
		m.Witness = append(m.Witness, c.fs.PathJoin(c.store.RaftDir, "CURRENT"))
	}
	return m
}

// abandonLeftovers ends cleans that were interrupted before they had fenced the store.
func abandonLeftovers(fs fsys.FS, dir string) error {
	txs, err := journal.List(fs, dir)
	if err != nil {
		return err
	}
	for _, t := range txs {
		unpublished := t.J.State == journal.Begun || t.J.State == journal.Staged
		if t.J.Command == Command && !t.J.Unfenced && unpublished {
			if err := t.Abandon(); err != nil {
				return err
			}
		}
	}
	return nil
}

// finish checks that the file is gone and that nobody has opened an engine meanwhile. Then it
// removes the fence.
func (c *target) finish() error {
	// If the clean was interrupted, a server may have created a moved file anew. Move that one into
	// the undo files, too. Again lists such files.
	if err := c.tx.SetAgainAside(); err != nil {
		return err
	}
	if err := c.tx.Check(); err != nil {
		return err
	}
	var err error
	if c.result.WrittenAgain, err = c.tx.Again(); err != nil {
		return err
	}
	for _, p := range c.result.WrittenAgain {
		if c.store != nil {
			c.o.Say("a start of TiKV that the fence stopped has written %s again; the new file is "+
				"now in %s", engine.LastConfig, p)
		}
	}
	c.result.State, c.result.UndoDir = commit.StateDone, c.tx.UndoDir()
	c.result.RepairID, c.result.PlanID = c.tx.J.PlanID, c.tx.J.PlanID
	// If TiKV had its own panic_mark_file, put it back: clean has not repaired its cause.
	return c.tx.FinishKeepingMark(c.result)
}
