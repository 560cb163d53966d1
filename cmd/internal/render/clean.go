package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// Clean returns the preview of the command clean, which removes obstacles to a restart. Its changes
// are of five kinds:
//   - It ends a move of the raft log to another engine.
//   - It moves last_tikv.toml of a store into the undo files. The preview lists the settings that
//     are lost with the file.
//   - It moves region-meta, PD's cache of regions, into the undo files. The preview compares these
//     regions with those of the stores.
//   - If an encrypted store was moved, file.dict has its keys under the old path (Dir.KeysFrom).
//     clean registers them under the new path.
//   - It replaces the files that a linked copy shares by copies.
func (r CommandInfo) Clean(res *clean.Result) *term.Doc {
	dirs := keep(res.Dirs, func(d *clean.Dir) bool { return d.State != commit.StateUnchanged })
	if len(dirs) == 0 {
		return new(term.Doc)
	}
	return r.fitToScreen(func(s *screen) {
		s.Title("Clean %s", nameDirs(dirs))
		s.addSettings(dirs)
		var changes, checks term.Doc
		withMove := keep(dirs, func(d *clean.Dir) bool { return d.RaftMove != nil })
		addList(&changes, withMove, s.listLimit, addRaftMove, addRestCount)
		moved := slices.DeleteFunc(slices.Clone(dirs), func(d *clean.Dir) bool {
			return movesNothing(d) || d.RaftMove != nil && d.Settings == nil
		})
		for _, g := range groupBy(moved, movedName) {
			changes.Item(term.Removed, "%s moved to the undo files: %s", movedName(g[0]),
				nameDirs(g))
		}
		withKeys := keep(dirs, func(d *clean.Dir) bool { return d.KeysFrom != "" })
		addList(&changes, withKeys, s.listLimit, func(to *term.Doc, d *clean.Dir) {
			to.Item(term.Added,
				"%s entered into file.dict, which has the keys of the files in %s",
				d.Dir, d.KeysFrom)
		}, addRestCount)
		linked := keep(dirs, func(d *clean.Dir) bool { return d.LinkedFiles > 0 })
		addList(&changes, linked, s.listLimit, func(to *term.Doc, d *clean.Dir) {
			to.Item(term.Changed, "%s gets its own copy of %s (%s) that a linked copy shares",
				d.Dir, humanize.Plural(d.LinkedFiles, "file", "files"),
				humanize.Bytes(uint64(d.LinkedBytes)))
		}, addRestCount)
		s.addSection("Changes", &changes)
		var notes []string
		for _, d := range dirs {
			s.addRegionMeta(&checks, d)
			for _, n := range d.Notes {
				notes = append(notes, d.Dir+": "+n)
			}
		}
		addList(&checks, notes, s.listLimit, func(d *term.Doc, n string) {
			d.Item(term.Note, "%s", n)
		}, addRestCount)
		s.addSection("Checks", &checks)
		s.Gap()
		s.Verdict(term.Unmarked, "Plan: change %s.", humanize.Count(len(dirs), "directory",
			"directories"))
	})
}

// movesNothing tells whether clean only changes the dictionary of an encrypted store, or copies
// linked files. Neither has an undo.
func movesNothing(d *clean.Dir) bool {
	return (d.KeysFrom != "" || d.LinkedFiles > 0) && d.Settings == nil && d.SetAside == nil &&
		d.RaftMove == nil
}

// addRaftMove lists the changes that end the move of a store's raft log.
func addRaftMove(to *term.Doc, d *clean.Dir) {
	m := d.RaftMove
	setAside := "MIGRATING-RAFT"
	if m.SetAside != "" {
		setAside += " and the files of the other side, " + m.SetAside + ","
	}
	to.Item(term.Removed, "%s: %s moved to the undo files", d.Dir, setAside)
	if m.CopiedTo == "" {
		to.Item(term.Unmarked, "%s: the raft log stays in %s", d.Dir, m.Complete)
		return
	}
	to.Item(term.Added, "%s: the raft log copied from %s to %s", d.Dir, m.Complete, m.CopiedTo)
	to.Item(term.Removed, "%s: the files of %s moved to the undo files", d.Dir, m.Complete)
}

// movedName names the file or directory that clean moves into the undo files.
func movedName(d *clean.Dir) string {
	if d.Kind == "pd" {
		return cmp.Or(strings.Join(d.SetAside, " and "), "region-meta")
	}
	return "last_tikv.toml"
}

func dirOf(d *clean.Dir) string         { return d.Dir }
func nameDirs(dirs []*clean.Dir) string { return joinFirst(mapSlice(dirs, dirOf), maxDirsNamed) }

// dangers are the groups of settings, the worst first.
var dangers = []struct {
	danger restart.Danger
	title  string
}{
	{restart.DangerData,
		"DANGEROUS TO LOSE: without these settings, TiKV starts, but misses or misreads data"},
	{restart.DangerStart, "TiKV would not start without these settings"},
	{restart.DangerChange, "TiKV would behave differently without these settings; no data is lost"},
	{restart.DangerTuning, "Other values that differ from TiKV's default; TiKV can read the data " +
		"with any value"},
}

// setting is a setting of one store.
type setting struct {
	restart.Setting
	dir string
}

// addSettings lists the settings that stores lose with last_tikv.toml. Each level of danger gets a
// section, in which the settings of all stores are grouped by name.
func (s *screen) addSettings(dirs []*clean.Dir) {
	withSettings := 0 // the stores that have a last_tikv.toml
	for _, d := range dirs {
		withSettings += replicastate.Btoi(d.Settings != nil)
	}
	for _, level := range dangers {
		var all []setting
		for _, d := range dirs {
			for _, one := range d.Settings {
				if one.Danger == level.danger {
					all = append(all, setting{one, d.Dir})
				}
			}
		}
		if len(all) == 0 {
			continue
		}
		d, byName := s.Section("%s", level.title), groupBy(all,
			func(o setting) string { return o.Name })
		// Settings that endanger the data or the start always show their values. Others shrink to
		// their names on a full screen, and those for tuning always do.
		grave := level.danger == restart.DangerData || level.danger == restart.DangerStart
		onlyNames := s.listLimit < term.Roomy || level.danger == restart.DangerTuning
		if !grave && onlyNames {
			names := mapSlice(byName, func(g []setting) string { return g[0].Name })
			d.Brief().Line("%s; see --verbose", joinFirst(names, s.listLimit))
			d = d.Verbose()
		}
		// Stores may differ in a setting. Without --verbose, only the first value shows.
		for _, g := range byName {
			byValue := groupBy(g, func(o setting) restart.Setting { return o.Setting })
			for i, same := range byValue {
				to, where := d, ""
				if len(same) < withSettings {
					where = ", in " + joinFirst(mapSlice(same, func(o setting) string {
						return o.dir
					}), 1)
				}
				if i > 0 {
					to = d.Verbose()
				}
				s.addSetting(to, same[0].Setting, where)
			}
			if n := len(g) - len(byValue[0]); n > 0 {
				d.Brief().Indent().Line("it differs on %s; see --verbose",
					humanize.Count(n, "more store", "more stores"))
			}
		}
	}
	if slices.ContainsFunc(dirs, func(d *clean.Dir) bool { return d.Compared }) {
		s.Line("Settings that the configuration file already has are left out.")
	}
}

func (s *screen) addSetting(d *term.Doc, o restart.Setting, where string) {
	d.Line("%s = %s%s", o.Name, cmp.Or(o.Value, `""`), where)
	d = d.Indent()
	if o.Source == restart.SettingInherited {
		s.ifRoomy(d).Line("only last_tikv.toml has it: TiKV uses this value if its configuration " +
			"file has none")
	}
	if o.InConfig != "" {
		d.Line("the configuration file has another value: %s", o.InConfig)
	}
	without := strings.TrimSuffix(o.Without+"; "+o.Why, "; ")
	if o.Evidence != "" {
		without += " (" + o.Evidence + ")"
	}
	s.ifRoomy(d).Line("without it: %s", without)
	d.Verbatim("to keep it: " + o.Line + " in " + o.Section)
}

// addRegionMeta compares the regions that a member of PD has cached with those of the stores.
func (s *screen) addRegionMeta(to *term.Doc, d *clean.Dir) {
	if len(d.OtherMembers) > 0 {
		to.Item(term.Warning,
			"THIS PD HAS OTHER MEMBERS: %s. A member that is not cleaned brings "+
				"the old regions back when it becomes the leader. Stop all members, and clean "+
				"every one before you start the first.", strings.Join(d.OtherMembers, ", "))
	}
	m := d.RegionMeta
	if m == nil {
		return
	}
	addList(to, m.Damage, s.listLimit, func(to *term.Doc, w string) {
		to.Item(term.Warning, "%s is damaged: %s", d.Dir, w)
	}, addRestCount)
	differ := func(rs []clean.Region, what string) {
		if len(rs) == 0 {
			return
		}
		to.Item(term.Note, "%s has %s %s", d.Dir, regionCount(len(rs)), what)
		for _, r := range rs[:min(len(rs), verboseLimit)] {
			there := ""
			if r.Stores != nil {
				there = fmt.Sprintf("; on the stores version %d, conf_ver %d", r.Stores.Version,
					r.Stores.ConfVer)
			}
			to.Verbose().Item(term.Unmarked, "region %d: version %d, conf_ver %d%s", r.Region,
				r.Epoch.Version, r.Epoch.ConfVer, there)
		}
	}
	on := someStores(m.Stores)
	differ(m.Newer, "with a newer epoch than on "+on+": PD would reject the heartbeats as stale")
	differ(m.Elsewhere, "without a replica on "+on)
	if len(m.Stores) == 0 {
		to.Item(term.Note,
			"to compare the %s of %s with the stores, pass their data directories, too",
			regionCount(m.Regions), d.Dir)
	} else if len(m.Newer)+len(m.Elsewhere) == 0 {
		to.Item(term.OK,
			"no region in %s is newer than on %s (%d are older): PD would work with "+
				"them, too", d.Dir, on, m.Older)
	}
	to.Verbose().Item(term.Note,
		"region-meta has %d regions (%d superseded, %d holes); etcd has "+
			"no record, or an older epoch, of %d of them; highest id %d", m.Regions, m.Superseded,
		m.Holes, m.BeyondEtcd, m.MaxID)
}

// CleanEnd returns the last lines that clean prints: which directories it has changed, and the
// commands to type next.
func CleanEnd(res *clean.Result) *term.Doc {
	d := new(term.Doc)
	var idle, written []*clean.Dir
	for _, dir := range res.Dirs {
		switch dir.State {
		case commit.StateUnchanged:
			idle = append(idle, dir)
		case commit.StateDone:
			written = append(written, dir)
		}
		for _, path := range dir.WrittenAgain {
			d.Line("The server wrote this file again; clean moved it to the undo files, too: %s",
				path)
		}
	}
	why := func(d *clean.Dir) string {
		if d.Kind == "tikv" && len(d.Notes) > 0 {
			return d.Notes[0]
		}
		return "there is no " + movedName(d)
	}
	for _, g := range groupBy(idle, why) {
		d.Line("Nothing to do in %s: %s.", nameDirs(g), why(g[0]))
	}
	// A directory that is neither written nor idle was only previewed.
	if len(written) == 0 && len(idle) < len(res.Dirs) {
		return addDryRunVerdict(d)
	} else if len(written) == 0 {
		d.Verdict(term.OK, "Nothing was written.")
		return d
	}
	d.Result(term.OK, "Done: cleaned %s.", nameDirs(written))
	for _, dir := range written {
		if m := dir.RaftMove; m != nil && m.Setting != "" {
			d.Item(term.Warning, "Start TiKV on %s only with %s. Otherwise it panics again, "+
				"because it cannot move the raft log out of the mount point %s.", dir.Dir, m.Setting,
				m.Complete)
		}
	}
	if written = slices.DeleteFunc(written, movesNothing); len(written) > 0 {
		d.Section("To revert the change, until you start the servers:").
			Line("`undo %D`", mapSlice(written, dirOf))
	}
	for _, dir := range written {
		d.Verbose().Line("The undo files are in %s", dir.UndoDir)
	}
	if slices.ContainsFunc(written, func(d *clean.Dir) bool { return d.Kind == "pd" }) {
		d.Section("For the other steps with PD, before you start TiKV:").
			Line("`inspect --pd-steps PD-DIR… DIR…`")
	}
	return d
}
