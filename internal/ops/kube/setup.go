package kube

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file knows with what a server starts, and the commands that change it.

// splitImage returns the name of an image, and its tag. The tag is "" if a digest overrides it.
func splitImage(image string) (name, tag string) {
	name = hasTag.ReplaceAllString(image, "")
	if strings.Contains(image, "@") {
		return name, ""
	}
	return name, strings.TrimPrefix(image[len(name):], ":")
}

func (c *cluster) Installed(n deploy.Node) (i deploy.Installation) {
	s := c.serverOf(n.Host)
	_, tag := splitImage(s.container().Image)
	i.Release, _, _ = strings.Cut(tag, "-") // people add their own suffixes
	if s.settings != "" {
		i.ConfigPath, i.Config = "the ConfigMap of "+s.Host, s.settings
	}
	return i
}

// Upgrade also changes the pods, because tidb-operator upgrades none while a store is down.
func (c *cluster) Upgrade(stores deploy.Nodes, release string) restart.Step {
	step := restart.Step{
		What:     "Change TiKV to version " + release + ", in its spec and in these pods",
		Commands: []string{c.spell("edit", c.resource, c.name)}}
	if c.resource == clustersV2 {
		step.Commands[0] = c.spell("edit", "tikvgroups."+group2)
	}
	for _, n := range stores {
		if name, _ := splitImage(c.serverOf(n.Host).container().Image); c.hasUndeletedPod(n.Host) {
			step.Commands = append(step.Commands,
				c.spell("set", "image", "pod/"+n.Host, "tikv="+name+":"+release))
		}
	}
	return step
}

// Rejoin needs no other member: the start script of an empty pod finds them.
func (c *cluster) Rejoin(n, _ deploy.Node, hasFiles bool) restart.Step {
	step := restart.Step{
		Commands: []string{c.spellPodDeletion([]string{n.Host}, "--ignore-not-found")}}
	if hasFiles {
		step = c.Replace(deploy.Nodes{n})
	}
	step.What = "Let " + n.Host + " join PD again"
	return step
}

func (c *cluster) Halt(nodes deploy.Nodes) []string {
	return []string{c.spellPodDeletion(nodes.IDs())}
}
