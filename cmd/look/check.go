package look

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/page"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/examine"
	"github.com/tikv-repair/tikv-repair/internal/choice"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/backup"
	"github.com/tikv-repair/tikv-repair/scan/check"
)

// This file drives the command check, which changes no store. It has four steps:
//   - checkEach checks each directory alone. For a store, checkStore does that on its host.
//   - checkTogether compares the stores with each other, and with PD.
//   - diagnose, or diagnoseStore for a single store, rehearses a repair in a silent dry run.
//   - App.check prints the problems, and the one command that the operator should run next.

func (a *App) checkCmd() *cobra.Command {
	var quick, checksums bool
	var safePoint, release, pd string
	cmd := console.Command("check", func(cmd *cobra.Command, args []string) error {
		if quick && checksums {
			return console.Usagef("--quick does not read the data, --checksums reads nothing " +
				"else: give one of them")
		}
		o := checkArgs{Quick: quick || release != "", Checksums: checksums, Release: release}
		switch {
		case release != "" && checksums:
			return console.Usagef("--checksums does not look at formats: leave out --for")
		case release == "" && pd != "" && !slices.Contains(args, pd):
			// Without --for, --pd is only one more directory to check.
			args = append([]string{pd}, args...)
		case release != "":
			if err := a.prepareReleaseCheck(&o, args, pd); err != nil {
				return err
			}
		}
		return a.check(cmd.Context(), args, o, safePoint)
	})
	cmd.Flags().BoolVar(&quick, "quick", false, console.QuickHelp)
	cmd.Flags().BoolVar(&checksums, "checksums", false, "only verify the checksums of all files")
	cmd.Flags().StringVar(&safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	cmd.Flags().StringVar(&release, "for", "", "tell whether this `release` of TiKV would start")
	cmd.Flags().Var((*console.OnePlace)(&pd), "pd", "data `directory` of the stopped PD")
	a.StoreFlags(cmd.Flags())
	a.LookInFlag(cmd.Flags())
	return cmd
}

// checkedStore is the JSON form of one result.
type checkedStore struct {
	*check.CheckResult
	Worst    string         `json:"worst_severity,omitempty"` // absent without a problem
	Findings []problem.JSON `json:"findings"`
}

// checkedTogether is the JSON form of the problems that show when stores are compared.
type checkedTogether struct {
	Findings   []problem.JSON    `json:"findings"`
	More       map[string]uint64 `json:"more_findings"`
	NotChecked []string          `json:"not_checked"`
	examine.Coverage
}

// checkOutput is the result of check for --json.
type checkOutput struct {
	Stores   []checkedStore   `json:"stores"`
	PD       []checkedPD      `json:"pd,omitempty"`
	Together *checkedTogether `json:"together,omitempty"`
	// State is nil unless the last repair is mixed.
	State *backup.State `json:"cluster_state,omitempty"`
	// Choices are the ways to run recover, if the cluster needs it. The advised one is the last.
	Choices []choice.JSON `json:"choices,omitempty"`
	// Steps are for people, if a server cannot start although no store needs a repair.
	Steps []restart.Step `json:"steps,omitempty"`
	// failures has the directories that could not be checked (Failed), and the first such error.
	failures
}

// checkRun is the working state of one run of check, in the order in which the steps fill it.
type checkRun struct {
	checkOutput

	// From the command line:
	givenDirs         []string
	storeDirs, pdDirs []string // givenDirs, divided by kind
	deployment        Nodes    // empty without --tiup and --kube
	options           checkArgs
	hasLookInFlag     bool
	// flagsSharedWith returns the flags of this run that another command has, too.
	flagsSharedWith func(command string) []advice.Arg
	early           bool // this is the silent, quick check before a long one

	// From each directory alone:
	emptyDirs      []string        // the directories among Failed that have no data
	hasBadSectors  bool            // on the disk of any store
	compareOptions compare.Options // for replicas; they depend on PD
	lastRepair     backup.State

	// From the comparison of the directories:
	crossCheck check.Together   // the problems between them
	coverage   examine.Coverage // counts the compared regions
	setup      setupFindings

	// From the rehearsals. A run rehearses at most one of recover, mend and tombstone.
	diagnosis          // the missing stores, and the rehearsed recover
	rehearsedMend      *mendRehearsal
	rehearsedTombstone *tombstoneRehearsal
}

// Spell implements console.Advised.
func (c *checkRun) Spell(spell advice.Speller) {
	for _, s := range c.Stores {
		problem.Spell(spell, s.Findings)
	}
	for _, p := range c.PD {
		problem.Spell(spell, p.Findings)
	}
	for i := range c.Choices {
		j := &c.Choices[i]
		spell.Respell(&j.Advice, &j.Command)
		problem.Spell(spell, j.Refusals, j.Accepts)
	}
	if c.Together != nil {
		problem.Spell(spell, c.Together.Findings)
	}
}

// check checks the directories of stores and of PD. It prints their problems, and one next
// step.
func (a *App) check(ctx context.Context, dirs []string, o checkArgs, safePoint string) error {
	c, err := a.prepareCheck(dirs, o, safePoint)
	if err != nil {
		return err
	}
	// Before a long check, run a quick one, and say at once if the cluster needs recover.
	if err := a.adviseEarly(ctx, c); err != nil {
		return err
	}
	if err := a.inspectAll(ctx, c); err != nil {
		return err
	}
	// c.firstErr is the error of the first directory that could not be checked.
	if c.firstErr != nil && len(dirs) == 1 && !a.JSON {
		return c.firstErr
	}
	c.compareWithDeployment()
	next := c.next()
	c.addSetupProblems()
	c.addToPage(a.Page)
	next.text = a.Fit(next.text) // suggest no flag that the command lacks
	// DiskFails knows only this machine. hasBadSectors also covers other hosts.
	if c.hasBadSectors || base.DiskFails(a.FS) != nil {
		next = nextStep{} // reportFailingDisk gives the advice
	}
	c.Choices, c.Steps = next.choices, next.steps
	if len(c.Choices) > 1 {
		a.Page.Offer(a.Spell(next.text))
	}
	if err := a.OutputDoc(c, c.doc(next)); err != nil {
		return err
	}
	return a.exitErrorOfCheck(c, next, len(dirs))
}

func (a *App) prepareCheck(dirs []string, o checkArgs, safePoint string) (*checkRun, error) {
	c := &checkRun{}
	c.Stores, c.Failed = []checkedStore{}, []failedDir{} // not null in JSON
	c.storeDirs, c.pdDirs = a.splitPD(dirs)
	// Refuse flags such as --raft-dir if they would apply to several stores of a host.
	if err := a.OneStore(c.storeDirs); err != nil {
		return nil, err
	}
	// For check, an unreadable sector has the exit status of a problem that it has found.
	a.badSectorClass = base.ErrProblems
	c.givenDirs, c.deployment = a.names(dirs), a.Nodes
	o.Joined = c.isCluster(o.Release) // the results of the stores will be compared
	o.Installed = c.findInstalled()
	// Live is set if servers may still run during a check.
	if live := c.deployment.Live; live != nil && o.Release == "" {
		o.MayRun, o.Running = true, live.Running
	}
	if safePoint != "" {
		var err error
		if o.SafePoint, err = ParseSafePoint(safePoint); err != nil {
			return nil, err
		}
	}
	c.options, c.flagsSharedWith, c.hasLookInFlag = o, a.TypedFor, len(a.lookIn) > 0
	return c, nil
}

// exitErrorOfCheck returns the error that decides the exit status; nil if the check has passed.
func (a *App) exitErrorOfCheck(c *checkRun, next nextStep, dirCount int) error {
	// Told keeps the verdict from being printed twice. Gone.Class is set if
	// a node of the deployment is silent or empty. That fails the check, even if all other nodes
	// are sound.
	switch mark, verdict := c.verdict(); {
	case c.firstErr != nil && dirCount == 1:
		return c.firstErr
	case c.firstErr != nil:
		return a.Told(&base.Error{Class: console.ClassOf(c.firstErr), Op: "check", Reason: verdict})
	case mark == console.Failed || c.deployment.Gone.Class != nil,
		// Without a deployment, the operator may have given only some of the directories.
		c.noQuorum && c.hasDeployment() && !c.deployment.Excluded:
		return a.Told(&base.Error{Class: cmp.Or(c.deployment.Gone.Class, base.ErrProblems),
			Op:     "check",
			Reason: verdict, Advice: next.text})
	}
	return nil
}

// isCluster tells whether the directories are judged as a cluster, and not as one store alone.
func (c *checkRun) isCluster(release string) bool {
	switch {
	case len(c.storeDirs) > 1:
		return true
	case release != "": // --for only asks whether that release of TiKV would open this store
		return false
	case len(c.pdDirs) > 0:
		return true
	// The deployment has no other server.
	case len(c.deployment.Stores) == 1 && len(c.deployment.PDs) == 0:
		return true
	case c.deployment.Live != nil: // PD may run, or other nodes may be gone
		return c.deployment.Live.PDRuns || c.deployment.Gone.Class != nil
	}
	return false
}

// hasDeployment tells whether the stores come from --tiup or --kube.
func (c *checkRun) hasDeployment() bool { return c.deployment.Stores != nil }

// checksOnlySomeNodes tells whether the operator has named only some stores of a deployment.
func (c *checkRun) checksOnlySomeNodes() bool { return len(c.deployment.Stores) > len(c.storeDirs) }

// isNarrowCheck tells whether the run only verifies checksums, or only asks whether another release
// of TiKV would start.
func (c *checkRun) isNarrowCheck() bool { return c.options.Checksums || c.options.Release != "" }

// hasUncheckedData tells whether a directory could not be checked, and is not just empty.
func (c *checkRun) hasUncheckedData() bool { return len(c.Failed) > len(c.emptyDirs) }

// awaitsResume tells whether the last repair is done, and the cluster waits for the command resume.
func (c *checkRun) awaitsResume() bool { return c.lastRepair.Next.Suggests("resume") }

// isSingleStore tells whether check got one directory, and has read a store there.
func (c *checkRun) isSingleStore() bool { return len(c.givenDirs) == 1 && len(c.Stores) == 1 }

// inspectAll fills in the result of a check. It fails only if it is interrupted.
func (a *App) inspectAll(ctx context.Context, c *checkRun) error {
	defer a.noteCutLinks(c)
	members, err := a.checkEach(ctx, c)
	if err != nil {
		return err
	}
	c.lastRepair = a.State(ctx, a.TryReach(c.givenDirs))
	if c.lastRepair.Mixed() {
		c.State = &c.lastRepair
	}
	switch {
	case len(c.Stores) == 0:
		a.readClusterOfPD(c)
		return nil
	case len(c.givenDirs) == 1 && !c.options.Joined:
		return a.diagnoseStore(ctx, c)
	case c.options.Checksums:
		return a.diagnose(ctx, c)
	}
	return a.checkTogether(ctx, c, members)
}

// noteCutLinks counts a directory as not checked if its link has failed at any call. Many steps of
// check go on after an error, and their advice would then rest on a part of the cluster.
func (a *App) noteCutLinks(c *checkRun) {
	for _, s := range a.TryReach(c.givenDirs) {
		isNoted := slices.ContainsFunc(c.Failed, func(f failedDir) bool { return f.Dir == s.Name })
		if s.Session != nil && s.Session.LinkError() != nil && !isNoted {
			a.noteFailure(c, s.Name, s.Session.LinkError())
		}
	}
}

// addToPage gives all problems to the page of --html.
func (c *checkRun) addToPage(p *page.Page) {
	for _, member := range c.PD {
		p.Problems(member.Findings)
	}
	for _, s := range c.Stores {
		p.Problems(s.Findings)
	}
	if c.Together != nil {
		p.Problems(c.Together.Findings)
	}
}

// noteFailure notes a directory that could not be checked.
func (a *App) noteFailure(c *checkRun, dir string, err error) {
	if check.FoundNoData(err) {
		c.emptyDirs = append(c.emptyDirs, dir)
	}
	a.recordFailure(&c.failures, dir, err, len(c.givenDirs) > 1 && !c.early)
}

// checkEach checks each directory alone. It fails only if it is interrupted.
func (a *App) checkEach(ctx context.Context, c *checkRun) ([]*check.PDResult, error) {
	members, err := a.checkPDs(c)
	if err != nil {
		return nil, err
	}
	c.compareOptions = a.newCompareOptions(members, c.options.SafePoint)
	// Let each store compute the sums of its replicas while it reads them, for the comparison.
	if len(c.storeDirs) > 1 && !c.options.Quick {
		c.options.Sums = new(c.compareOptions.Rule())
	}
	stores := a.TryReach(c.storeDirs)
	a.Track(stores)
	for _, o := range askCheck.Try(ctx, a.AtAll(stores), c.options) {
		switch {
		case errors.Is(o.Err, base.ErrInterrupted):
			return nil, o.Err
		case o.Err != nil:
			a.noteFailure(c, o.Dir(), o.Err)
		default:
			c.takeSetupProblems(o.Answer.result)
			r := describeStore(o.Answer.result)
			c.hasBadSectors = c.hasBadSectors || o.Answer.Holes
			c.Stores = append(c.Stores, r)
		}
	}
	a.refuseTiFlash(c, members)
	return members, nil
}

// checkTogether compares the directories. It fails only if it is interrupted.
func (a *App) checkTogether(ctx context.Context, c *checkRun, members []*check.PDResult) error {
	var results []*check.CheckResult
	for _, s := range c.Stores {
		results = append(results, s.CheckResult)
	}
	crossCheck := &c.crossCheck
	*crossCheck = check.Together{More: map[string]uint64{}, NotChecked: []string{}}
	if c.options.Joined {
		*crossCheck = *check.CheckTogether(results, len(c.storeDirs)-len(results))
		// Running stores were read at different moments, so their differences mean nothing. Keep
		// only the problems about missing stores.
		if c.hasRunningStore() {
			crossCheck.Problems = slices.DeleteFunc(crossCheck.Problems,
				func(p problem.Problem) bool { return !isAboutMissing(p) })
		} else if err := a.checkReplicas(ctx, c, crossCheck); err != nil {
			return err
		}
	}
	if c.deployment.Live.hasRunningPD() {
		crossCheck.NotChecked = append(crossCheck.NotChecked, "the files of PD: it runs")
	} else {
		// WithPD adds the problems between PD and the stores.
		crossCheck.WithPD(c.setOtherPDsAside(members), results)
	}
	if err := a.diagnose(ctx, c); err != nil {
		return err
	}
	a.noteRelaxedReplicas(c)
	if c.unfit != nil { // the rehearsed plan would change stores that have a quorum
		crossCheck.Add(c.unfit)
	}
	c.Together = &checkedTogether{problem.Describe(crossCheck.Problems), crossCheck.More,
		crossCheck.NotChecked, c.coverage}
	return nil
}

// checkPDs checks the directories of PD. It fails only if it is interrupted.
func (a *App) checkPDs(c *checkRun) (members []*check.PDResult, _ error) {
	for _, dir := range a.TryReach(c.pdDirs) {
		r, err := a.checkPD(dir)
		switch {
		case errors.Is(err, base.ErrInterrupted):
			return nil, err
		case err != nil:
			a.noteFailure(c, dir.Name, err)
		default:
			c.PD, members = append(c.PD, r), append(members, r.PDResult)
		}
	}
	return members, nil
}
