package tiup

import (
	"context"
	"path"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file knows what tiup has installed on the hosts, and the commands that change it.

func (d deployment) Installed(n deploy.Node) deploy.Installation {
	return deploy.Installation{Release: d.tikvRelease,
		ConfigPath: path.Join(n.Deploy, "conf/tikv.toml")}
}

// Upgrade is for all nodes, because tiup has one release for them.
func (d deployment) Upgrade(_ deploy.Nodes, release string) restart.Step {
	command := Command{"cluster", "upgrade", d.Name, release, "--offline"}
	if d.tikvRelease != d.Version {
		command = Command{"cluster", "upgrade", d.Name, d.Version, "--offline", "--tikv-version",
			release}
	}
	return restart.Step{What: "Let tiup install " + release, Commands: []string{command.String()}}
}

// Rejoin changes the start script, whose --initial-cluster would begin a new cluster. tiup may
// write that script again: a member with data ignores both flags.
func (d deployment) Rejoin(n, via deploy.Node, hasFiles bool) restart.Step {
	edit := "s,--(initial-cluster|join)=[^ ]*,--join=" + via.Advertised + ","
	script := "sed -Ei " + hint.Quote(edit) + " " +
		hint.Quote(path.Join(n.Deploy, "scripts/run_pd.sh"))
	if hasFiles {
		script += " && " + setAside(n.Data.Dir)
	}
	return restart.Step{What: "Let " + n.ID() + " join PD again", EnablesUnits: true,
		Commands: append([]string{d.onHost(n, script)},
			d.change(deploy.Nodes{n}, "restart", deploy.Enable).Commands...)}
}

func (d deployment) Halt(nodes deploy.Nodes) []string { return d.change(nodes, "stop").Commands }

func (d deployment) Prune() string { return Command{"cluster", "prune", d.Name}.String() }

// Shelve puts a data directory beside the directories that a scale-in deletes.
func (d deployment) Shelve(nodes deploy.Nodes, suffix string) (commands []string) {
	for _, n := range nodes {
		beside := n.Data.Dir
		if strings.HasPrefix(beside, n.Deploy+"/") {
			beside = n.Deploy
		}
		commands = append(commands,
			d.onHost(n, "mv -T "+hint.Quote(n.Data.Dir)+" "+hint.Quote(beside+suffix)))
	}
	return commands
}

// RestoreMember sets all present files aside. A second call fails before it changes anything.
func (d deployment) RestoreMember(n deploy.Node, kept string) string {
	return d.onHost(n, "cd "+hint.Quote(n.Data.Dir)+" && test -d "+hint.Quote(kept+"/member")+
		" && "+setAside(".")+" && mv old.*/"+hint.Quote(kept)+"/* .")
}

// onHost returns the command that runs a script on the host of a node.
func (d deployment) onHost(n deploy.Node, script string, sshFlags ...string) string {
	line := "ssh"
	for _, word := range append(append(sshFlags, d.SSHFlags(n.Data)...), n.Data.Login(), script) {
		line += " " + hint.Quote(word)
	}
	return line
}

// setAside returns a script that moves all files of a directory into a new one inside it. The
// directory itself may be a mount point.
func setAside(dir string) string {
	return "cd " + hint.Quote(dir) + ` && find . -mindepth 1 -maxdepth 1 ! -name lost+found ` +
		`! -name "old.*" -exec mv -t "$(mktemp -d old.XXXXXX)" {} +`
}

// EmptyTiFlash returns the commands that set the files of TiFlash aside. Its data_dir is a list
// with commas.
func (d deployment) EmptyTiFlash(nodes deploy.Nodes) (commands []string) {
	for _, n := range nodes {
		for dir := range strings.SplitSeq(n.Data.Dir, ",") {
			if dir = strings.TrimSpace(dir); dir == "" {
				continue
			}
			if !path.IsAbs(dir) {
				dir = path.Join(n.Deploy, dir)
			}
			commands = append(commands, d.onHost(n, setAside(dir)))
		}
	}
	return commands
}

// FindPending finds nothing: each server has its host.
func (deployment) FindPending(context.Context, deploy.Nodes) []*problem.PendingPod { return nil }

func (d deployment) ServesSQL(ctx context.Context, tidb deploy.Nodes) (serves, isCertain bool) {
	isCertain = len(tidb) == len(d.Nodes.Of(deploy.TiDB))
	for _, n := range tidb { // one at a time, because the first one mostly settles it
		d.AskUnits(ctx, deploy.Nodes{n})
		if d.Unit(n).Runs {
			return true, true
		}
		isCertain = isCertain && d.Unit(n) != deploy.Unit{}
	}
	return false, isCertain
}

func (d deployment) StartSQL(tidb deploy.Nodes) restart.Step {
	return restart.Step{What: "Start TiDB", EnablesUnits: true,
		Commands: d.change(tidb, "start", deploy.Enable).Commands}
}
