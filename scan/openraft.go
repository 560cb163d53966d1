package scan

import (
	"cmp"
	"math"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
)

// Memo lets an Open reuse the raft-engine state that an earlier Open of the same store has read,
// while the files stay the same. The zero value is empty.
type Memo struct {
	// raft is of the engine that openRaft has opened last.
	raft *intactLogs
}

// openRaft opens the raft store: raft-engine, or a raft RocksDB. Options.NoRaft skips that, except
// for partitioned-raft-kv (Tablets), which keeps its region states in the raft store.
func (s *Store) openRaft() error {
	needed := !s.options.NoRaft || s.Layout.Tablets
	if s.Raft != nil || !needed {
		return nil
	}
	s.intactLogs = new(intactLogs)
	if s.Layout.Raft == engine.RaftEngine {
		return s.openRaftEngine()
	}
	return s.openRaftDB()
}

// keptWithoutLimit is the memory for copies of log entries, if the store has no limit.
const keptWithoutLimit = 64 << 20

// openRaftEngine sets s.Raft and s.RaftReport from the files of raft-engine.
func (s *Store) openRaftEngine() error {
	mode, err := s.recoveryMode()
	if err != nil {
		return err
	}
	o := raftlog.Options{SpillDir: s.Layout.SpillDir, Mode: mode, Salvage: s.options.SkipDamage,
		Threads: s.logThreads(), OnDamage: s.options.OnDamage,
		Keep: cmp.Or(s.options.Memory/8, keptWithoutLimit)}
	// An engine may have read these directories earlier. If files were only added since, Open reads
	// only the new ones.
	before, memo := s.raftBefore, s.options.Memo
	if memo != nil {
		before = memo.raft
	}
	if before != nil {
		o.Before = before.engine
	}
	if s.options.History {
		// A repair may need entries that TiKV has compacted, and that are still in the files. Their
		// positions may take a quarter of the memory.
		o.History = cmp.Or(s.options.Memory/4, math.MaxInt64)
	}
	e, rep, err := raftlog.Open(s.FS, s.Layout.RaftDir, o)
	if err != nil {
		return err // s.Raft is an interface: with a nil *Engine in it, it would not be nil
	}
	s.Raft, s.RaftReport, s.intactLogs.engine = e, rep, e
	if o.Before != nil {
		s.intactLogs.inherit(before)
	}
	if memo != nil {
		memo.raft = s.intactLogs
	}
	return nil
}

// openRaftDB sets s.RaftDB and s.Raft from a raft RocksDB, which has only one column family.
func (s *Store) openRaftDB() (err error) {
	// Logged says that all writes of this database go through its write-ahead logs, so a jump in
	// the sequence numbers shows a missing log. Rebuild is for the case that the MANIFEST is lost.
	o := rocks.Options{WALDir: s.Layout.RaftWALDir, Spill: s.raftSpill(), Stop: s.options.Stop,
		SkipDamage: s.options.SkipDamage, Manifest: s.options.Manifest, Logged: true,
		OnDamage: s.options.OnDamage,
		Rebuild:  rebuild.Options{Families: []string{CFDefault}, InfoLog: s.Layout.RaftInfoLog}}
	s.RaftDB, err = rocks.Open(s.FS, s.Layout.RaftDir, o)
	if err != nil {
		return err
	}
	s.Raft, err = raftlog.OpenDB(s.RaftDB)
	return err
}

// recoveryMode returns how TiKV treats damaged raft-engine files when it starts on this store: the
// setting in last_tikv.toml, or else in --config, or the default.
func (s *Store) recoveryMode() (raftlog.Mode, error) {
	c := cmp.Or(s.Layout.Config, s.Layout.Given)
	if c == nil {
		return raftlog.TolerateTail, nil
	}
	mode, err := raftlog.ParseMode(c.RaftEngine.RecoveryMode)
	if err != nil {
		err := errs.Unsupportedf(c.Path, "%s: %v", raftlog.ModeSetting, err)
		err.Advice = hint.Say("set it to %q, TiKV's default", raftlog.TolerateTail)
		return "", err
	}
	return mode, nil
}
