package tiup

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file has the steps that replace lost nodes, once the cluster serves.

// LeftToDo returns the steps that bring tiup's topology up to date after resume. out are the nodes
// that the repair has left out.
func (d deployment) LeftToDo(out deploy.Nodes) (steps []restart.Step) {
	if d.ScaleOut != "" {
		// The first line takes Unlock back.
		lock := "mv " + hint.Quote(d.ScaleOut+asideSuffix) + " " + hint.Quote(d.ScaleOut)
		steps = append(steps, restart.Step{What: "Finish the scale-out",
			Commands: []string{lock, Command{"cluster", "scale-out", d.Name, "--stage2"}.String()}})
	}
	// A node is New if an unfinished scale-out has yet to start it.
	old := d.Nodes.Where(func(n deploy.Node) bool { return !n.New })
	if gone := old.Among(out); len(gone) > 0 {
		steps = append(steps, d.Replace(gone))
	}
	return steps
}

func (d deployment) Replace(lost deploy.Nodes) restart.Step {
	step := restart.Step{Kind: restart.KindForget, Nodes: lost.IDs(),
		What: "If these nodes are permanently lost, remove them from TiUP",
		Why:  "until then, tiup can start them, and the other servers look for PD there",
		Warnings: []string{"scale-in deletes the directories of the lost nodes, if it reaches " +
			"them. For dead hosts, it prints many errors, and continues"},
		Commands: []string{Command{"cluster", "scale-in", d.Name, "--force", "-N",
			strings.Join(lost.IDs(), ",")}.String()}}
	// The start scripts still name the lost members. Their PD gives a repaired store the addresses
	// of the lost stores, and that store tells their peers that they are stale.
	if len(lost.Of(deploy.PD)) > 0 && len(lost.Of(deploy.TiKV)) > 0 {
		step.Risk = "remove the lost nodes soon. If they return first, a restart of your TiKV " +
			"can destroy the commits that only they have"
		step.Warnings = append(step.Warnings, step.Risk)
	}
	return step
}

// otherRoles has the default port of each role that a repair does not concern, by its section in
// a topology.
var otherRoles = map[string]int{"tiproxy_servers": 6000, "tidb_dashboard_servers": 12333,
	"monitoring_servers": 9090, "grafana_servers": 3000, "alertmanager_servers": 9093}

// entry is one server of a topology, with all its settings.
type entry struct {
	section  string
	node     deploy.Node
	settings map[string]any
}

// parseEntries returns the servers of all roles in the text of meta.yaml.
func parseEntries(text []byte) (all []entry, err error) {
	var m struct{ Topology map[string]yaml.Node }
	if err := fsys.UnmarshalYAML(text, &m); err != nil {
		return nil, err
	}
	for _, section := range slices.Sorted(maps.Keys(m.Topology)) {
		if m.Topology[section].Kind != yaml.SequenceNode {
			continue
		}
		for _, server := range m.Topology[section].Content {
			e := entry{section: section}
			if err := server.Decode(&e.settings); err != nil {
				return nil, err
			}
			if e.node, err = identify(section, server); err != nil {
				return nil, err
			}
			all = append(all, e)
		}
	}
	return all, nil
}

// identify returns the host and the port by which tiup names a server in a section. The Role is
// empty unless a repair concerns the server.
func identify(section string, server *yaml.Node) (deploy.Node, error) {
	// A topology of only this server gives the default ports of the roles that meta knows.
	alone := yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{
		{Kind: yaml.ScalarNode, Value: section},
		{Kind: yaml.SequenceNode, Content: []*yaml.Node{server}}}}
	var m meta
	if err := alone.Decode(&m.Topology); err != nil {
		return deploy.Node{}, err
	}
	if nodes, _ := m.nodes(); len(nodes) == 1 {
		return nodes[0], nil
	}
	var i struct {
		Host    string
		Port    int
		WebPort int `yaml:"web_port"` // of Alertmanager
	}
	err := server.Decode(&i)
	return deploy.Node{Host: i.Host, Port: cmp.Or(i.Port, i.WebPort, otherRoles[section])}, err
}

// Rebuild implements ops.Rebuilder.
func (d deployment) Rebuild(fs fsys.FS, ids, deadHosts []string) (in, out restart.Step, _ error) {
	text, err := fsys.ReadText(fs, d.Meta, maxMeta)
	if err != nil {
		return in, out, err
	}
	entries, err := parseEntries(text)
	if err != nil {
		return in, out, fsys.WithHidden(text, err)
	}
	lost := d.Nodes.Where(func(n deploy.Node) bool { return slices.Contains(ids, n.ID()) })
	var replaced []string
	sections := map[string][]map[string]any{}
	for _, e := range entries {
		if e.node.Role == "" && slices.Contains(deadHosts, e.node.Host) {
			lost = append(lost, e.node)
		} else if !slices.Contains(ids, e.node.ID()) || e.node.Offline {
			continue // an Offline node was to leave the cluster anyway
		}
		// tiup finds these out for each new server.
		for _, key := range []string{"imported", "patched", "arch", "os"} {
			delete(e.settings, key)
		}
		sections[e.section] = append(sections[e.section], e.settings)
		replaced = append(replaced, e.node.ID())
	}
	if len(replaced) == 0 {
		return d.Replace(lost), out, nil
	}
	file, err := d.writeTopology(fs, sections)
	if err == nil {
		file, err = fsys.Abs(file)
	}
	return d.Replace(lost), restart.Step{Kind: restart.KindScaleOut, Nodes: replaced,
		What: "When new or emptied hosts are ready, add the nodes again. The file has their old " +
			"addresses and labels: edit it for other hosts",
		Commands: []string{Command{"cluster", "scale-out", d.Name, file}.String()}}, err
}

// Lists implements ops.Rebuilder.
func (d deployment) Lists(fs fsys.FS, id string) bool {
	text, _ := fsys.ReadText(fs, d.Meta, maxMeta) // Load has just read and parsed it
	entries, _ := parseEntries(text)
	return slices.ContainsFunc(entries, func(e entry) bool { return e.node.ID() == id })
}

const topologyHeader = `# The lost nodes, for the scale-out. Their directories must be empty.
# For other hosts, change the addresses, the names and the labels.
`

// writeTopology writes the file of a scale-out into the working directory, and returns its name.
// The operator may have edited an earlier file, so it replaces none.
func (d deployment) writeTopology(fs fsys.FS, sections map[string][]map[string]any) (string,
	error) {
	text, err := yaml.Marshal(sections)
	if err != nil {
		return "", err
	}
	text = append([]byte(topologyHeader), text...)
	stem := "scale-out-" + d.Name
	for file, n := stem+".yaml", 2; ; file, n = fmt.Sprintf("%s-%d.yaml", stem, n), n+1 {
		if there, _ := fsys.Exists(fs, file); !there {
			return file, fsys.WriteNewOutput(fs, fs, file, func(w io.Writer) error {
				_, err := w.Write(text)
				return err
			})
		}
		if old, _ := fsys.ReadText(fs, file, maxMeta); bytes.Equal(old, text) {
			return file, nil
		}
	}
}
