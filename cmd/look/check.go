package look

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/check"
)

func (a *App) checkCmd() *cobra.Command {
	var quick, checksums bool
	var safePoint, release, pd string
	cmd := console.Command("check", func(cmd *cobra.Command, args []string) error {
		if quick && checksums {
			return console.Usagef("--quick does not read the data, --checksums reads nothing " +
				"else: give one of them")
		}
		o := check.CheckOptions{Quick: quick || release != "", Checksums: checksums}
		switch {
		case release != "" && checksums:
			return console.Usagef("--checksums does not look at formats: leave out --for")
		case release == "" && pd != "":
			return console.Usagef("--pd needs --for RELEASE")
		case release != "":
			var err error
			if o.For, err = check.NewTarget(a.FS, release, a.Keys.Config, pd); err != nil {
				return err
			}
		}
		return a.check(cmd.Context(), args, o, safePoint)
	})
	cmd.Flags().BoolVar(&quick, "quick", false, "read only what TiKV needs for its start")
	cmd.Flags().BoolVar(&checksums, "checksums", false, "only verify the checksums of all files")
	cmd.Flags().StringVar(&safePoint, "safe-point", "", "GC safe point of the cluster, a `TSO`")
	cmd.Flags().StringVar(&release, "for", "", "tell whether this `release` of TiKV would start")
	cmd.Flags().Var((*console.Directory)(&pd), "pd", "data `directory` of the stopped PD")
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
}

type failedDir struct {
	Dir   string `json:"dir"`
	Error string `json:"error"`
	Next  string `json:"next,omitempty"`
}

func (a *App) check(ctx context.Context, all []string, o check.CheckOptions,
	safePoint string) error {
	dirs, pdDirs := a.splitPD(all)
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	o.Open, o.Threads, o.Joined = a.ReadOptions(), a.Threads, len(dirs) > 1
	a.holesAre = base.ErrProblems
	if safePoint != "" {
		var err error
		if o.SafePoint, err = ParseT("safe-point", safePoint); err != nil {
			return err
		}
	}
	out := struct {
		Stores   []checkedStore   `json:"stores"`
		PD       []checkedPD      `json:"pd,omitempty"`
		Together *checkedTogether `json:"together,omitempty"`
		Failed   []failedDir      `json:"failed"`
	}{Stores: []checkedStore{}, Failed: []failedDir{}}
	var results []*check.CheckResult
	var first error
	var sick []string
	failed := func(dir string, err error) {
		first = cmp.Or(first, err)
		if len(all) > 1 {
			a.PrintError(err)
		}
		out.Failed = append(out.Failed, failedDir{dir, err.Error(), base.Next(err)})
	}
	for _, dir := range dirs {
		o.Meter = new(scan.Meter)
		stop := a.Watch("check", o.Meter)
		r, err := check.Check(ctx, a.FS, dir, o)
		stop()
		if errors.Is(err, base.ErrInterrupted) {
			return err
		}
		if err != nil {
			failed(dir, err)
			continue
		}
		r.Problems = a.copyFirst(r.Problems)
		a.sayDropped(r.Dropped)
		if r.Worst() > problem.Warning {
			sick = append(sick, dir)
		}
		results = append(results, r)
		c := checkedStore{CheckResult: r, Findings: problem.Describe(r.Problems)}
		if len(r.Problems) > 0 {
			c.Worst = r.Worst().String()
		}
		out.Stores = append(out.Stores, c)
		a.Page.Problems(c.Findings)
		if !a.JSON {
			if err := a.Print(checkText(r, len(out.Stores) > 1)); err != nil {
				return err
			}
		}
	}
	unread := len(out.Failed)
	var members []*check.PDResult
	var ofPD []problem.Problem
	for _, dir := range pdDirs {
		c, err := a.checkPD(dir)
		if errors.Is(err, base.ErrInterrupted) {
			return err
		}
		if err != nil {
			failed(dir, err)
			continue
		}
		if !c.Starts {
			sick = append(sick, dir)
		}
		out.PD, members = append(out.PD, c), append(members, c.PDResult)
		if ofPD = append(ofPD, c.Problems...); !a.JSON {
			if err := a.Print(c.text(len(out.Stores)+len(out.PD) > 1)); err != nil {
				return err
			}
		}
	}
	t := &check.Together{More: map[string]uint64{}, NotChecked: []string{}}
	if len(all) > 1 && len(results) > 0 && !o.Checksums {
		if len(dirs) > 1 {
			t = check.CheckTogether(results, unread)
		}
		t.WithPD(members, results)
		out.Together = &checkedTogether{problem.Describe(t.Problems), t.More, t.NotChecked}
		a.Page.Problems(out.Together.Findings)
		if t.Worst() > problem.Warning {
			sick = append(sick, "all of them together")
		}
		if !a.JSON {
			if err := a.Print(togetherText(t, len(results)+len(members))); err != nil {
				return err
			}
		}
	}
	if a.JSON {
		if err := a.PrintJSON(out); err != nil {
			return err
		}
	}
	switch {
	case first != nil && len(all) > 1:
		return &base.Error{Class: console.ClassOf(first), Op: "check",
			Reason: fmt.Sprintf("%d of %d directories could not be checked", len(out.Failed),
				len(all))}
	case first != nil:
		return first
	case len(sick) > 0:
		// PD comes first: the repair of the stores reads it.
		next := PDNext(append(ofPD, t.Problems...), all)
		if next == "" {
			next = nextStep(dirs, results, t.Problems)
		}
		return &base.Error{Class: base.ErrProblems, Op: "check",
			Reason: "there are errors in " + strings.Join(sick, ", "),
			Next:   a.withLookIn(next)}
	}
	return nil
}

// nextStep returns what to do about the errors of some directories, each alone and all together.
func nextStep(dirs []string, results []*check.CheckResult, together []problem.Problem) string {
	var mend []string
	var all []problem.Problem
	for _, r := range results {
		if command := mendCommand(r); command != "" {
			mend = append(mend, command)
		}
		all = append(all, r.Problems...)
	}
	if len(mend) == 1 {
		return mend[0] + "; then check again"
	}
	if len(mend) > 1 && !slices.ContainsFunc(results, func(r *check.CheckResult) bool {
		return mendCommand(r) == "tikv-repair mend "+r.Dir
	}) { // no file is damaged, so recover would change nothing
		return strings.Join(mend, "; ") + "; then check again"
	}
	if len(mend) > 1 { // the copies of a region may complete each other
		return "tikv-repair recover --pd PD-DIR --dry-run " + strings.Join(dirs, " ") +
			"; name all stores that are left"
	}
	for _, p := range together {
		if start, ok := p.(*problem.ClusterStart); ok {
			return problem.Next(start)
		}
	}
	if len(dirs) == 1 && slices.ContainsFunc(all, sharedAndStuck) {
		return "if the whole cluster is down: tikv-repair recover --pd PD-DIR DIR…, with the " +
			"directories of all its stores"
	}
	all = slices.DeleteFunc(append(all, together...), func(p problem.Problem) bool {
		return p.Severity() <= problem.Warning
	})
	next := problem.Next(all[0])
	if slices.ContainsFunc(all, func(p problem.Problem) bool { return problem.Next(p) != next }) {
		return "follow the next step of each problem"
	}
	return next
}

// withLookIn gives the folders of this command to a mend or a recover in a next step.
func (a *App) withLookIn(next string) string {
	for _, dir := range slices.Backward(a.lookIn) {
		for _, command := range []string{"tikv-repair mend ", "tikv-repair recover "} {
			if !strings.Contains(next, " --look-in "+dir+" ") {
				next = strings.Replace(next, command, command+"--look-in "+dir+" ", 1)
			}
		}
	}
	return next
}

// sharedAndStuck tells whether TiKV would not start because of a region that has other replicas.
func sharedAndStuck(p problem.Problem) bool {
	start, ok := p.(*problem.RegionStart)
	return ok && len(start.Others) > 0
}

// mendCommand returns the command that mends the files of a store; "" if that is not what it needs.
func mendCommand(r *check.CheckResult) string {
	files, values := false, false
	for _, p := range r.Problems {
		mend, value := problem.ByMend(p)
		if _, part := p.(*problem.UnreadablePart); part && !mend {
			return "" // mend needs this part, too
		}
		files, values = files || mend && !value && p.Severity() > problem.Warning,
			values || value && p.Severity() > problem.Warning
	}
	switch {
	case r.Tablets:
	case files:
		return "tikv-repair mend " + r.Dir
	case values:
		return "tikv-repair mend --key all " + r.Dir
	}
	return ""
}

func checkText(r *check.CheckResult, follows bool) string {
	var b strings.Builder
	if follows {
		b.WriteByte('\n')
	}
	if r.StoreID == 0 {
		fmt.Fprintf(&b, "%s: the ids of the store and the cluster cannot be read\n", r.Dir)
	} else {
		fmt.Fprintf(&b, "%s: store %d of cluster %d\n", r.Dir, r.StoreID, r.ClusterID)
	}
	problemsText(&b, r.Problems, r.More, r.NotChecked)
	n := r.Counts
	if v := r.Verified; v != nil {
		what := "every checksum is right"
		if len(r.Problems) > 0 {
			what = conclusion(len(r.Problems), r.Worst())
		}
		fmt.Fprintf(&b, "read %d tables, %d blob files, the logs and the raft log: %s\n", n.Files,
			n.BlobFiles, what)
		fmt.Fprintf(&b, "tables and blob files: %s in %.2f s, %.0f MB/s\n",
			console.Bytes(uint64(v.Bytes)), v.Seconds, float64(v.Bytes)/1e6/max(v.Seconds, 1e-6))
		return b.String()
	}
	fmt.Fprintf(&b, "looked at %s, %s", text.Plural(n.Regions, "region", "regions"),
		text.Plural(n.Files, "table", "tables"))
	if n.BlobFiles > 0 {
		fmt.Fprintf(&b, ", %s", text.Plural(n.BlobFiles, "blob file", "blob files"))
	}
	if n.Snapshots > 0 {
		fmt.Fprintf(&b, ", %s", text.Plural(n.Snapshots, "snapshot", "snapshots"))
	}
	if n.ImportFiles > 0 {
		fmt.Fprintf(&b, ", %s to import", text.Plural(n.ImportFiles, "table", "tables"))
	}
	if !r.Quick {
		fmt.Fprintf(&b, ", %s, %s, %s, %s", text.Plural(n.Writes, "write record", "write records"),
			text.Plural(n.Values, "value", "values"), text.Plural(n.Locks, "lock", "locks"),
			text.Plural(n.LogEntries, "log entry", "log entries"))
	}
	b.WriteString(": " + conclusion(len(r.Problems), r.Worst()) + "\n")
	switch {
	case r.Release == "":
	case r.Worst() > problem.Warning:
		fmt.Fprintf(&b, "TiKV %s does not fit this store before the errors are gone\n", r.Release)
	case r.Worst() == problem.Warning:
		fmt.Fprintf(&b, "TiKV %s will open this store; read the warnings first\n", r.Release)
	default:
		fmt.Fprintf(&b, "TiKV %s will open this store, as far as it was checked\n", r.Release)
	}
	return b.String()
}

func conclusion(problems int, worst problem.Severity) string {
	switch {
	case problems == 0:
		return "everything is sound"
	case worst <= problem.Warning:
		return "no errors"
	}
	return "there are errors"
}

// warningsShown bounds the printed warnings of one name; --json lists more. After mend there may be
// many, and they would hide the errors.
const warningsShown = 5

func problemsText(b *strings.Builder, problems []problem.Problem, more map[string]uint64,
	notChecked []string) {
	shown, more := map[string]int{}, maps.Clone(more)
	if more == nil {
		more = map[string]uint64{}
	}
	for _, p := range problems {
		if shown[p.Name()]++; shown[p.Name()] > warningsShown && p.Severity() <= problem.Warning {
			more[p.Name()]++
			continue
		}
		fmt.Fprintf(b, "%s %s", p.Severity(), p.Name())
		if w := p.Where(); w != "" {
			fmt.Fprintf(b, ", %s", w)
		}
		fmt.Fprintf(b, "\n  %s\n  next: %s\n", problem.What(p), problem.Next(p))
	}
	for _, name := range slices.Sorted(maps.Keys(more)) {
		fmt.Fprintf(b, "and %d more %s\n", more[name], name)
	}
	for _, n := range notChecked {
		fmt.Fprintf(b, "not checked: %s\n", n)
	}
}

// togetherText lists the problems that show when stores are compared.
func togetherText(t *check.Together, dirs int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%d directories together\n", dirs)
	problemsText(&b, t.Problems, t.More, t.NotChecked)
	found := conclusion(len(t.Problems), t.Worst())
	if len(t.Problems) == 0 && len(t.NotChecked) > 0 {
		found = "no errors, as far as they were checked"
	}
	fmt.Fprintf(&b, "looked at their regions together: %s\n", found)
	return b.String()
}
