package resume

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file finds and writes the state file. Each deployment has one, in the user's cache, and it
// is about the last repair that resume has begun there. A restored copy has the ids of its
// original, for the cluster and for its repairs. So the places of the servers tell whose file it
// is, and not the ids.
//
// There are three exceptions:
//   - With --state, the cache has only a link to that file, so that status finds it.
//   - If the cache is not writable, the file is in the working directory.
//   - Kubernetes keeps the content, too, for a run on another machine: see Launcher.Keep.

// onlyPDPrefix begins the id of a repair of only PD. No store knows that id.
const onlyPDPrefix = "pd-"

func (m *savedState) isOfOnlyPD() bool { return strings.HasPrefix(m.PlanID, onlyPDPrefix) }

// The names of state files. The working directory may have other files of the operator.
var (
	nameInCache   = regexp.MustCompile(`^resume-.*\.json$`)
	nameInWorkDir = regexp.MustCompile(`^resume-\d+(-[0-9a-f]{12})?\.json$`)
)

// owner is what a command knows of its servers before PD has answered. Each field may be empty.
type owner struct {
	deployment string
	dirs       []string
	url        string
	repairID   string
	hasMoved   bool
}

// fileName returns the name of a new state file.
func (o owner) fileName(cluster uint64) string {
	place := o.deployment
	if place == "" {
		place = fmt.Sprint(o.url, o.dirs)
	}
	hash := sha256.Sum256([]byte(place))
	return fmt.Sprintf("resume-%d-%x.json", cluster, hash[:6])
}

// isAt tells whether a state was written for these servers.
func (o owner) isAt(m *savedState) bool {
	switch {
	case o.deployment != "" && m.Deployment != "":
		return o.deployment == m.Deployment
	case slices.ContainsFunc(m.Dirs, func(dir string) bool { return slices.Contains(o.dirs, dir) }):
		return true
	}
	// Through a tunnel, a copy and its original can have the same URL.
	isCopy := o.hasMoved || m.OldStores != nil
	return slices.Contains(m.Flags, hint.Flag{Name: "pd-url", Value: o.url}) &&
		(!isCopy || len(o.dirs) == 0 || m.PlanID == o.repairID)
}

// mayBeAt is for a command that knows only the directories, or only the URL. These may have other
// names in the state. The id of the repair then decides, unless one side is a copy.
func (o owner) mayBeAt(m *savedState) bool {
	switch {
	case m.Flags == nil: // the state names no place at all
		return true
	case o.deployment != "" && m.Deployment != "", o.hasMoved, m.OldStores != nil:
		return false
	}
	knowsBoth := o.url != "" && len(o.dirs) > 0 && len(m.Dirs) > 0
	return !knowsBoth && m.PlanID == o.repairID
}

// choose returns the one of two states that counts. Each may be nil.
func (o owner) choose(a, b *savedState) *savedState {
	rank := func(m *savedState) int {
		switch {
		case m.Finished == "" && m.isOfOnlyPD(): // it has come after the repair of the stores
			return 3
		case m.PlanID == o.repairID:
			return 2
		case m.Finished == "": // it has the old settings of PD
			return 1
		}
		return 0
	}
	switch {
	case a == nil || b == nil:
		return cmp.Or(a, b)
	case a.PlanID != b.PlanID && rank(b) > rank(a),
		a.PlanID == b.PlanID && a.Finished == "" && (b.Done > a.Done || b.Finished != ""):
		return b
	}
	return a
}

// stateFile is a state, and the place where it was found.
type stateFile struct {
	*savedState
	path string
	// target is the file of --state, if path has only a link to it.
	target string
}

// stateFiles is the part of a run that knows where its state is.
type stateFiles struct {
	// files are all state files, and given is the content of --state. loadState keeps only the
	// files that this run replaces.
	files []stateFile
	given *savedState
	// beforePD stands in for run.saved until PD has answered.
	beforePD *savedState
	// foundIn is the file from which the run continues.
	foundIn string
	// inCache and inWorkDir are the two paths of the deployment's file. inCache is "" without a
	// cache, and inWorkDir with --state.
	inCache, inWorkDir string
	// hasWritten is set by the first writeState.
	hasWritten bool
}

// link is the content of the file in the cache, if the operator has chosen another one.
type link struct {
	Target string `json:"state_file"`
}

// listStates reads the state files in a directory. It passes the error of each unreadable one to
// warn, because that file may have the old settings of PD.
func listStates(fs fsys.FS, dir string, name *regexp.Regexp, warn func(error)) (all []stateFile) {
	if dir == "" {
		return nil
	}
	names, _ := fs.List(dir) // it need not exist
	for _, n := range slices.Sorted(slices.Values(names)) {
		if !name.MatchString(n) {
			continue
		}
		f, to := stateFile{path: path.Join(dir, n)}, link{}
		b, err := fsys.ReadJSONText(fs, f.path, journal.MaxPlanFile)
		if err == nil && json.Unmarshal(b, &to) == nil && to.Target != "" {
			f.target = to.Target
			f.savedState, err = readState(fs, f.target)
		} else if err == nil {
			f.savedState, err = parseState(f.path, b)
		}
		if err != nil {
			warn(err)
		} else if f.savedState != nil {
			all = append(all, f)
		}
	}
	return all
}

// selectOwn returns the files that belong to the owner.
func (o owner) selectOwn(all []stateFile) []stateFile {
	keep := func(belongs func(*savedState) bool) []stateFile {
		return slices.DeleteFunc(slices.Clone(all),
			func(f stateFile) bool { return !belongs(f.savedState) })
	}
	if own := keep(o.isAt); len(own) > 0 {
		return own
	}
	return keep(o.mayBeAt)
}

func (r *run) owner() owner {
	return owner{deployment: r.Deployment, dirs: slices.Concat(r.Dirs, r.ResultDirs),
		url: r.pd.URL(), repairID: cmp.Or(r.planned.ID, r.Cluster.RepairID),
		hasMoved: r.Location.HasMoved()}
}

// readStates sets r.files, r.given and r.beforePD.
func (r *run) readStates() (err error) {
	warn := func(err error) { r.Say("warning: %v", err) }
	r.files = append(listStates(r.fs, r.Cache, nameInCache, warn),
		listStates(r.fs, ".", nameInWorkDir, warn)...)
	if r.State != "" {
		r.given, err = readState(r.fs, r.State)
	}
	r.beforePD, _ = r.chooseState(r.owner().selectOwn(r.files))
	return err
}

// chooseState returns the state that counts among some files, that of --state, and the one that the
// deployment has kept. file is zero unless it is among files.
func (r *run) chooseState(files []stateFile) (m *savedState, file stateFile) {
	o := r.owner()
	m = r.given
	for _, f := range files {
		if m = o.choose(m, f.savedState); m == f.savedState {
			file = f
		}
	}
	if r.Launcher != nil {
		m = o.choose(m, parseKept(r.Launcher.Kept))
	}
	return m, file
}

// loadState sets r.saved and r.State, as soon as PD has told the id of its cluster. The state of
// another cluster counts only if it is about the repair of these stores: PD is then the wrong one.
func (r *run) loadState(cluster uint64) {
	o := r.owner()
	r.files = o.selectOwn(slices.DeleteFunc(r.files, func(f stateFile) bool {
		if f.ClusterID == 0 && path.Base(f.path) == olderStateFile(cluster) {
			f.ClusterID = cluster
		}
		return f.ClusterID != cluster && f.PlanID != o.repairID
	}))
	var file stateFile
	r.saved, file = r.chooseState(r.files)
	r.beforePD = nil
	r.files = slices.DeleteFunc(r.files, func(f stateFile) bool { // these have other old settings
		return f.Finished == "" && f.PlanID != r.saved.PlanID
	})
	r.State = cmp.Or(r.State, file.target)
	if r.Cache != "" {
		r.inCache = path.Join(r.Cache, o.fileName(cluster))
	}
	if r.State == "" {
		r.inWorkDir = o.fileName(cluster)
		r.State = cmp.Or(r.inCache, r.inWorkDir)
	}
	r.foundIn = cmp.Or(file.target, file.path, r.State)
}

// writeState writes the state file, and then deletes the files that it replaces.
func (r *run) writeState(content []byte) error {
	if r.State == r.inCache {
		if err := r.writeToCache(content); err != nil {
			if errs.IsInterrupted(err) || r.hasWritten {
				return err
			}
			r.warnOfCache(err)
			r.State = r.inWorkDir
		}
	}
	if r.State != r.inCache {
		if err := fsys.ReplaceFile(r.fs, r.State, ".tmp", content, ""); err != nil {
			return err
		}
	}
	if r.hasWritten {
		return nil
	}
	r.hasWritten = true
	if r.inWorkDir == "" && r.inCache != "" && r.State != r.inCache {
		if err := r.writeLink(); err != nil {
			r.warnOfCache(err)
		}
	}
	for _, f := range r.files {
		if f.path != r.inCache && !fsys.SameDir(r.fs, f.path, r.State) {
			_ = r.fs.Remove(f.path) // if it stays, the state that has come further still counts
		}
	}
	return nil
}

func (r *run) writeToCache(content []byte) error {
	if err := r.fs.MkdirAll(r.Cache, 0o700); err != nil {
		return errs.IO("create", r.Cache, err)
	}
	return fsys.ReplacePrivate(r.fs, r.inCache, ".tmp", content)
}

func (r *run) writeLink() error {
	target, err := fsys.Abs(r.State)
	if err != nil {
		return err
	}
	content, _ := json.Marshal(link{target}) // plain data
	return r.writeToCache(content)
}

func (r *run) warnOfCache(err error) {
	r.Say("warning: %v. If resume is interrupted, status will not know that: run the same "+
		"command again, in this directory", err)
}

// FindUnfinished returns the command that continues an unfinished resume of some stores; nil if
// there is none.
func FindUnfinished(fs fsys.FS, cache string, repair undo.State, stores []string) hint.Message {
	o := owner{dirs: stores, repairID: repair.RepairID, hasMoved: repair.Location.HasMoved()}
	var m *savedState
	for _, f := range o.selectOwn(listStates(fs, cache, nameInCache, func(error) {})) {
		m = o.choose(m, f.savedState)
	}
	if m == nil || m.Finished != "" {
		return nil
	}
	// The stores no longer have the repair of this state, or have a newer one.
	isCurrent := m.PlanID == repair.RepairID && repair.Phase != undo.Undone
	if !isCurrent && !m.isOfOnlyPD() {
		return nil
	}
	return hint.Say("`resume %s %D`", hint.FlagArgs(m.Flags...), stores) // as the first run
}

// flagsForPD returns the flags with which a run in any directory reaches the PD of this one.
func (r *run) flagsForPD() []hint.Flag {
	flags := []hint.Flag{{Name: "pd-url", Value: r.pd.URL()}}
	for _, f := range []hint.Flag{{Name: "cacert", Value: r.CACert},
		{Name: "cert", Value: r.Cert}, {Name: "key", Value: r.Key}} {
		if file, err := fsys.Abs(f.Value); err == nil && f.Value != "" {
			flags = append(flags, hint.Flag{Name: f.Name, Value: file})
		}
	}
	return flags
}

// parseKept decodes the state that a deployment has kept; nil if it is missing or does not decode.
func parseKept(state []byte) *savedState {
	m, _ := parseState("", state)
	return m
}

// ResultOf returns the result of an earlier run, from the state that a deployment has kept. It
// returns nil unless that run has finished.
func ResultOf(state []byte) *Result {
	m := parseKept(state)
	if m == nil || m.Finished == "" {
		return nil
	}
	return &Result{State: StateDone, ClusterID: m.ClusterID, Steps: m.Steps,
		Left: m.stepsForPeople(), LossSummary: m.Loss}
}
