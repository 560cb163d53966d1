package tiup

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file installs a server by hand. tiup installs only in a scale-out. That needs a running PD,
// and a scale-in before it, which deletes the data directory.

func (d deployment) UnitPath(n deploy.Node) string {
	if d.UserUnits {
		return path.Join("/", "home", n.Data.User, ".config/systemd/user", n.Unit())
	}
	return path.Join("/etc/systemd/system", n.Unit())
}

// Reload has --force, because tiup writes the files of all nodes, and would stop at a lost host.
func (d deployment) Reload() []string {
	reload := Command{"cluster", "reload", d.Name, "-y", "--skip-restart", "--force"}.String()
	if d.Locked {
		return []string{d.Unlock(), reload}
	}
	return []string{reload}
}

func (d deployment) Install(nodes deploy.Nodes) restart.Step {
	step := restart.Step{
		What: "Install " + strings.Join(nodes.IDs(), ", ") + " without starting a server",
		Why:  "reload writes the configuration, the script and the unit. It skips lost hosts"}
	for _, n := range nodes {
		step.Commands = append(step.Commands, d.installServer(n)...)
	}
	hosts, _ := d.groupByHost(nodes.Where(d.hasExporters))
	for _, n := range hosts {
		step.Commands = append(step.Commands, d.installExporters(n)...)
	}
	step.Commands = append(step.Commands, d.Reload()...)
	clients := d.Nodes.Of(deploy.Clients...).Where(
		func(n deploy.Node) bool { return len(nodes.Named(n.Host)) > 0 })
	if len(clients) > 0 {
		step.Warnings = []string{"if " + strings.Join(clients.IDs(), ", ") + " must be " +
			"installed, too, use a scale-in and a scale-out when PD runs"}
	}
	return step
}

// installServer returns the commands that make the directories of a server, and copy its program
// and its certificates there.
func (d deployment) installServer(n deploy.Node) []string {
	role, version := string(n.Role), d.topology.Versions.TiKV
	if n.Role == deploy.PD {
		version = d.topology.Versions.PD
	}
	version = cmp.Or(version, d.Version)
	dirs := append(listDeployDirs(n.Deploy), d.findLogDir(n), n.Data.Dir)
	program := hint.Quote(path.Join(n.Deploy, "bin", role+"-server"))
	downloaded := path.Join(homeDir(), "components", role, version, role+"-server")
	commands := []string{Command{"install", role + ":" + version}.String(),
		d.makeDirs(n, dirs),
		d.onHost(n, "cat > "+program+" && chmod +x "+program) + " < " + hint.Quote(downloaded)}
	if d.CACert == "" {
		return commands
	}
	// tiup keeps a copy of each certificate that it has issued. A reload does not send them.
	issued := path.Join(path.Dir(d.Meta), "config-cache",
		fmt.Sprintf("%s-%s-%d", role, n.Host, n.Port))
	tls := hint.Quote(path.Join(n.Deploy, "tls"))
	for _, file := range [][2]string{{d.CACert, "ca.crt"}, {issued + ".crt", role + ".crt"},
		{issued + ".pem", role + ".pem"}} {
		commands = append(commands, d.onHost(n, "umask 077; mkdir -p "+tls+" && cat > "+tls+"/"+
			file[1])+" < "+hint.Quote(file[0]))
	}
	return commands
}

func (d deployment) hasExporters(n deploy.Node) bool {
	return d.topology.Monitored.DeployDir != "" && !d.findInstance(n).NoExporter
}

// installExporters returns the commands that give the host of a node its exporters, unless it has
// them. Without them, each "tiup cluster start" of that node fails.
func (d deployment) installExporters(n deploy.Node) []string {
	userHome, monitored := path.Join("/", "home", n.Data.User), d.topology.Monitored
	home := below(userHome, monitored.DeployDir)
	logs := below(userHome, cmp.Or(monitored.LogDir, path.Join(home, "log")))
	exporters := []string{"node_exporter", "blackbox_exporter"}
	commands := []string{append(Command{"install"}, exporters...).String(),
		d.makeDirs(n, append(listDeployDirs(home), logs))}
	for _, name := range exporters {
		program := hint.Quote(path.Join(home, "bin", name))
		commands = append(commands, d.onHost(n, "test -e "+program+" || cat > "+program+
			" && chmod +x "+program)+` < "$(tiup --binary `+name+`)"`)
	}
	return commands
}

func listDeployDirs(home string) []string {
	return []string{home, home + "/bin", home + "/conf", home + "/scripts"}
}

// makeDirs returns the command that makes directories for the user of a node. On a new system,
// their parents belong to root.
func (d deployment) makeDirs(n deploy.Node, dirs []string) string {
	var list string
	for _, dir := range dirs {
		list += " " + hint.Quote(dir)
	}
	if d.UserUnits {
		return d.onHost(n, "mkdir -p"+list)
	}
	return d.onHost(n, "set --"+list+`; mkdir -p "$@" 2> /dev/null || sudo install -d -o `+
		hint.Quote(n.Data.User)+` "$@"`)
}

// findLogDir returns the directory without which the start script of a server fails.
func (d deployment) findLogDir(n deploy.Node) string {
	global := cmp.Or(d.topology.Global.LogDir, "log")
	if path.IsAbs(global) {
		global = path.Join(global, fmt.Sprintf("%s-%d", n.Role, n.Port))
	}
	return below(n.Deploy, cmp.Or(d.findInstance(n).LogDir, global))
}

// findInstance returns the entry of meta.yaml for a node of TiKV or PD.
func (d deployment) findInstance(n deploy.Node) instance {
	instances := d.topology.TiKV
	if n.Role == deploy.PD {
		instances = d.topology.PD
	}
	if i := slices.Index(d.Nodes.Of(n.Role), n); i >= 0 { // they have the same order
		return instances[i]
	}
	return instance{}
}
