package ops

import (
	"context"
	"errors"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// The commands take their directories from the topology. But systemd starts a server through files
// on its host: a unit, a script and a configuration. These keep the old directories after an edit
// of the topology, until a reload. A reinstalled host has lost them. This file finds both cases.

// installedAt says where the start files of a node belong.
type installedAt struct {
	Role             deploy.Role
	UnitPath, Deploy string
}

// startFiles is what the host of a node has there.
type startFiles struct {
	LacksUnit, LacksScript bool
	// Unclear is a script whose data directory is not known, for example because of a variable.
	Unclear string
	// Other is set if the server starts on another directory than the command uses.
	Other *problem.OtherDirectory
}

var askStartFiles = rpc.New("deploy/start-files", Dir.readStartFiles)

// scriptOfUnit finds the deploy directory whose script a unit runs.
var scriptOfUnit = regexp.MustCompile(
	`(?m)^ExecStart=(?:/bin/bash -c ')?(/[^'\n]*)/scripts/run_\w+\.sh'?$`)

const dataDirFlag = "--data-dir"

func (d Dir) readStartFiles(_ context.Context, at installedAt) (f startFiles, _ error) {
	scriptIn := func(home string) string {
		return path.Join(home, "scripts", "run_"+string(at.Role)+".sh")
	}
	f.LacksUnit, f.LacksScript = d.lacks(at.UnitPath), d.lacks(scriptIn(at.Deploy))
	home := at.Deploy
	unit, _ := fsys.ReadText(d.FS, at.UnitPath, engine.MaxConfig)
	if m := scriptOfUnit.FindSubmatch(unit); m != nil { // the deploy directory may have moved, too
		home = string(m[1])
	}
	switch data := engine.DeployedData(d.FS, home, string(at.Role)); {
	case d.lacks(scriptIn(home)):
	case data == "":
		f.Unclear = scriptIn(home)
	// If both are missing, they may be two names of a directory on a lost disk.
	case !fsys.SameDir(d.FS, data, d.Path) && !(d.lacks(data) && d.lacks(d.Path)):
		f.Other = &problem.OtherDirectory{File: scriptIn(home), Setting: dataDirFlag,
			StartsOn: data, Used: d.Path}
	case at.Role == deploy.TiKV:
		f.Other = d.findOtherPart(path.Join(home, "conf/tikv.toml"))
	}
	return f, nil
}

func (d Dir) lacks(file string) bool {
	_, err := d.FS.Stat(file)
	return errors.Is(err, os.ErrNotExist)
}

// findOtherPart returns a setting with which TiKV would start on other logs or blob files than the
// command uses; nil if there is none. For example, the store is a copy, and raft-engine.dir still
// points into the original. Other steps report a file or a store that cannot be read.
func (d Dir) findOtherPart(configPath string) *problem.OtherDirectory {
	config, err := engine.ReadConfig(d.FS, configPath)
	if err != nil || config.KV.WALDir+config.TitanDir+config.RaftEngine.Dir+config.RaftDBPath+
		config.Raft.WALDir == "" {
		return nil
	}
	fs, o := d.ReadOptions()
	o.Overrides.NoRaft = true
	l, err := engine.Discover(fs, d.Path, o.Overrides)
	if err != nil {
		return nil
	}
	parts := []problem.OtherDirectory{
		{Setting: "rocksdb.wal-dir", StartsOn: config.KV.WALDir, Used: l.KVWALDir},
		{Setting: "rocksdb.titan.dirname", StartsOn: config.TitanDir, Used: l.TitanDir}}
	switch {
	case l.NoRaft:
	case l.Raft == engine.RaftEngine:
		parts = append(parts, problem.OtherDirectory{Setting: "raft-engine.dir",
			StartsOn: config.RaftEngine.Dir, Used: l.RaftDir})
	default:
		parts = append(parts, []problem.OtherDirectory{
			{Setting: "raftstore.raftdb-path", StartsOn: config.RaftDBPath, Used: l.RaftDir},
			{Setting: "raftdb.wal-dir", StartsOn: config.Raft.WALDir, Used: l.RaftWALDir}}...)
	}
	for _, p := range parts {
		if !path.IsAbs(p.StartsOn) || p.Used == "" || fsys.SameDir(d.FS, p.StartsOn, p.Used) {
			continue
		}
		// A setting that leads to no files is a matter for the problem refused-setting.
		if names, _ := d.FS.List(p.StartsOn); len(names) > 0 {
			p.File = configPath
			return &p
		}
	}
	return nil
}

// lookAtStartFiles asks the nodes that the command uses, and those that it would declare lost.
func (c *Cluster) lookAtStartFiles(ctx context.Context) {
	if c.systemd == nil {
		return
	}
	nodes := c.wanted.Without(c.LeftOut)
	if !c.acceptsLivingStores() {
		nodes = append(nodes, c.States.In(nodestate.Failed)...)
	}
	if c.request.Command == "resume" { // it may revive PD on a member that is left out
		nodes = append(nodes, c.unexcludedMembers().Among(c.LeftOut)...)
	}
	nodes = nodes.Where(func(n deploy.Node) bool { return c.Sight(n).Err == nil })
	dirs, _ := c.env.Connect(nodes.Dirs())
	answers, errs := make([]startFiles, len(nodes)), make([]error, len(nodes))
	_ = rpc.Each(ctx, dirs, rpc.HereInTurn, func(ctx context.Context, i int, dir rpc.Client) error {
		n := nodes[i]
		answers[i], errs[i] = askStartFiles.Of(ctx, dir,
			installedAt{Role: n.Role, UnitPath: c.systemd.UnitPath(n), Deploy: n.Deploy})
		return nil
	})
	c.startFiles = map[deploy.Node]startFiles{}
	for i, n := range nodes {
		if errs[i] == nil {
			c.startFiles[n] = answers[i]
		} else if !slices.Contains(c.LeftOut, n) {
			c.noteSight(n, nodestate.Sight{Err: errs[i]})
		}
	}
}

// leadsToStart tells whether the command changes directories for a start, or advises one.
func (r Request) leadsToStart() bool {
	return r.Writes || r.Command == "status" || r.Command == "check" && !r.Checksums
}

// refuseOtherDirectories fails if a server starts on another directory than the command would use.
// A command that only reads rows or files gets a warning instead.
func (c *Cluster) refuseOtherDirectories() error {
	differing := c.Nodes.Where(func(n deploy.Node) bool { return c.startFiles[n].Other != nil })
	if len(differing) == 0 {
		return c.refuseUnknownDirectories()
	}
	p := *c.startFiles[differing[0]].Other
	p.Node = differing[0].ID()
	what := p.Name() + ": " + problem.What(&p)
	if len(differing) > 1 {
		what += ". These nodes differ, too: " + strings.Join(differing[1:].IDs(), ", ")
	}
	if !c.request.leadsToStart() {
		c.env.Warn("%s", what)
		return nil
	}
	next := "if the servers are to stay on their directories, correct data_dir in " + c.Source +
		"; if they are to move, and have not run since you copied the data, rewrite their scripts"
	if p.Setting != dataDirFlag {
		next = "if the store has moved with these files, correct " + p.Setting + " in " + c.Source +
			", and rewrite the configurations"
	}
	return &errs.Error{Class: errs.ErrProblems, Op: c.request.Command,
		Reason: what + "; nothing was stopped or changed",
		Advice: hint.Words(next + ":\n    " + strings.Join(c.systemd.Reload(), "\n    "))}
}

// refuseUnknownDirectories keeps a repair from changing a directory on which no server may start.
// The commands before and after a repair only warn: they must stay usable.
func (c *Cluster) refuseUnknownDirectories() error {
	r := c.request
	repairs := r.Writes && !slices.Contains(afterRepair, r.Command) && r.Command != "release"
	for _, n := range c.Nodes {
		p := &problem.UnknownDirectory{Node: n.ID(), Script: c.startFiles[n].Unclear,
			Used: n.Data.Dir}
		what := p.Name() + ": " + problem.What(p)
		switch {
		case p.Script == "" || !r.leadsToStart():
		case repairs && !slices.Contains(r.Force, p.Name()):
			return &errs.Error{Class: errs.ErrProblems, Op: r.Command,
				Reason: what + "; nothing was stopped or changed", Advice: problem.Advice(p)}
		default:
			c.env.Warn("%s: check its %s yourself", what, dataDirFlag)
		}
	}
	return nil
}

// InstallSteps returns the steps after which the nodes of the run have their start files again.
func (c *Cluster) InstallSteps() []restart.Step {
	return c.listInstallSteps(c.Nodes.Without(c.States.LeftOut()))
}

// listInstallSteps returns the step for those of some nodes that have lost a start file. A file
// counts as lost only if another node has it. Otherwise the servers start in a way that this
// package does not know.
func (c *Cluster) listInstallSteps(nodes deploy.Nodes) []restart.Step {
	var hasScripts, hasUnits bool
	for _, f := range c.startFiles {
		hasScripts, hasUnits = hasScripts || !f.LacksScript, hasUnits || !f.LacksUnit
	}
	noScript := nodes.Where(func(n deploy.Node) bool { return c.startFiles[n].LacksScript })
	noUnit := nodes.Where(func(n deploy.Node) bool { return c.startFiles[n].LacksUnit })
	switch {
	case hasScripts && len(noScript) > 0:
		step := c.systemd.Install(noScript)
		step.Warnings = slices.Insert(step.Warnings, 0,
			"the start script is missing. If its disk is just not mounted, mount it instead")
		return []restart.Step{step}
	case hasUnits && len(noUnit) > 0:
		return []restart.Step{{Commands: c.systemd.Reload(),
			What: "Write the missing systemd units of " + strings.Join(noUnit.IDs(), ", ")}}
	}
	return nil
}

// requireInstalled keeps resume from beginning if it could not start a server that has data.
func (c *Cluster) requireInstalled() error {
	if c.request.Command != "resume" {
		return nil
	}
	steps := c.listInstallSteps(c.Nodes.Without(c.LeftOut).Without(c.States.In(nodestate.Empty)))
	if steps == nil {
		return nil
	}
	c.env.ShowSteps(steps)
	return &errs.Error{Class: errs.ErrProblems, Op: "resume",
		Reason: "not all servers are installed; nothing was started",
		Advice: hint.Words("do the step above, and run the same command again")}
}
