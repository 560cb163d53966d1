package clean

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// last_tikv.toml has the configuration of TiKV's last run. TiKV refuses to start if critical
// settings differ from it, for example the paths of a moved store. clean moves the file into undo
// files, and so turns that safety check off for the next start. This file plans the move, and lists
// the settings that the operator must then get right.

// lastConfigPath is the file of a store that clean moves into the undo files.
func (c *target) lastConfigPath() string { return c.fs.PathJoin(c.dir, engine.LastConfig) }

// planStore plans to end a move of the raft log, and to move last_tikv.toml away. It lists the
// settings that are lost with that file. targets are the directories of this run. It writes
// nothing: it fills c.result, where StateDryRun means that the directory needs a change.
func (c *target) planStore(targets []*target) error {
	// Load an interrupted clean into c.tx, if there is one.
	if err := c.resume(); err != nil {
		return err
	}
	if c.tx != nil { // an interrupted clean has its plan already
		return nil
	}
	if c.store.Move != nil {
		if err := c.planRaftMove(); err != nil {
			return err
		}
	}
	if stays, err := c.isOnlyForRaftMove(); err != nil || stays {
		if c.result.RaftMove == nil {
			c.result.Notes = append(c.result.Notes, "the move of the raft log has ended. To set "+
				engine.LastConfig+" aside before TiKV has run, pass --config")
		}
		return err
	}
	// If the command also names a PD (a target without a store), the stores are there for the
	// comparison with its regions. Then clean only a store that has moved to another directory.
	withPD := slices.ContainsFunc(targets, func(x *target) bool { return x.store == nil }) ||
		slices.ContainsFunc(c.o.Elsewhere, func(x Seen) bool { return x.PD })
	if l := c.store; c.result.LinkedFiles > 0 && l.MovedFrom == "" && l.KeysFrom == "" &&
		l.BadConfig == nil && c.o.Config == "" {
		c.result.Notes = append(c.result.Notes, engine.LastConfig+" stays, because the directory "+
			"has not changed. To set it aside, too, run clean again")
		return nil
	}
	if c.store.MovedFrom == "" && withPD {
		c.result.Notes = append(c.result.Notes, engine.LastConfig+" stays: the store was "+
			"specified to compare PD with it, and its directory has not changed")
		return nil
	}
	// An encrypted store that has moved has old paths in its file dictionary (KeysFrom). clean
	// corrects that, also without a last_tikv.toml.
	if from := c.store.KeysFrom; from != "" {
		c.result.KeysFrom, c.result.State = from, commit.StateDryRun
	}
	there, err := fsys.Exists(c.fs, c.lastConfigPath())
	if err != nil || !there {
		return err
	}
	raw, err := fsys.ReadFile(c.fs, c.lastConfigPath(), engine.MaxConfig)
	if err != nil {
		return err
	}
	if c.result.Settings, err = c.findLostSettings(raw); err != nil {
		return err
	}
	sum := sha256.Sum256(raw)
	fingerprint := hex.EncodeToString(sum[:])
	c.begin(commit.NewID(Command, fingerprint, c.dir, c.o.Now), fingerprint)
	return c.noteEarlierClean()
}

// findLostSettings returns the settings that change without last_tikv.toml. If the file cannot be
// parsed, clean moves it away all the same: TiKV does not start with it.
func (c *target) findLostSettings(raw []byte) ([]restart.Setting, error) {
	last, err := engine.Settings(c.lastConfigPath(), raw)
	if errors.Is(err, errs.ErrCorrupt) {
		c.result.Notes = append(c.result.Notes, fmt.Sprintf("the settings in %s are unknown: %v",
			engine.LastConfig, err))
		return []restart.Setting{}, nil
	}
	if err != nil {
		return nil, err
	}
	in := restart.SettingsInput{Last: last, Dir: c.dir, RaftRocks: c.store.Raft == engine.RaftRocks,
		Blobs: c.store.HasTitan, Bytes: engine.ParseSize}
	// RocksDB's OPTIONS file shows the version of RocksDB, and the format of raw values.
	if o := c.store.Options; o != nil {
		for _, version := range []string{"6.4", "6.29", "8.10"} {
			if strings.HasPrefix(o.RocksDBVersion+".", version+".") {
				in.Line = version
			}
		}
		in.Raw = rawFormats[o.API]
	}
	if c.o.Config != "" {
		if in.Config, err = engine.ReadSettings(c.fs, c.o.Config); err != nil {
			return nil, err
		}
		c.result.Compared = true
	}
	out := append([]restart.Setting{}, restart.Settings(in)...)
	// enable-ttl changes the format of raw values. Refuse if the given configuration file
	// (Compared) has it wrong: TiKV would start, and misread the values. s.Line is the correct line
	// of TOML.
	for _, s := range out {
		if s.Name == "storage.enable-ttl" && s.Danger == restart.DangerData && c.result.Compared {
			return nil, &errs.Error{Class: errs.ErrProblems, Op: Command, Path: c.o.Config,
				Reason: "only last_tikv.toml keeps TiKV from reading all values wrongly: the " +
					"store needs " + s.Line + ", and this file says otherwise",
				Advice: hint.Words("write " + s.Line + " into " + s.Section + " of this file")}
		}
	}
	return out, nil
}

// rawFormats has the format of raw values for each options.Options.API.
var rawFormats = map[string]restart.RawFormat{"V1": restart.RawFormatPlain,
	"V1TTL": restart.RawFormatTTL, "V2": restart.RawFormatV2}

// noteEarlierClean adds a note if an earlier clean has moved the file away, and TiKV has written it
// again.
func (c *target) noteEarlierClean() error {
	txs, err := journal.List(c.fs, c.dir)
	if err != nil {
		return err
	}
	for _, t := range slices.Backward(txs) {
		if t.J.Command != Command || t.J.State != journal.Done {
			continue
		}
		note := "repair " + t.J.PlanID + " has moved this file to its undo files before; " +
			"TiKV has written it again since"
		if t.Check() == nil { // no engine was opened since that clean
			note = "repair " + t.J.PlanID + " has moved this file to its undo files before; " +
				"a start of TiKV that was stopped has written it again"
		}
		c.result.Notes = append(c.result.Notes, note)
		return nil
	}
	return nil
}
