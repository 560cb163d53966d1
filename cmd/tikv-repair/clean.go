package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/repair/clean"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/restart"
)

func (a *app) cleanCmd() *cobra.Command {
	var dryRun, yes, space bool
	cmd := console.Command("clean", func(cmd *cobra.Command, args []string) error {
		if space {
			if a.Keys.Config != "" {
				return console.Usagef("--space and --config do not go together")
			}
			return a.cleanSpace(cmd.Context(), args, dryRun, yes)
		}
		o := cleanOptions(a.App, dryRun)
		if len(args) > 1 && (a.Keys.Config != "" || a.Overridden()) {
			return console.Usagef("--config and the flags for directories are for one store: " +
				"clean one store at a time")
		}
		o.Preview = func(r *clean.Result) { a.Show(cleanPreview(r)) }
		o.Confirm = func() (bool, error) {
			return a.Ask("Move these files into the backup?", yes)
		}
		res, err := a.cleanAll(cmd.Context(), args, o)
		return outcome(a, res, err, cleanText)
	})
	f := cmd.Flags()
	f.BoolVar(&space, "space", false, "delete files that nothing needs, if a disk is full")
	f.BoolVarP(&dryRun, "dry-run", "n", false, "show what would change, and write nothing")
	f.BoolVarP(&yes, "yes", "y", false, "do not ask")
	a.StoreFlags(f)
	return cmd
}

// dangerTitles are the headings of the groups of settings.
var dangerTitles = map[restart.Danger]string{
	restart.DangerData: "DANGEROUS TO LOSE: TiKV starts and does not find data that is there, or " +
		"reads it wrongly",
	restart.DangerStart:  "TiKV would not start without them",
	restart.DangerChange: "TiKV would behave differently without them; no data is lost",
	restart.DangerTuning: "Other values that differ from TiKV's default; TiKV can read this " +
		"store with any value",
}

func cleanPreview(r *clean.Result) string {
	var b strings.Builder
	for _, d := range r.Dirs {
		switch d.State {
		case commit.StateUnchanged:
			continue
		case commit.StateDryRun:
			if !onlyKeys(d) {
				fmt.Fprintf(&b, "%s: clean moves %s into the backup\n", d.Dir, cleaned(d))
			}
		}
		if d.KeysFrom != "" {
			fmt.Fprintf(&b, "%s: clean enters this directory into file.dict, which has the keys of "+
				"the files in %s\n", d.Dir, d.KeysFrom)
		}
		for _, n := range d.Notes {
			fmt.Fprintf(&b, "  %s\n", n)
		}
		b.WriteString(settingsText(d))
		b.WriteString(regionMetaText(d))
	}
	return b.String()
}

// onlyKeys tells whether clean changes nothing but the dictionary of an encrypted store.
func onlyKeys(d *clean.Dir) bool { return d.KeysFrom != "" && d.Settings == nil }

// cleaned names the file or directory that clean moves into the backup.
func cleaned(d *clean.Dir) string {
	if d.Kind == "pd" {
		return cmp.Or(strings.Join(d.SetAside, " and "), "region-meta")
	}
	return "last_tikv.toml"
}

// regionsShown bounds the regions that clean prints; --json has them all.
const regionsShown = 10

func regionMetaText(d *clean.Dir) string {
	var b strings.Builder
	if m := d.RegionMeta; m != nil {
		fmt.Fprintf(&b, "  region-meta has %d regions (%d superseded, %d holes); etcd has no "+
			"record, or an older epoch, of %d of them; highest id %d\n", m.Regions, m.Superseded,
			m.Holes, m.BeyondEtcd, m.MaxID)
		for _, w := range m.Damage {
			fmt.Fprintf(&b, "  damaged: %s\n", w)
		}
		if len(m.Stores) == 0 {
			b.WriteString("  to compare region-meta with the stores, give the data directories " +
				"of the TiKV stores, too\n")
		} else {
			b.WriteString(beyondStores(m))
		}
	}
	if len(d.OtherMembers) > 0 {
		fmt.Fprintf(&b, "  THIS PD HAS OTHER MEMBERS: %s. Each has its own region-meta. A "+
			"member that is not cleaned brings the old regions back when it becomes\n"+
			"  the leader. Stop all members, and clean every one before you start the first.\n",
			strings.Join(d.OtherMembers, ", "))
	}
	return b.String()
}

func beyondStores(m *clean.RegionMeta) string {
	var b strings.Builder
	list := func(rs []clean.Region) {
		for i, r := range rs {
			if i == regionsShown {
				fmt.Fprintf(&b, "    and %d more; --json lists all\n", len(rs)-i)
				break
			}
			fmt.Fprintf(&b, "    region %d: version %d, conf_ver %d", r.Region, r.Epoch.Version,
				r.Epoch.ConfVer)
			if r.Stores != nil {
				fmt.Fprintf(&b, "; on the stores version %d, conf_ver %d", r.Stores.Version,
					r.Stores.ConfVer)
			}
			b.WriteByte('\n')
		}
	}
	ids := strings.Trim(fmt.Sprint(m.Stores), "[]")
	if len(m.Newer) == 0 && len(m.Elsewhere) == 0 {
		fmt.Fprintf(&b, "  no region in it is newer than on stores %s (%d are older): PD "+
			"would work with it, too\n", ids, m.Older)
		return b.String()
	}
	if len(m.Newer) > 0 {
		fmt.Fprintf(&b,
			"  %d are newer than on stores %s: PD would reject their heartbeats as stale\n",
			len(m.Newer), ids)
		list(m.Newer)
	}
	if len(m.Elsewhere) > 0 {
		fmt.Fprintf(&b, "  %d are on none of stores %s\n", len(m.Elsewhere), ids)
		list(m.Elsewhere)
	}
	return b.String()
}

func settingsText(d *clean.Dir) string {
	var b strings.Builder
	if d.Compared {
		b.WriteString("  Settings that the configuration file already has are left out.\n")
	}
	group := restart.Danger("")
	for _, s := range d.Settings {
		if s.Danger != group {
			group = s.Danger
			fmt.Fprintf(&b, "  %s:\n", dangerTitles[group])
		}
		fmt.Fprintf(&b, "    %s = %s\n", s.Name, cmp.Or(s.Value, `""`))
		if s.Source == restart.SettingInherited {
			b.WriteString("      only last_tikv.toml has it: TiKV uses this value if its " +
				"configuration file has none\n")
		}
		if s.InConfig != "" {
			fmt.Fprintf(&b, "      the configuration file has another value: %s\n", s.InConfig)
		}
		fmt.Fprintf(&b, "      without it: %s", s.Without)
		if s.Why != "" {
			fmt.Fprintf(&b, "; %s", s.Why)
		}
		if s.Evidence != "" {
			fmt.Fprintf(&b, " (%s)", s.Evidence)
		}
		fmt.Fprintf(&b, "\n      to keep it: %s in %s\n", s.Line, s.Section)
	}
	return b.String()
}

func cleanText(r *clean.Result) string {
	var b strings.Builder
	for _, d := range r.Dirs {
		switch {
		case d.State == commit.StateUnchanged:
			why := "there is no " + cleaned(d)
			if d.Kind == "tikv" && len(d.Notes) > 0 {
				why = d.Notes[0]
			}
			fmt.Fprintf(&b, "Nothing to do in %s: %s. Nothing was written.\n", d.Dir, why)
		case d.State == commit.StateDryRun:
			fmt.Fprintf(&b, "Dry run, nothing was written: %s would be cleaned.\n", d.Dir)
		case onlyKeys(d):
			fmt.Fprintf(&b, "Done: file.dict has the keys of the files in %s\n", d.Dir)
		default:
			server := map[string]string{"tikv": "TiKV", "pd": "PD"}[d.Kind]
			lies := " lies"
			if len(d.SetAside) > 1 {
				lies = " lie"
			}
			fmt.Fprintf(&b, "Done: %s is clean; %s in %s\nTo go back: tikv-repair undo %s "+
				"  (until you start %s)\n", d.Dir, cleaned(d)+lies, d.Backup, d.Dir, server)
		}
		if d.Kind == "pd" && d.State == commit.StateDone {
			b.WriteString("For the other steps with PD, before you start TiKV: tikv-repair " +
				"inspect --pd-steps, with the directories of PD and of all stores\n")
		}
		for _, p := range d.WrittenAgain {
			fmt.Fprintf(&b,
				"The server wrote this file again; clean moved it into the backup, too: %s\n", p)
		}
	}
	return b.String()
}
