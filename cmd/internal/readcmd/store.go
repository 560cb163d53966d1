// Package readcmd has the commands that only read, and how every command opens a store.
//
// Package describe gathers the facts, and the files *text.go print them. Package recommend
// finds the command with which check ends, and tablenames.go reads the names of tables.
package readcmd

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/htmlreport"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/masterkey"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// App is one run of the command line, with the stores that it reads.
type App struct {
	*term.App
	// directories of a store that are not where its configuration says
	walDir, raftDir, raftWALDir, titanDir string
	lookIn                                []string
	noManifest                            bool
	Keys                                  masterkey.Keys
	// Nodes are empty without a deployment.
	Nodes recommend.Nodes
	// rescue is a layer of the file system. It records the sectors that the disk cannot read, and
	// lets readers treat them as damage.
	rescue fsys.Rescue
	// badSectorClass is the class of the error about such sectors; nil: ErrIO. check sets it.
	badSectorClass error
	statements     *export.Statements // of --schema, once they are read
	// caches maps a local directory to its *storeCache. cacheOf fills it.
	caches sync.Map
	// told has the messages about damage that were printed.
	told map[string]bool
	// warned has the messages that warnOnce has printed.
	warned sync.Map
	// Page gathers what --html shows; nil without the flag.
	Page *htmlreport.Page
	// Known is true for damage that does not make the output incomplete: the run does not fail.
	Known func(problem.Problem) bool
	// isJudged leaves it to the verdict on the output whether damage fails the run.
	isJudged bool
}

// New returns an App that can open stores.
func New(a *term.App) *App {
	l := &App{App: a, told: map[string]bool{},
		Known: func(problem.Problem) bool { return false }}
	a.Layer(func(disk fsys.FS) fsys.FS { return l.Keys.Decrypt(l.rescue.Over(disk)) })
	a.Judge = l.reportFailingDisk
	a.Hosts.Stores = farStores{l}
	f := a.Root.PersistentFlags()
	f.StringVar(&l.Keys.Config, "config", "",
		"TiKV's configuration `file`: directories, master key")
	f.StringArrayVar(&l.Keys.Files, "master-key-file", nil,
		"`file` with the master key of encrypted stores")
	f.StringVar(&l.Keys.Command, "master-key-command", "", "`command` that prints this key")
	begin := a.Root.PersistentPreRunE
	a.Root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		err := begin(cmd, args)
		if l.Keys.Config != "" && cmd.Flag("wal-dir") == nil {
			a.Warn("%s does not use the directories that --config names", cmd.Name())
		}
		return err
	}
	return l
}

// Commands returns the commands that only read, in the order of the help.
func (a *App) Commands() []*cobra.Command {
	return []*cobra.Command{a.WithHTML(a.inspectCmd()), a.WithHTML(a.checkCmd()), a.regionCmd(),
		a.raftLogCmd(), a.mvccCmd(), a.scanCmd(), a.compareCmd(), a.dumpCmd(), a.tablesCmd(),
		a.historyCmd(), a.diffCmd()}
}

// StoreFlags adds the overrides of a store's directories to a command.
func (a *App) StoreFlags(f *pflag.FlagSet) {
	f.Var((*term.Directory)(&a.walDir), "wal-dir", "`directory` of the write-ahead log")
	f.Var((*term.Directory)(&a.raftDir), "raft-dir",
		"`directory` of raft-engine or raft RocksDB")
	f.Var((*term.Directory)(&a.raftWALDir), "raft-wal-dir",
		"`directory` of the raft RocksDB's write-ahead log")
	f.Var((*term.Directory)(&a.titanDir), "titan-dir", "`directory` of Titan's blob files")
}

// LookInFlag adds the flag for folders with missing files to a command.
func (a *App) LookInFlag(f *pflag.FlagSet) {
	f.Var((*term.Directories)(&a.lookIn), "look-in",
		"look for missing files in this `folder`, too")
}

// addReadFlags adds the flags of the commands that read a store.
func (a *App) addReadFlags(f *pflag.FlagSet) {
	a.StoreFlags(f)
	f.BoolVar(&a.noManifest, "without-manifest", false,
		"use all SSTs, whatever the MANIFEST says")
}

// Overridden tells whether a flag names a directory of the store.
func (a *App) Overridden() bool { return a.walDir+a.raftDir+a.raftWALDir+a.titanDir != "" }

// OneStore refuses flags such as --raft-dir if two stores among dirs are on the same host. Such a
// flag names one path, which cannot belong to both. Without these flags, any dirs are accepted.
func (a *App) OneStore(dirs []string) error {
	if len(dirs) <= 1 || !a.Overridden() {
		return nil
	}
	hosts := map[string]bool{}
	stores, _ := a.splitPD(dirs)
	for _, dir := range stores {
		hosts[transport.Parse(dir).Host] = true
	}
	if len(hosts) == len(stores) { // the flags name a path on each host
		return nil
	}
	return &errs.Error{Class: errs.ErrUsage, Op: "usage",
		Reason: fmt.Sprintf("--wal-dir, --raft-dir, --raft-wal-dir and --titan-dir are for one "+
			"store, not %d", len(dirs)),
		Advice: hint.Words("link each directory to its usual place with ln -s, or take the " +
			"stores one by one: collect and apply have these flags")}
}

// ScanOptions are the options of an opened store.
func (a *App) ScanOptions() scan.Options {
	o := scan.Options{Mode: fsys.LockShared, Memory: int64(a.Memory), TempDir: a.Temp}
	o.Overrides.WALDir, o.Overrides.RaftDir = a.walDir, a.raftDir
	o.Overrides.RaftWALDir, o.Overrides.TitanDir = a.raftWALDir, a.titanDir
	o.Overrides.Config, o.LookIn = a.Keys.Config, a.lookIn
	o.Overrides.Warn, o.Overrides.WorkDir = a.warnOnce, a.ServerWorkDir()
	return o
}

// warnOnce prints a warning that can come from each opening of each store.
func (a *App) warnOnce(msg string) {
	if _, told := a.warned.LoadOrStore(msg, true); !told {
		a.Warn("%s", msg)
	}
}

// ReadOptions are the options of a store that is only read.
func (a *App) ReadOptions() scan.Options {
	o := a.ScanOptions()
	o.Tablets = replay.Tablets
	return o
}

// OpenStore opens a store for reading.
func (a *App) OpenStore(dir string, o scan.Options) (*scan.Store, error) {
	s, err := scan.Open(a.StoreFS(dir), dir, o)
	if err != nil {
		return nil, err
	}
	a.TellOpened(s)
	return s, nil
}

// TellOpened prints the warnings and the damage that opening a store has revealed.
func (a *App) TellOpened(s *scan.Store) {
	// Every store may cause the same two warnings. Repeat prints only the first of each kind.
	const limit, asWarning = 1, true
	for _, w := range s.Layout.Warnings {
		if w == s.Layout.MovedWarning() {
			a.Repeat("moved", limit, asWarning, w)
		} else if strings.HasSuffix(w, scan.ClosedWarning) {
			a.Repeat(w, limit, asWarning, w)
		} else {
			a.Warn("%s", w)
		}
	}
	a.sayRunning(s)
	a.TellDamage(s)
	a.tellStrays(s)
	a.Log.Info("store opened", "dir", s.Layout.Dir, "cluster_id", fmt.Sprint(s.Ident.ClusterID),
		"store_id", fmt.Sprint(s.Ident.StoreID))
}

// sayRunning says at which time a store was read, if TiKV runs on it. Only then is s.AsOf set.
func (a *App) sayRunning(s *scan.Store) {
	if !s.AsOf.IsZero() {
		a.Say("TiKV runs on %s: this is the store as of %s", s.Layout.Dir,
			s.AsOf.UTC().Format(time.RFC3339))
	}
}

// tellStrays says that rows were found whose region records are lost.
func (a *App) tellStrays(s *scan.Store) {
	if !s.Strays() {
		return
	}
	a.Warn("%s: region records are lost. Rows without a region are read, too, if no other "+
		"directory has them: some may belong to regions that had moved to other stores",
		s.Layout.Dir)
}

// TellDamage prints each problem that was met while reading the store, once. Unless the
// problem is Known, the run then ends with an error, so that nobody takes its output for complete.
func (a *App) TellDamage(s *scan.Store) {
	a.sayDropped(s.DroppedTails())
	for _, p := range a.withFailingDiskAdvice(s.Damage()) {
		j := problem.Describe([]problem.Problem{p})[0]
		key := j.Name + j.Where + j.What
		if a.told[key] {
			continue
		}
		a.told[key] = true
		if a.Known(p) { // the command deals with it
			j.Next, j.Advice = "", nil
		}
		a.SayDamage(j)
		a.Log.Error(p.Name()+": "+problem.What(p), "where", p.Where(), "next", problem.Next(p))
		if a.Known(p) || a.isJudged {
			continue
		}
		a.FailWith(&errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: s.Layout.Dir,
			Reason: p.Name() + " in " + p.Where() + ": the output may be incomplete",
			Advice: hint.Say("`check %D`", s.Layout.Dir)})
	}
}

// sayDropped prints each incomplete end of a file that is ignored, once.
func (a *App) sayDropped(tails []string) {
	for _, n := range tails {
		if !a.told[n] {
			a.told[n] = true
			const limit, asWarning = 3, false
			a.Repeat("dropped", limit, asWarning, n)
		}
	}
}

// allowRunning makes o accept stores on which TiKV runs.
func (a *App) allowRunning(o scan.Options) scan.Options {
	o.Running = &scan.Running{Disk: a.rescue.Over(a.Disk()), Over: a.Over, Now: a.Now}
	return o
}

// tolerantOptions returns options that also open a running store, and read on after damage.
func (a *App) tolerantOptions() scan.Options {
	o := a.allowRunning(a.ReadOptions()).PastDamage()
	if a.noManifest {
		o.IgnoreManifest()
	}
	return o
}

// optionsWithoutRaft is tolerantOptions without the raft store. Commands that read rows do not need
// it, so they work even if it is damaged or lost.
func (a *App) optionsWithoutRaft() scan.Options {
	o := a.tolerantOptions()
	o.NoRaft, o.Overrides.NoRaft = true, true
	return o
}

// closeStore reports the damage that was met since the store was opened, and closes it.
func (a *App) closeStore(s *scan.Store) {
	a.TellDamage(s)
	s.Close()
}
