// Package kinds has the table of the deployments that the commands support, with their flags. It is
// the only package that imports their implementations. All others see a deploy.Deployment, and ask
// for its capabilities.
package kinds

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/kube"
	"github.com/tikv-repair/tikv-repair/internal/ops/tiup"
)

// Kind is a tool that runs clusters.
type Kind struct {
	// Flag names a cluster of this kind. Value stands for that name in a message, and Help is the
	// flag's line in the help.
	Flag, Value, Help string
	// Transport says how the kind reaches its servers; "" if it uses ssh, or the program of --rsh.
	Transport string
	// Open reads the cluster with a name. It changes nothing.
	Open func(context.Context, fsys.FS, string, deploy.Console) (deploy.Deployment, error)
}

// All lists the kinds in the order of the help. Each one must pass the contract test of this
// package.
var All = []Kind{
	{Flag: "tiup", Value: "CLUSTER", Help: "find all directories in this TiUP `cluster`",
		Open: tiup.Open},
	{Flag: "kube", Value: "NAMESPACE/CLUSTER", Help: "find all pods of this TidbCluster: `ns/name`",
		Transport: "reaches the pods with kubectl", Open: kube.Open},
}

// Flags returns the names of the flags of all kinds.
func Flags() (names []string) {
	for _, kind := range All {
		names = append(names, kind.Flag)
	}
	return names
}

// Select returns the kind that a command line names; nil if it names none. isSet tells whether the
// line has a flag. An error names the flags that do not go together.
func Select(isSet func(flag string) bool) (*Kind, error) {
	var selected *Kind
	for i, kind := range All {
		if !isSet(kind.Flag) {
			continue
		}
		if selected != nil {
			return nil, fmt.Errorf("a cluster has one deployment: omit --%s or --%s",
				selected.Flag, kind.Flag)
		}
		selected = &All[i]
	}
	switch {
	case selected == nil && isSet("without"):
		return nil, fmt.Errorf("--without needs %s", listUsages())
	case selected != nil && selected.Transport != "" && isSet("rsh"):
		return nil, fmt.Errorf("--%s %s: omit --rsh", selected.Flag, selected.Transport)
	}
	return selected, nil
}

// IsNamed tells whether a command line has the flag of any kind.
func IsNamed(isSet func(flag string) bool) bool { return slices.ContainsFunc(Flags(), isSet) }

// listUsages returns "--tiup CLUSTER, or --kube NAMESPACE/CLUSTER".
func listUsages() string {
	var usages []string
	for _, kind := range All {
		usages = append(usages, "--"+kind.Flag+" "+kind.Value)
	}
	return strings.Join(usages, ", or ")
}
