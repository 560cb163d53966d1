package readcmd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file has the command check, which changes no store. It gathers the facts, lets package
// recommend decide, and prints the result.

func (a *App) checkCmd() *cobra.Command {
	var quick, checksums bool
	var safePoint, release, pd string
	cmd := term.Command("check", func(cmd *cobra.Command, args []string) error {
		if quick && checksums {
			return term.Usagef("--quick does not read the data, and --checksums reads nothing " +
				"else: pass only one of them")
		}
		o := datadir.CheckArgs{Quick: quick || release != "", Checksums: checksums,
			Release: release}
		switch {
		case release != "" && checksums:
			return term.Usagef("--checksums does not look at formats: omit --for")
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
	cmd.Flags().BoolVar(&quick, "quick", false, term.QuickHelp)
	cmd.Flags().BoolVar(&checksums, "checksums", false, "only verify the checksums of all files")
	cmd.Flags().StringVar(&safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	cmd.Flags().StringVar(&release, "for", "", "tell whether this `release` of TiKV would start")
	cmd.Flags().Var((*term.OnePlace)(&pd), "pd", "data `directory` of the stopped PD")
	a.StoreFlags(cmd.Flags())
	a.LookInFlag(cmd.Flags())
	return cmd
}

// checkRun has the facts of one run of check, and how they are gathered.
type checkRun struct {
	recommend.Facts
	options        datadir.CheckArgs
	stores         []rpc.Client     // of StoreDirs
	compareOptions compare.Options  // for replicas; they depend on PD
	coverage       compare.Coverage // counts the compared regions
	uncompared     []keyrange.Span
	failures       failures
	silent         bool // the run prints no errors, because only its verdict is wanted
}

// check checks the directories of stores and of PD. It prints their problems, and one next
// step.
func (a *App) check(ctx context.Context, dirs []string, o datadir.CheckArgs,
	safePoint string) (err error) {
	if safePoint != "" {
		if o.SafePoint, err = ParseSafePoint(safePoint); err != nil {
			return err
		}
	}
	dirs = a.WithoutLinks(dirs)
	c := a.prepareCheck(dirs, o)
	defer closeLocal(c.stores)
	// Refuse flags such as --raft-dir if they would apply to several stores of a host.
	if err := a.OneStore(c.StoreDirs); err != nil {
		return err
	}
	// For check, an unreadable sector has the exit status of a problem that it has found.
	a.Opener.BadSectorClass = errs.ErrProblems
	a.estimateReading(ctx, c)
	v, err := a.judge(ctx, c)
	if err != nil {
		return err
	}
	if c.failures.firstErr != nil && len(dirs) == 1 && !a.JSON {
		return c.failures.firstErr
	}
	a.noteReadings(c, v)
	a.EndWith(v.Next)
	if v.Next.ExplainsGone && !a.JSON && !a.Verbose {
		a.Nodes.Cluster.NoteGoneExplained()
	}
	v.Next.Reason = a.Fit(v.Next.Reason) // suggest no flag that the command lacks
	a.SpellSteps(v.Next.Steps)
	out := c.describe(v)
	out.addToPage(a.Page)
	if len(out.Choices) > 1 && !out.OnlineRecovery {
		a.Page.Offer(a.Spell(v.Next.InFull()))
	}
	if err := a.OutputDoc(out, render.CheckDoc(c.Facts, v, c.coverage)); err != nil {
		return err
	}
	return a.exitErrorOfCheck(c, v)
}

// prepareCheck returns a run whose stores the caller must close.
func (a *App) prepareCheck(dirs []string, o datadir.CheckArgs) *checkRun {
	r := recommend.Request{GivenDirs: a.names(dirs), Nodes: a.Nodes, Quick: o.Quick,
		Checksums: o.Checksums, Release: o.Release, HasLookIn: len(a.Opener.LookIn) > 0,
		FlagsSharedWith: func(command string) []hint.Arg { return a.TypedFor(command) }}
	r.StoreDirs, r.PDDirs = a.splitPD(dirs)
	o.Joined, o.Installed = r.IsCluster(), r.Nodes.Installed()
	// Live is set if servers may still run during a check.
	if live := r.Nodes.Live; live != nil && o.Release == "" {
		o.MayRun, o.Running = true, live.Running
	}
	places := a.TryReach(r.StoreDirs)
	for _, p := range places {
		if p.Session == nil {
			o.LocalStores++
		}
	}
	notes := a.ClosingNotes()
	return &checkRun{Facts: recommend.Facts{Request: r, DescribeRelaxed: notes.DescribeRelaxed},
		options: o, stores: a.AtAll(places),
		failures: failures{Failed: []failedDir{}}} // not null in JSON
}

// exitErrorOfCheck returns the error that decides the exit status; nil if the check has passed.
// Told keeps the verdict from being printed twice.
func (a *App) exitErrorOfCheck(c *checkRun, v *recommend.Verdict) error {
	switch err := c.failures.firstErr; {
	case err != nil && len(c.GivenDirs) == 1:
		return err
	case err != nil:
		return a.Told(&errs.Error{Class: term.ClassOf(err), Op: "check", Reason: v.Summary})
	case v.Fails:
		return a.Told(&errs.Error{Class: cmp.Or(c.Nodes.Gone.Class, errs.ErrProblems), Op: "check",
			Reason: v.Summary, Advice: v.Next.Text()})
	}
	return nil
}

// judge gathers the facts of a run, and returns the verdict. It fails only if it is interrupted.
func (a *App) judge(ctx context.Context, c *checkRun) (*recommend.Verdict, error) {
	if err := a.checkPDs(ctx, c); err != nil {
		return nil, err
	}
	// This must come first: it would take the lock of this check for that of a running repair.
	repairs := a.Survey(ctx, a.TryReach(c.GivenDirs), undo.Brief)
	// Each store stays open and locked from its check to the last dry run.
	defer datadir.AskEndCheck.Try(context.WithoutCancel(ctx), c.stores, rpc.Empty{})
	if err := a.checkStores(ctx, c); err != nil {
		return nil, err
	}
	if !c.Checksums && !c.HasRunningStore() {
		c.Location, _ = a.FindLocation(ctx, c.GivenDirs) // reported with the other link errors
	}
	c.LastRepair = undo.StateAt(repairs, c.Location)
	if err := a.checkReplicas(ctx, c); err != nil {
		return nil, err
	}
	dryRuns := &planner{App: a, ctx: ctx, run: c}
	defer dryRuns.close()
	v, err := recommend.Decide(c.Facts, dryRuns)
	if hasNewFacts := a.noteLateFailures(c); hasNewFacts && err == nil {
		v, err = recommend.Decide(c.Facts, dryRuns) // it plans nothing now
	}
	return v, cmp.Or(errs.Interrupted(ctx), err)
}

// noteLateFailures adds the links that have failed at any call to the facts, and a disk of this
// machine that has. Many steps go on after an error, and the advice would then rest on a part of
// the cluster. It returns whether the facts have changed.
func (a *App) noteLateFailures(c *checkRun) (changed bool) {
	for _, s := range a.TryReach(c.GivenDirs) {
		if s.Session != nil && s.Session.LinkError() != nil && !slices.Contains(c.Failed, s.Name) {
			a.noteFailure(c, s.Name, s.Session.LinkError())
			changed = true
		}
	}
	if !c.HasBadSectors && fsys.DiskFails(a.FS) != nil {
		c.HasBadSectors, changed = true, true
	}
	return changed
}

// noteFailure notes a directory that could not be checked.
func (a *App) noteFailure(c *checkRun, dir string, err error) {
	c.Failed = append(c.Failed, dir)
	if engine.FoundNoData(err) {
		c.EmptyDirs = append(c.EmptyDirs, dir)
	}
	a.recordFailure(&c.failures, dir, err, len(c.GivenDirs) > 1 && !c.silent)
}

// checkStores checks each store alone. It fails only if it is interrupted.
func (a *App) checkStores(ctx context.Context, c *checkRun) error {
	c.compareOptions = a.newCompareOptions(c.PD, c.options.SafePoint)
	// Let each store compute the sums of its replicas while it reads them, for the comparison.
	if len(c.StoreDirs) > 1 && !c.Quick {
		c.options.Sums = new(c.compareOptions.Rule())
	}
	a.Track(a.TryReach(c.StoreDirs))
	for _, o := range a.readEnough(ctx, c) {
		c.HasBadSectors = c.HasBadSectors || o.Answer.Holes
		switch {
		case errors.Is(o.Err, errs.ErrInterrupted):
			return o.Err
		case o.Err != nil:
			a.noteFailure(c, o.Dir(), o.Err)
		default:
			c.Stores = append(c.Stores, o.Answer.Result)
		}
	}
	return nil
}

// storeOutcome is the result of the check of one store, or its error.
type storeOutcome = rpc.Outcome[datadir.CheckAnswer]

// askStores lets each store check itself.
func (c *checkRun) askStores(ctx context.Context, args datadir.CheckArgs) []storeOutcome {
	outcomes := datadir.AskCheck.Try(ctx, c.stores, args)
	for i, o := range outcomes {
		if o.Err == nil {
			// This refuses a store of TiFlash. In any other result it notes the ids of TiFlash, so
			// that they do not count as missing stores.
			outcomes[i].Err = o.Answer.Result.KnowTiFlash(c.PD)
		}
	}
	return outcomes
}

// prepareReleaseCheck prepares --for, which asks whether another release of TiKV would start. It
// refuses a wrong release or configuration before any store is read. If pd names a directory, it
// fills o.PD from that member.
func (a *App) prepareReleaseCheck(o *datadir.CheckArgs, dirs []string, pd string) error {
	config := a.Opener.Keys.Config
	if slices.ContainsFunc(dirs, func(dir string) bool { return transport.Parse(dir).Remote() }) {
		config = "" // it is on the hosts
	}
	if _, err := check.NewTarget(a.FS, o.Release, config, o.PD); err != nil {
		return err
	}
	if pd == "" {
		return nil
	}
	place := a.TryReach([]string{pd})[0]
	member, err := describe.AskPDMember(a.Root.Context(), a.At(place))
	if err != nil {
		return err
	}
	o.PD, err = check.ReadTargetPD(member)
	return err
}

// newCompareOptions returns the options with which check compares replicas. stated is the value of
// --safe-point; 0: none.
func (a *App) newCompareOptions(members []*check.PDResult, stated mvcc.TS) compare.Options {
	const exampleRows = 3 // listed for each region that differs
	o := compare.Options{Now: a.Now(), Threads: a.Threads, Rows: exampleRows, SkipDamaged: true}
	o.SafePoint, o.Clock = check.SafePoint(members, stated)
	return o
}

// checkReplicas sets c.Replicas. The stores have computed the checksums of their replicas during
// their own check.
func (a *App) checkReplicas(ctx context.Context, c *checkRun) error {
	stores := c.comparableStores()
	if len(stores) < 2 || !c.ComparesReplicas() {
		return nil
	}
	o := c.compareOptions
	o.Stale = c.mayGCBePastSafePoint()
	if c.options.Quick {
		// Read the rows of no region, and compare only the region records.
		o.Unread = func(region uint64) bool { return true }
	}
	defer datadir.AskCloseReporter.Try(ctx, stores, rpc.Empty{})
	_, err := datadir.AskCompare.All(ctx, stores, c.options.Sums, nil)
	if err == nil {
		var r *compare.Examination
		if r, err = compare.ExamineStores(ctx, stores, o); err == nil {
			c.Replicas.Problems, c.coverage = r.Problems(), r.Coverage()
			c.uncompared = r.ListUncompared()
		}
	}
	if err != nil && !errors.Is(err, errs.ErrInterrupted) {
		c.Replicas.NotChecked = []string{"whether the replicas are equal: " + errs.Reason(err)}
		return nil
	}
	return err
}

// comparableStores returns the stores that know their id, and are in the cluster of the first one.
func (c *checkRun) comparableStores() (stores []rpc.Client) {
	for _, s := range c.Stores {
		if s.StoreID != 0 && s.ClusterID == c.Stores[0].ClusterID {
			stores = append(stores, c.stores[slices.Index(c.StoreDirs, s.Dir)])
		}
	}
	slices.SortFunc(stores, func(a, b rpc.Client) int { return cmp.Compare(a.Dir(), b.Dir()) })
	return stores
}

// mayGCBePastSafePoint tells whether the safe point comes from a directory of PD that is older than
// the stores. GC may have gone further since.
//
// Usually the comparison notices that itself, by commits that are newer than PD. But a rewind may
// have deleted these commits, so the last repair records the fact in OldPD.
func (c *checkRun) mayGCBePastSafePoint() bool {
	isSafePointFromPD := c.options.SafePoint == 0 // the operator has stated none
	return isSafePointFromPD && c.LastRepair.OldPD
}
