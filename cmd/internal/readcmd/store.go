// Package readcmd has the commands that only read, and the flags with which every command opens a
// store.
//
// Package datadir gathers the facts beside the data, and package render prints them. Package
// recommend finds the command with which check ends.
package readcmd

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/htmlreport"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// App is one run of the command line, with the stores that it reads.
type App struct {
	*term.App
	// Opener opens the directories of this machine.
	Opener *datadir.Opener
	// Nodes are empty without a deployment.
	Nodes      recommend.Nodes
	statements *export.Statements // of --schema, once they are read
	// Page gathers what --html shows; nil without the flag.
	Page *htmlreport.Page
}

// New returns an App that can open stores.
func New(a *term.App) *App {
	o := &datadir.Opener{Process: a, Log: a.Log, Now: a.Now, Version: a.Version, Temp: a.Temp}
	a.Layer(func(disk fsys.FS) fsys.FS { return o.Keys.Decrypt(o.Rescue.Over(disk)) })
	o.FS, o.Over = a.FS, a.Over
	l := &App{App: a, Opener: o}
	a.Judge = l.reportFailingDisk
	a.Hosts.Stores = farStores{l}
	f := a.Root.PersistentFlags()
	f.StringVar(&o.Keys.Config, "config", "",
		"TiKV's configuration `file`: directories, master key")
	f.StringArrayVar(&o.Keys.Files, "master-key-file", nil,
		"`file` with the master key of encrypted stores")
	f.StringVar(&o.Keys.Command, "master-key-command", "", "`command` that prints this key")
	begin := a.Root.PersistentPreRunE
	a.Root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		err := begin(cmd, args)
		o.Threads, o.Memory = a.Threads, int64(a.Memory)
		if o.Keys.Config != "" && cmd.Flag("wal-dir") == nil {
			a.Warn("%s does not use the directories that --config names", cmd.Name())
		}
		return err
	}
	return l
}

// Commands returns the commands that only read. The help lists check and dump among those for an
// outage, and the others in this order.
func (a *App) Commands() (check, dump *cobra.Command, others []*cobra.Command) {
	return a.WithHTML(a.checkCmd()), a.dumpCmd(), []*cobra.Command{a.WithHTML(a.inspectCmd()),
		a.regionCmd(), a.raftLogCmd(), a.mvccCmd(), a.scanCmd(), a.compareCmd(), a.tablesCmd(),
		a.historyCmd(), a.diffCmd()}
}

// StoreFlags adds the overrides of a store's directories to a command.
func (a *App) StoreFlags(f *pflag.FlagSet) {
	f.Var((*term.Directory)(&a.Opener.WALDir), "wal-dir", "`directory` of the write-ahead log")
	f.Var((*term.Directory)(&a.Opener.RaftDir), "raft-dir",
		"`directory` of raft-engine or raft RocksDB")
	f.Var((*term.Directory)(&a.Opener.RaftWALDir), "raft-wal-dir",
		"`directory` of the raft RocksDB's write-ahead log")
	f.Var((*term.Directory)(&a.Opener.TitanDir), "titan-dir", "`directory` of Titan's blob files")
}

// LookInFlag adds the flag for folders with missing files to a command.
func (a *App) LookInFlag(f *pflag.FlagSet) {
	f.Var((*term.Directories)(&a.Opener.LookIn), "look-in",
		"look for missing files in this `folder`, too")
}

// addReadFlags adds the flags of the commands that read a store.
func (a *App) addReadFlags(f *pflag.FlagSet) {
	a.StoreFlags(f)
	f.BoolVar(&a.Opener.NoManifest, "without-manifest", false,
		"use all SSTs, whatever the MANIFEST says")
}

// OneStore refuses flags such as --raft-dir if two stores among dirs are on the same host. Such a
// flag names one path, which cannot belong to both. Without these flags, any dirs are accepted.
func (a *App) OneStore(dirs []string) error {
	if len(dirs) <= 1 || !a.Opener.Overridden() {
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
