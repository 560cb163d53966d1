package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

func (a *app) statusCmd() *cobra.Command {
	var typed []string
	cmd := console.Command("status", func(cmd *cobra.Command, args []string) error {
		return a.status(cmd.Context(), args, typed)
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		typed = slices.Clone(args)
		return console.DirArgs(true)(cmd, args)
	}
	return cmd
}

// statuses is the JSON form of the result of status, by directory.
type statuses map[string][]*backup.Backup

// Spell implements console.Advised.
func (all statuses) Spell(spell advice.Speller) {
	for _, repairs := range all {
		for _, b := range repairs {
			b.Spell(spell)
		}
	}
}

// status shows all directories that it can read. If one is left, it fails in the end.
func (a *app) status(ctx context.Context, args, typed []string) error {
	dirs := a.AtAll(a.TryReach(args))
	all := statuses{}
	var stores []storeStatus
	var errs []error
	for i, s := range backup.StatusAll(ctx, dirs) {
		name := dirs[i].Dir()
		switch {
		case base.IsInterrupted(s.Err):
			return s.Err
		case remote.Parse(name).Remote() &&
			slices.ContainsFunc(stores, func(s storeStatus) bool { return s.dir == name }):
			return console.Usagef("%s is given twice", name)
		case s.Err != nil:
			errs = append(errs, s.Err)
		default:
			// Programs look a store up by its absolute path, or by the argument as they gave it.
			all[args[i]], all[typed[i]] = s.Repairs, s.Repairs
		}
		stores = append(stores, storeStatus{name, s.Repairs, s.Mark, s.Err != nil})
	}
	if len(errs) < len(dirs) {
		if err := a.OutputDoc(all, statusDoc(stores)); err != nil {
			return err
		}
	}
	return a.FirstError(errs)
}

// Without --verbose, status prints this much.
const (
	repairsShown = 10
	reasonsShown = 3 // why a repair has stopped, or TiKV does not start
	stepsShown   = 2 // different next steps
)

// storeStatus has the repairs of one directory, the oldest first.
type storeStatus struct {
	dir     string
	repairs []*backup.Backup
	mark    string // says whose panic_mark_file is there, if it belongs to none of the repairs
	unread  bool   // nothing is known of it
}

// current returns the repair that the next step is about; nil if there is none.
func (s storeStatus) current() *backup.Backup {
	for _, b := range slices.Backward(s.repairs) {
		if b.CanUndo || b.Fenced {
			return b
		}
	}
	if len(s.repairs) == 0 {
		return nil
	}
	return s.repairs[len(s.repairs)-1]
}

// phase is how far a store is. The highest phase of all stores decides the verdict and the next
// step, so that status never advises a start while another store is unfinished.
type phase int

const (
	untouched  phase = iota
	undone           // or the repair never began
	final            // done, and the store has changed since
	repaired         // done, and undo is possible
	halfUndone       // undone here, but not known to be undone on the other stores of the plan
	held             // done, but fenced
	unread           // it may be in any phase
	marked           // a panic_mark_file that belongs to no repair
	unfinished
)

var verdicts = map[phase]struct {
	mark   console.Mark
	format string // may name the stores
}{
	untouched:  {console.OK, "no repair was done here, or its backup has been discarded"},
	undone:     {console.OK, "no repair is in place"},
	final:      {console.OK, "the repair of %s is done"},
	repaired:   {console.OK, "the repair of %s is done, and can be undone"},
	halfUndone: {console.Warning, "the repair is undone on %s. Start no TiKV until all are undone"},
	held:       {console.Warning, "the repair of %s is done, but the fence keeps TiKV from starting"},
	unread:     {console.Failed, "the state of %s is unknown. Start no TiKV"},
	marked:     {console.Failed, "panic_mark_file keeps TiKV from starting on %s"},
	unfinished: {console.Failed, "a repair is unfinished on %s. Start no TiKV"},
}

func (s storeStatus) phase(all []storeStatus) phase {
	b := s.current()
	switch {
	case s.unread:
		return unread
	case b != nil && b.Unfinished():
		return unfinished
	case s.mark != "":
		return marked
	case b == nil:
		return untouched
	case b.Fenced:
		return held
	case b.Done() && b.CanUndo:
		return repaired
	case b.Done():
		return final
	case b.Undone() && !onAllStores(b, all):
		return halfUndone
	}
	return undone
}

// onAllStores tells whether all other stores of a plan were given, and have it in the same state.
func onAllStores(b *backup.Backup, all []storeStatus) bool {
	left := slices.Clone(b.OtherStores)
	for _, s := range all {
		for _, o := range s.repairs {
			if o.RepairID == b.RepairID && o.State == b.State {
				left = slices.DeleteFunc(left, func(id uint64) bool { return id == o.StoreID })
			}
		}
	}
	return len(left) == 0
}

// next returns the next step of a store in its phase.
func (s storeStatus) next(p phase, all []storeStatus) advice.Text {
	b := s.current()
	switch {
	case p == marked:
		return advice.Say("read TiKV's log, then: `check %D`", s.dir)
	case b == nil:
		return nil
	case p == undone && b.Undone() && len(b.OtherStores) > 0:
		return advice.Say("start the cluster; to delete the backup: `discard --plan-id %s %D`",
			b.RepairID, s.dir)
	}
	return b.Advice
}

func statusDoc(all []storeStatus) *console.Doc {
	phases, worst := make([]phase, len(all)), untouched
	for i, s := range all {
		phases[i] = s.phase(all)
		worst = max(worst, phases[i])
	}
	var first, others []storeStatus
	for i, s := range all {
		if phases[i] == worst {
			first = append(first, s)
		} else {
			others = append(others, s)
		}
	}
	d := new(console.Doc)
	reasons(d, all)
	d.Gap()
	repairTable(d, append(slices.Clone(first), others...))
	for _, s := range all {
		if b := s.current(); b != nil && len(b.Operations) > 0 {
			operationTable(d.Verbose().Section("Operations of %s on %s", b.RepairID, s.dir), b)
		}
	}
	statusSteps(d, worst, first, all)
	d.Gap()
	v := verdicts[worst]
	d.Verdict(v.mark, "Result: "+v.format+".", look.Stores(len(first), len(all)))
	return d
}

// reasons prints the unread directories, why repairs have stopped, and foreign panic marks.
func reasons(d *console.Doc, all []storeStatus) {
	var lines []string
	for _, s := range all {
		if s.unread {
			d.Line("%s: could not be read", s.dir)
		}
		if b := s.current(); b != nil && b.Error != "" {
			lines = append(lines, fmt.Sprintf("%s: the repair has stopped: %s", s.dir, b.Error))
		}
		if s.mark != "" {
			lines = append(lines, s.dir+": "+s.mark)
		}
	}
	look.SomeLines(d, reasonsShown, lines)
}

// repairTable prints a row for each repair and state, the newest repair of a store first.
func repairTable(d *console.Doc, all []storeStatus) {
	type key struct{ id, to, state string }
	type row struct {
		dirs  []string
		bytes int64
	}
	var order []key
	rows := map[key]*row{}
	for _, s := range all {
		for _, b := range slices.Backward(s.repairs) {
			k := key{b.RepairID, cmp.Or(b.ToTime, "-"), cmp.Or(b.State, "never begun")}
			if b.Fenced {
				k.state += ", fenced"
			}
			if rows[k] == nil {
				order, rows[k] = append(order, k), new(row)
			}
			rows[k].dirs, rows[k].bytes = append(rows[k].dirs, s.dir), rows[k].bytes+b.SavedBytes
		}
	}
	t := d.Table("repair", "back to", "state", "backup", "directories").Right(3)
	t.Limit = repairsShown
	for _, k := range order {
		r := rows[k]
		t.Add(k.id, k.to, k.state, console.Bytes(uint64(r.bytes)), look.SomeDirs(r.dirs))
	}
}

func operationTable(d *console.Doc, b *backup.Backup) {
	d.Line("%s, begun %s, ended %s; %s in the backup", b.Command, cmp.Or(b.Started, "never"),
		cmp.Or(b.Ended, "never"), text.Plural(b.SavedFiles, "file", "files"))
	t := d.Table("id", "region", "kind")
	for _, o := range b.Operations {
		region := "all"
		if o.Region != 0 {
			region = fmt.Sprint(o.Region)
		}
		t.Add(o.ID, region, o.Kind)
	}
}

// statusSteps prints the next step of the stores in the worst phase. Stores whose steps differ only
// in the directory share one, with DIR in its commands.
func statusSteps(d *console.Doc, worst phase, stores, all []storeStatus) {
	type group struct {
		next advice.Text
		dirs []string
	}
	var groups []*group
	for _, s := range stores {
		next := s.next(worst, all)
		if next == nil {
			continue
		}
		i := slices.IndexFunc(groups, func(g *group) bool {
			return anyDir(g.next).String() == anyDir(next).String()
		})
		if i < 0 {
			i, groups = len(groups), append(groups, &group{next: next})
		}
		groups[i].dirs = append(groups[i].dirs, s.dir)
	}
	if worst == halfUndone { // the step is about the other stores, so one is enough
		groups = groups[:1]
	}
	for i, g := range groups {
		to, next := d, g.next
		if i >= stepsShown {
			to = d.Verbose()
		}
		if len(g.dirs) > 1 {
			next = anyDir(next)
		}
		title := "Next"
		switch {
		case len(g.dirs) == len(all) && len(all) > 1:
			title = "Next (DIR is each store)"
		case len(all) > 1 && worst != halfUndone:
			title = "Next, for " + look.SomeDirs(g.dirs)
		}
		look.Steps(to.Section("%s", title), next)
	}
	if n := len(groups) - stepsShown; n > 0 {
		d.Brief().Line("and %d more; --verbose lists all", n)
	}
}

func anyDir(t advice.Text) advice.Text { return t.MapDirs(func(string) string { return "DIR" }) }
