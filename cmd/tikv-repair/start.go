package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/discover"
)

// scenarios are the entries of the start screen: a situation, and the command to type in it. The
// words in capitals are placeholders. README.md shows the same commands, in the form that forTiup
// returns.
var scenarios = [][2]string{
	{"The cluster is down, or was restored from snapshots", "check PD-DIR DIR…"},
	{"A release or a person corrupted rows", "reset --to-ts T --pd PD-DIR DIR…"},
	{"One statement was wrong", "history --since T1 --until T2 DIR…"},
	{"Only the data is needed", "dump --at T --format sql -o OUT DIR…"},
	{"One store does not start. The others run", "check DIR"},
	{"Replicas of a running cluster differ", "compare DIR DIR…"},
	{"A disk is full", "inspect --space DIR"},
	{"Another release of TiKV is to start", "check --for RELEASE DIR"},
	{"One region needs a manual fix", "region DIR"},
}

// forTiup rewrites a command of scenarios for a cluster that tiup manages. For example, "check
// PD-DIR DIR…" becomes "check --tiup CLUSTER", and "check DIR" becomes "check HOST:DIR".
func forTiup(command string) string {
	return strings.NewReplacer(" --pd PD-DIR", "", " DIR DIR…", " --tiup CLUSTER",
		" DIR…", " --tiup CLUSTER", " DIR", " HOST:DIR", " PD-DIR", "").Replace(command)
}

// printStartScreen runs if no command is given. It prints the scenarios, with the data directories
// of this machine.
func (a *app) printStartScreen(*cobra.Command, []string) error {
	f := discover.Find(a.FS)
	return a.OutputDoc(f, startDoc(f))
}

// startDoc builds the start screen: the scenarios, the data directories found on this machine, and
// the meaning of the placeholders. If the machine has no store, the commands use --tiup.
func startDoc(found discover.Found) *term.Doc {
	// soleCluster has the directories to fill into the commands. It is empty if they belong to
	// several clusters, because only the operator can choose one.
	soleCluster := found
	if len(soleCluster.Clusters) > 1 {
		soleCluster = discover.Found{}
	}
	d := new(term.Doc)
	for i, scenario := range scenarios {
		situation, command := scenario[0], scenario[1]
		if len(found.Stores) == 0 {
			command = forTiup(command)
		}
		d.Line("%s:", situation)
		d.Command("%s", fillInDirs(command, soleCluster))
		if i == 0 {
			d.Line("It prints the command that repairs the cluster. In other cases:")
			d.Gap()
		}
	}
	d.Gap()
	addFound(d, "Found on this machine", soleCluster.PDs, soleCluster.Stores, soleCluster.Running)
	for i, c := range found.Clusters {
		if len(found.Clusters) > 1 {
			addFound(d, fmt.Sprintf("Found on this machine, cluster %d", i+1), c.PDs, c.Stores,
				found.Running)
		}
	}
	if len(found.Stores) == 0 {
		d.Field("CLUSTER", "its name in TiUP. On Kubernetes: --kube NAMESPACE/CLUSTER. "+
			"Otherwise: HOST:DIR of PD, and of each store")
	} else {
		d.Field("DIR…", "all surviving stores. Add those of other machines as HOST:DIR, or "+
			"replace all directories by --tiup CLUSTER")
	}
	d.Field("DIR", "the data directory of one store; on another machine: HOST:DIR")
	d.Field("PD-DIR", "the PD data directory")
	d.Field("T", "the recovery point, a time with a zone: 2026-02-03T04:05:06+01:00")
	d.Field("RELEASE", "a TiKV release, such as 8.5.7")
	d.Gap()
	d.Line("Every repair shows a preview, and asks for confirmation. All commands: `help`")
	d.Line("If TiKV, PD or TiDB prints an error, search for its text in docs/errors.md.")
	return d
}

// fillInDirs replaces the placeholders in a command of scenarios by the directories in f. For
// example, "check PD-DIR DIR…" becomes "check /pd /kv1 /kv2". A placeholder without a suitable
// directory stays.
func fillInDirs(command string, f discover.Found) hint.Message {
	words := strings.Fields(command)
	// "DIR DIR…" asks for at least two stores. If fewer were found, both placeholders stay.
	if len(f.Stores) > 1 {
		words = strings.Fields(strings.Replace(command, " DIR DIR…", " DIR…", 1))
	}
	var args []hint.Arg
	for i, word := range words {
		var dirs []string
		switch {
		case word == "PD-DIR":
			dirs = f.PDs
		// DIR… takes all stores, except in a remaining "DIR DIR…". DIR takes a store only if it is
		// the last word, and the machine has exactly one store.
		case word == "DIR…" && words[i-1] != "DIR",
			word == "DIR" && len(f.Stores) == 1 && i == len(words)-1:
			dirs = f.Stores
		}
		if len(dirs) == 0 {
			args = append(args, hint.Arg{Text: word})
		}
		for n, dir := range dirs {
			if n > 0 && words[i-1] == "--pd" { // each directory needs its own flag
				args = append(args, hint.Arg{Text: "--pd"})
			}
			args = append(args, hint.Arg{Text: dir, Kind: hint.Dir})
		}
	}
	return hint.Message{{Command: args}}
}

// addFound lists the directories of one cluster.
func addFound(d *term.Doc, title string, pds, stores, running []string) {
	if len(pds)+len(stores) == 0 {
		return
	}
	d.Title("%s:", title)
	t := d.Table()
	for _, dir := range slices.Concat(pds, stores) {
		what := "a TiKV store"
		if slices.Contains(pds, dir) {
			what = "PD"
		}
		if slices.Contains(running, dir) {
			what += ", which runs: stop it first"
		}
		t.Add(dir, what)
	}
	d.Gap()
}
