package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// The shape "pasted" plays entire outages. The operator types check, and then pastes the command
// with which each screen ends, until resume has started the servers.
var pasted = shape{name: "pasted"}

// outage is a cluster in which each store had each region.
type outage struct {
	name         string
	stores, left int
	// lag says how long before the outage a store has received the last entry of a table's region.
	lag func(store, table int) time.Duration
	// rewindsTo is the T of an operator who types the README's reset, and no check.
	rewindsTo string
	choices   []choice
}

func (o outage) isLostSite() bool { return o.left < o.stores }

// choice is one way through an outage. edit picks an alternative to the recommended repair.
type choice struct {
	name string
	edit func(repair []string) []string
	// readsAll means that the repair has a T, and no --quick.
	readsAll bool
}

var (
	asPrinted  = choice{name: "as printed", edit: slices.Clone[[]string]}
	keepsAll   = choice{name: "all commits kept", edit: withoutT}
	consistent = choice{name: "`--to-ts consistent`", edit: withConsistentT}
	unhurried  = choice{name: "`--to-ts consistent`, no `--quick`", readsAll: true,
		edit: func(repair []string) []string {
			return slices.DeleteFunc(withConsistentT(repair),
				func(word string) bool { return word == "--quick" })
		}}
)

func withoutT(repair []string) []string {
	if i := slices.Index(repair, "--to-ts"); i >= 0 {
		return slices.Concat(repair[:i], repair[i+2:])
	}
	return slices.Clone(repair)
}

func withConsistentT(repair []string) []string {
	return slices.Insert(withoutT(repair), 1, "--to-ts", "consistent")
}

var outages = []outage{
	{name: "lost2", stores: 3, left: 1, lag: lagAfterLoss,
		choices: []choice{keepsAll, consistent, unhurried}},
	{name: "lost3", stores: 5, left: 2, lag: lagAfterLoss, choices: []choice{keepsAll, consistent}},
	{name: "restore", stores: 3, left: 3, lag: lagOfSnapshots,
		choices: []choice{asPrinted, unhurried}},
	{name: "rewind", stores: 3, left: 3, lag: func(int, int) time.Duration { return 0 },
		rewindsTo: beforeRelease.String(), choices: []choice{asPrinted}},
}

// lagAfterLoss lets all survivors lag in the last busy table, and each in one more.
func lagAfterLoss(store, table int) time.Duration {
	if table == busyTables-1 || table == store {
		return lagOfLastTables
	}
	return 0
}

// lagOfSnapshots puts two seconds between the snapshots. The store of the last one lags, too.
func lagOfSnapshots(store, table int) time.Duration {
	return max(time.Duration(store-1)*2*time.Second, lagAfterLoss(store, table))
}

// route has the commands of one choice.
type route struct {
	outage
	choice   choice
	commands []typed
	// megabytes is the size that BENCH_OLD has asked for. storeBytes is that of one store.
	megabytes  int
	storeBytes int64
	// oldShare is how much of its old rows the busiest host reads; only for a lost site.
	oldShare float64
}

// pasted plays each outage at each size.
func (b *runner) pasted(s shape, _ float64) error {
	wanted := strings.Split(env("BENCH_OUTAGE", "lost2,lost3,restore,rewind"), ",")
	var all []route
	for size := range strings.SplitSeq(env("BENCH_OLD", "2000,20000"), ",") {
		megabytes, err := strconv.Atoi(size)
		if err != nil {
			return fmt.Errorf("BENCH_OLD: %w", err)
		}
		dir, err := b.generateInChild(s.name, megabytes)
		if err != nil {
			return err
		}
		for _, name := range wanted {
			i := slices.IndexFunc(outages, func(o outage) bool { return o.name == name })
			if i < 0 {
				return fmt.Errorf("BENCH_OUTAGE: there is no outage %q", name)
			}
			if b.only == "generate" {
				continue
			}
			routes, err := b.measureOutage(outages[i], dir)
			if err != nil {
				return fmt.Errorf("%s with %d MB: %w", name, megabytes, err)
			}
			for _, r := range routes {
				r.megabytes = megabytes
				b.reportRoute(r)
				all = append(all, r)
			}
		}
	}
	b.noteGoals(all)
	return nil
}

// measureOutage returns the median route of each choice. Only a lost site has a goal for its time,
// so the other outages run once. dir is that of writePasted.
func (b *runner) measureOutage(o outage, dir string) (medians []route, _ error) {
	t := terminal{program: b.ours, self: b.self, home: filepath.Join(b.dir, "work")}
	defer os.RemoveAll(t.home)
	cluster := filepath.Join(dir, o.name)
	storeBytes, err := treeBytes(storeDirs(cluster, 1)[0])
	if err := errors.Join(err, os.RemoveAll(cluster+".txt")); err != nil {
		return nil, err
	}
	runs := make([][]route, len(o.choices))
	for run := 0; run == 0 || o.isLostSite() && run < b.runs; run++ {
		routes, err := t.play(o, cluster)
		if err != nil {
			return nil, err
		}
		for i, r := range routes {
			r.storeBytes = storeBytes
			runs[i] = append(runs[i], r)
		}
	}
	for _, all := range runs {
		slices.SortFunc(all, func(a, b route) int { return cmp.Compare(a.seconds(), b.seconds()) })
		r := all[len(all)/2]
		if o.isLostSite() && !r.choice.readsAll {
			if r.oldShare, err = t.countOldReads(r, dir); err != nil {
				return nil, err
			}
		}
		medians = append(medians, r)
	}
	return medians, nil
}

// countOldReads returns route.oldShare. It plays the route again under strace, unless that has read
// the entire store: then the logs and the recent rows hardly count.
func (t terminal) countOldReads(r route, dir string) (float64, error) {
	if passes := r.passes(r.commands...); passes > 1 {
		return passes, nil
	}
	old := filepath.Join(dir, oldFolder)
	oldBytes, err := tableBytes(old)
	if err != nil {
		return 0, err
	}
	t.oldDB, r.choices = filepath.Join(old, "db"), []choice{r.choice}
	traced, err := t.play(r.outage, filepath.Join(dir, r.name))
	if err != nil {
		return 0, err
	}
	read := busiest(traced[0].commands, func(c cost) int64 { return c.OldRead })
	if read == 0 {
		return 0, errors.New("strace has seen no read of an old SST")
	}
	return float64(read) / float64(oldBytes), nil
}

// play returns a route for each choice of an outage. They share one check, which changes nothing.
// Choices that lead to the same command share its run, too. It appends all screens to a file beside
// dir.
func (t terminal) play(o outage, dir string) (routes []route, err error) {
	screens, err := os.OpenFile(dir+".txt", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, screens.Close()) }()
	op := &operator{terminal: t, outage: o, from: dir, screens: screens}
	checks, repair, err := op.findRepair()
	if err != nil {
		return nil, err
	}
	played := map[string][]typed{}
	for _, c := range o.choices {
		args := c.edit(repair)
		line := fmt.Sprint(slices.Sorted(slices.Values(args)))
		if played[line] == nil {
			if played[line], err = op.repairAndResume(args); err != nil {
				return nil, err
			}
		}
		routes = append(routes, route{outage: o, choice: c,
			commands: slices.Concat(checks, played[line])})
	}
	return routes, nil
}

// operator types the commands of an outage, on copies of the cluster in from.
type operator struct {
	terminal
	outage
	from    string
	screens *os.File
}

// copyCluster links only SSTs: resume would spend time on replacing a linked log.
func (op *operator) copyCluster() error { return cloneWith(os.Link, op.from, op.home, ".sst") }

// enter runs a command that must end with one of some statuses.
func (op *operator) enter(args []string, watch func(string), statuses ...int) (typed, error) {
	done, err := op.run(args, watch)
	shown := fmt.Sprintf("$ tikv-repair %s\n%s\n", strings.Join(args, " "), done.screen)
	if _, writeErr := op.screens.WriteString(shown); err != nil || writeErr != nil {
		return done, errors.Join(err, writeErr)
	}
	if !slices.Contains(statuses, done.status) {
		return done, fmt.Errorf("exit status %d:\n%s", done.status, shown)
	}
	return done, nil
}

// findRepair returns the recommended repair, and the commands that have led to it.
func (op *operator) findRepair() (checks []typed, repair []string, err error) {
	pd := "pd:" + filepath.Join(op.home, "pd")
	var stores []string
	for i, dir := range storeDirs(op.home, op.left) {
		stores = append(stores, hostOf(i+1)+":"+dir)
	}
	if op.rewindsTo != "" {
		return nil, append([]string{"reset", "--to-ts", op.rewindsTo, "--pd", pd}, stores...), nil
	}
	if err := op.copyCluster(); err != nil {
		return nil, nil, err
	}
	const hasFoundErrors = 1
	check, err := op.enter(append([]string{"check", pd}, stores...), func(string) {}, 0,
		hasFoundErrors)
	if err == nil {
		repair, err = printed(check, "recover")
	}
	return []typed{check}, repair, err
}

// repairAndResume agrees to each question. PD starts after the repair, and TiKV when resume asks.
func (op *operator) repairAndResume(args []string) ([]typed, error) {
	if err := op.copyCluster(); err != nil {
		return nil, err
	}
	repair, err := op.enter(append(args, "--yes"), func(string) {}, 0)
	if err != nil {
		return nil, err
	}
	if args, err = printed(repair, "resume"); err != nil {
		return nil, err
	}
	if err := op.skipLaterReadings(); err != nil {
		return nil, err
	}
	pd, err := startPD(op.stores)
	if err != nil {
		return nil, err
	}
	defer pd.Close()
	resume, err := op.enter(append(args, "--yes"), func(line string) {
		if strings.Contains(line, "Start TiKV now") {
			pd.tikvRuns.Store(true)
		}
	}, 0)
	return []typed{repair, resume}, err
}

// printed returns the last line of a screen that offers a command. Alternatives name only flags.
func printed(c typed, command string) ([]string, error) {
	lines := regexp.MustCompile(`(?m)^[ $]*tikv-repair (`+command+` .*)`).
		FindAllStringSubmatch(c.screen, -1)
	if lines == nil {
		return nil, fmt.Errorf("%s prints no %s:\n%s", c.args[0], command, c.screen)
	}
	line := strings.ReplaceAll(lines[len(lines)-1][1], `"${PD_URL:?}"`, "http://"+pdAddress)
	return strings.Fields(line), nil
}

// skipLaterReadings notes that the old data was read. Otherwise resume would read it when the
// cluster serves again, and that is no part of the outage.
func (op *operator) skipLaterReadings() error {
	var u undo.Unread
	dirs := storeDirs(op.home, op.left)
	for i, dir := range dirs {
		u.Dirs = append(u.Dirs, hostOf(i+1)+":"+dir)
	}
	repairs, err := os.ReadDir(filepath.Join(dirs[0], journal.UndoRoot))
	notes := closing.Notes{FS: fsys.NewOS(), Dir: filepath.Join(op.home, ".cache", "tikv-repair")}
	for _, r := range repairs {
		u.RepairID = r.Name()
		err = errors.Join(err, notes.NoteChecked(u, u.Dirs), notes.NoteCompared(u, u.Dirs, nil))
	}
	return err
}
