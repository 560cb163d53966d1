package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/scan/machine"
)

// days are the rows of the table in README.md: what happened, and what to type.
var days = [][2]string{
	{"Power failed. Some TiKV do not start",
		"recover --pd PD-DIR --dry-run DIR…"},
	{"Stores are lost. Regions have no leader",
		"recover --failed-stores IDS --to-ts consistent --pd PD-DIR --dry-run DIR…"},
	{"A site is lost. Only learners are left",
		"recover --failed-stores IDS --to-ts consistent --pd PD-DIR --dry-run DIR…"},
	{"A site is lost. DR Auto-Sync was async",
		"recover --failed-stores IDS --to-ts consistent --pd PD-DIR --dry-run DIR…"},
	{"All stores were restored from snapshots",
		"reset --to-ts consistent --pd PD-DIR --dry-run DIR…"},
	{"A release or a person corrupted rows",
		"reset --to-ts T --pd PD-DIR --dry-run DIR…"},
	{"One statement was wrong",
		"history --since T1 --until T2 DIR…"},
	{"The cluster is dead. Only the data is needed",
		"dump --at T --format sql -o OUT DIR…"},
	{"Files of several stores are damaged",
		"recover --pd PD-DIR --dry-run DIR…"},
	{"A file is damaged, or lost", "mend --dry-run DIR"},
	{"One store panics", "check DIR"},
	{"Replicas differ: hash at … not correct", "compare DIR DIR…"},
	{"Another release of TiKV is to start", "check --for RELEASE DIR"},
	{"PD does not start", "check PD-DIR"},
	{"A disk is full. TiKV does not start", "inspect --space DIR"},
	{"One region or one table is in the way", "region DIR"},
}

// start prints what to type, with the data directories of this machine.
func (a *app) start(*cobra.Command, []string) error {
	f := machine.Find(a.FS)
	return a.Output(f, startText(f))
}

func startText(f machine.Found) string {
	join := func(dirs []string, sep, none string) string {
		var out []string
		for _, dir := range dirs {
			out = append(out, console.Quoted(dir))
		}
		return cmp.Or(strings.Join(out, sep), none)
	}
	found := f
	if len(f.Clusters) > 1 { // a command is for one cluster
		f = machine.Found{}
	}
	one, several := "DIR", "DIR DIR…"
	if len(f.Stores) == 1 {
		one = join(f.Stores, "", "")
	} else if len(f.Stores) > 1 {
		several = join(f.Stores, " ", "")
	}
	fill := strings.NewReplacer("check PD-DIR", "check "+join(f.PDs, " ", "PD-DIR"),
		"PD-DIR", join(f.PDs, " --pd ", "PD-DIR"), "DIR DIR…", several,
		"DIR…", join(f.Stores, " ", "DIR…"), "DIR", one)
	var b strings.Builder
	b.WriteString("What happened? Stop TiKV and PD first, and keep them stopped. Then type:\n")
	for _, d := range days {
		fmt.Fprintf(&b, "\n%s\n  tikv-repair %s\n", d[0], fill.Replace(d[1]))
	}
	b.WriteByte('\n')
	b.WriteString(foundText("Found on this machine", f.PDs, f.Stores, f.Running))
	for i, c := range found.Clusters {
		if len(found.Clusters) > 1 {
			b.WriteString(foundText(fmt.Sprintf("Found on this machine, cluster %d", i+1), c.PDs,
				c.Stores, found.Running))
		}
	}
	var legend console.Table
	legend.Add("DIR…", "the data directories of all stores that are left")
	legend.Add("DIR", "the data directory of one store")
	legend.Add("PD-DIR", "the data directory of PD")
	legend.Add("IDS", "ids or addresses of the lost stores, as 1,5,9. List them: inspect PD-DIR")
	legend.Add("T", "the time to return to, with a zone: 2026-02-03T04:05:06+01:00")
	legend.Add("RELEASE", "a release of TiKV, as 8.5")
	b.WriteString(legend.String())
	b.WriteString("\n--dry-run shows what the command would do. All commands: tikv-repair help\n" +
		"If TiKV, PD or TiDB prints an error, search for its text in docs/errors.md.\n")
	return b.String()
}

// foundText lists the directories of one cluster.
func foundText(title string, pds, stores, running []string) string {
	var t console.Table
	for _, dir := range append(slices.Clone(pds), stores...) {
		what := "a store of TiKV"
		if slices.Contains(pds, dir) {
			what = "PD"
		}
		if slices.Contains(running, dir) {
			what += ", which runs: stop it first"
		}
		t.Add(dir, what)
	}
	if len(pds)+len(stores) == 0 {
		return ""
	}
	return title + ":\n" + t.String() + "\n"
}
