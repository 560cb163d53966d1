// Package datadir answers the questions of the commands about one data directory, on its host.
//
// The packages below inspect and repair do the work. This one opens the directory for them, with
// the flags of the run, and reports the damage that they meet. Opener.Local makes a
// directory answer all questions of the program.
package datadir

import (
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/masterkey"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Process is the run of the program on the host of a directory. At a far end, its messages travel
// to the control host.
type Process interface {
	Say(format string, args ...any)
	Warn(format string, args ...any)
	// Repeat prints only the first limit messages of a kind, for all stores together.
	Repeat(kind string, limit int, warning bool, text string)
	SayDamage(problem.Record)
	// FailWith makes the run fail with an error in the end.
	FailWith(error)
	// StoreFS returns the file system whose traffic counts as the progress of one store.
	StoreFS(dir string) fsys.FS
	// Disk returns the file system without layers.
	Disk() fsys.FS
	// Locate returns a path as the operator types it on the control host.
	Locate(path string) string
	ServerWorkDir() string
}

// Opener opens the directories of one host with the flags of a run, and reports their damage.
type Opener struct {
	Process
	Log interface {
		Info(msg string, kv ...string)
		Error(msg string, kv ...string)
	}
	FS fsys.FS
	// Over wraps another file system in the same layers as FS.
	Over          func(fsys.FS) fsys.FS
	Now           func() time.Time
	Version, Temp string
	Threads       int
	Memory        int64

	// directories of a store that are not where its configuration says
	WALDir, RaftDir, RaftWALDir, TitanDir string
	LookIn                                []string
	NoManifest                            bool
	Keys                                  masterkey.Keys

	// Rescue is a layer of the file system. It records the sectors that the disk cannot read, and
	// lets readers treat them as damage.
	Rescue fsys.Rescue
	// BadSectorClass is the class of the error about such sectors; nil: ErrIO. check sets it.
	BadSectorClass error

	// budget is shared by all stores that the process opens.
	budget     *fsys.Budget
	makeBudget sync.Once
	// held maps a local directory to its *scan.Held. heldAt fills it.
	held sync.Map
	// told has the messages that are printed only once.
	told sync.Map
	// known is true for damage that does not make the output incomplete: the run does not fail. It
	// may be nil.
	known func(problem.Problem) bool
	// isJudged leaves it to the verdict on the output whether damage fails the run.
	isJudged bool
}

// Overridden tells whether a flag names a directory of the store.
func (a *Opener) Overridden() bool { return a.WALDir+a.RaftDir+a.RaftWALDir+a.TitanDir != "" }

// ScanOptions are the options of an opened store.
func (a *Opener) ScanOptions() scan.Options {
	a.makeBudget.Do(func() { a.budget = scan.NewBudget(a.Memory) })
	o := scan.Options{Mode: fsys.LockShared, Memory: a.Memory, Budget: a.budget, TempDir: a.Temp}
	o.Overrides.WALDir, o.Overrides.RaftDir = a.WALDir, a.RaftDir
	o.Overrides.RaftWALDir, o.Overrides.TitanDir = a.RaftWALDir, a.TitanDir
	o.Overrides.Config, o.LookIn = a.Keys.Config, a.LookIn
	o.Overrides.Warn, o.Overrides.WorkDir = a.warnOnce, a.ServerWorkDir()
	return o
}

// readOptions are the options of a store that is only read.
func (a *Opener) readOptions() scan.Options {
	o := a.ScanOptions()
	o.Tablets = replay.Tablets
	return o
}

// allowRunning makes o accept stores on which TiKV runs.
func (a *Opener) allowRunning(o scan.Options) scan.Options {
	o.Running = &scan.Running{Disk: a.Rescue.Over(a.Disk()), Over: a.Over, Now: a.Now}
	return o
}

// tolerantOptions returns options that also open a running store, and read on after damage.
func (a *Opener) tolerantOptions() scan.Options {
	o := a.allowRunning(a.readOptions()).PastDamage()
	if a.NoManifest {
		o.IgnoreManifest()
	}
	return o
}

// optionsWithoutRaft is tolerantOptions without the raft store. Commands that read rows do not need
// it, so they work even if it is damaged or lost.
func (a *Opener) optionsWithoutRaft() scan.Options {
	o := a.tolerantOptions()
	o.NoRaft, o.Overrides.NoRaft = true, true
	return o
}

// openStore opens a store for reading.
func (a *Opener) openStore(dir string, o scan.Options) (*scan.Store, error) {
	s, err := scan.Open(a.StoreFS(dir), dir, o)
	if err != nil {
		return nil, err
	}
	a.tellOpened(s)
	return s, nil
}

// closeStore reports the damage that was met since the store was opened, and closes it.
func (a *Opener) closeStore(s *scan.Store) {
	a.tellDamage(s)
	s.Close()
}

// heldAt returns the place where a local store waits between its readers.
func (a *Opener) heldAt(dir string) *scan.Held {
	h, _ := a.held.LoadOrStore(dir, new(scan.Held))
	return h.(*scan.Held)
}
