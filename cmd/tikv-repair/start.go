package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/discover"
)

// places are the words by which the commands of the start screen name a cluster.
type places struct {
	pds, pdFlags []hint.Arg
	// several are at least two stores.
	one, several, all []hint.Arg
}

// inTiup is for a cluster that tiup manages. README.md shows the commands in this form.
var inTiup = places{one: hint.Args("HOST:DIR"), several: hint.Args("--tiup CLUSTER"),
	all: hint.Args("--tiup CLUSTER")}

// placesOf returns the directories in f. It has a placeholder where no directory is suitable.
func placesOf(f discover.Found) places {
	p := places{pds: hint.Args("PD-DIR"), pdFlags: hint.Args("--pd PD-DIR"), one: hint.Args("DIR"),
		several: hint.Args("DIR DIR…"), all: hint.Args("DIR…")}
	if len(f.PDs) > 0 {
		p.pds, p.pdFlags = hint.Args("%D", f.PDs), hint.PDFlags(f.PDs)
	}
	if stores := hint.Args("%D", f.Stores); len(stores) == 1 {
		p.all, p.one = stores, stores
	} else if len(stores) > 1 {
		p.all, p.several = stores, stores
	}
	return p
}

// scenario is an entry of the start screen: a situation, and the command to type in it.
type scenario struct {
	situation string
	command   hint.Message
}

func (p places) scenarios() []scenario {
	return []scenario{
		{"The cluster is down, or was restored from snapshots",
			hint.Say("`check %s %s`", p.pds, p.all)},
		{"A release or a person corrupted rows",
			hint.Say("`reset --to-ts T %s %s`", p.pdFlags, p.all)},
		{"One statement was wrong", hint.Say("`history --since T1 --until T2 %s`", p.all)},
		{"Only the data is needed", hint.Say("`dump --at T --format sql -o OUT %s`", p.all)},
		{"One store does not start. The others run", hint.Say("`check %s`", p.one)},
		{"Replicas of a running cluster differ", hint.Say("`compare %s`", p.several)},
		{"A disk is full", hint.Say("`inspect --space %s`", p.one)},
		{"Another release of TiKV is to start", hint.Say("`check --for RELEASE %s`", p.one)},
		{"One region needs a manual fix", hint.Say("`region %s`", p.one)},
	}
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
	where := placesOf(soleCluster)
	if len(found.Stores) == 0 {
		where = inTiup
	}
	d := new(term.Doc)
	for i, s := range where.scenarios() {
		d.Line("%s:", s.situation)
		d.Command("%s", s.command)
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
