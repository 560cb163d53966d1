package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// Problems returns all problems of a repair, each once, the worst first.
func Problems(sum *repair.Overview) []problem.Record {
	var lists [][]problem.Record
	if sum.Plan != nil { // a mend can refuse before it has one
		lists = append(lists, sum.Plan.Problems)
	}
	for _, r := range sum.Stores {
		lists = append(lists, r.Problems)
	}
	if sum.Loss != nil {
		lists = append(lists, sum.Loss.Listed)
	}
	return mergeProblems(lists...)
}

// Cluster is the preview of recover, reset and plan.
func (r CommandInfo) Cluster(sum *repair.Overview) *term.Doc {
	p, all, loss := sum.Plan, Problems(sum), r.summarizeCluster(sum)
	problems := r.classify(all)
	for _, store := range sum.Stores {
		problems.damage = append(problems.damage, notIn(all, repairedDamage(store))...)
		problems.notes = append(problems.notes, notIn(all, lostRecords(store))...)
	}
	return r.fitToScreen(func(s *screen) {
		s.isRefused = len(problems.blocking) > 0
		s.addTitle(p, MissingStores(all))
		s.addReplaced()
		s.addDamage(problems.damage)
		d := s.Section("Changes")
		s.addChanges(d, p)
		addKeptCounters(d, p)
		addLocks(d, logicalCounts(sum.Loss))
		addRestoredRecords(d, sum.Stores...)
		if n := p.Summary.Healthy; n > 0 {
			d.Item(term.Unmarked, "%s unchanged", regionCount(n))
		}
		s.addChecks(sum, problems)
		for _, store := range sum.Stores {
			addStoreDetails(s.Verbose(), store)
		}
		if !s.showsOnlyRefusal() {
			s.addTasks(p, loss)
		}
		// The loss comes last, so that it is in sight at the question, and still above the result.
		section := s.addLoss(p, loss, sum.Loss)
		if !s.showsOnlyRefusal() {
			addRowsFile(section, p, sum.DeletedRows, sum.Dirs)
			s.explainT(section, p)
		}
		s.addTransactions(p)
		if !s.showsOnlyRefusal() {
			s.addRecommendation(&s.Doc, p)
		}
		s.addErrors(problems.blocking)
		s.addPlanSummary(sum)
	})
}

// NotePreview keeps the result from repeating the loss that the preview of sum has just shown.
func (r *CommandInfo) NotePreview(sum *repair.Overview) {
	if !r.Quiet && !r.Format.Verbose {
		r.previewed = &previewedLoss{ShortLoss(r.summarizeCluster(sum)),
			recoverypoint.Verdict(sum.Plan.Verdict())}
	}
}

// addTransactions adds the verdict on transactions, for a preview.
func (s *screen) addTransactions(p *plan.Plan) {
	s.Gap()
	const inPreview = ""
	s.addTxnVerdict(&s.Doc, p, inPreview)
}

// explainT says why --to-ts consistent has chosen its T. SetBy is the sign of a lagging replica
// that has decided it. If that lag has made no known transaction partial, --verbose also offers the
// command without a rewind. It adds nothing for a T that the operator has typed.
func (s *screen) explainT(d *term.Doc, p *plan.Plan) {
	if !p.Consistent || p.ToTS == 0 || p.Consistency == nil || p.Consistency.SetBy == nil {
		return
	}
	lag := p.Consistency.SetBy
	d.Line("Recovery point: %s.", recoverypoint.Sign(lag))
	if lag.PartialCount > 0 {
		d.Line("Without the rewind, at least %s partially committed.",
			humanize.Count(lag.PartialCount, "transaction is", "transactions are"))
	} else if _, differs := choice.RecommendInstead(p); !differs && s.WithT != nil {
		d.Line("Only the rewind removes undetected partial transactions.")
		const noRewind = ""
		d.Verbose().Line("To keep all commits, and accept that risk:")
		d.Verbose().Command("%s", s.WithT(noRewind))
	}
}

// notIn returns the problems that a list lacks.
func notIn(list, problems []problem.Record) []problem.Record {
	return slices.DeleteFunc(slices.Clone(problems), func(p problem.Record) bool {
		return slices.ContainsFunc(list, func(q problem.Record) bool { return p.ID() == q.ID() })
	})
}

func (s *screen) addReplaced() {
	switch {
	case s.Replaces == "":
	case s.IsStillInPlace:
		s.Line("The real run first undoes %s, and plans from the original stores. This preview "+
			"has only the changes on top of that repair.", s.Replaces)
	default:
		s.Line("%s is undone. This plan starts from the original stores, and replaces it.",
			s.Replaces)
	}
}

func (s *screen) addTitle(p *plan.Plan, missing []uint64) {
	what := storeCount(len(p.Stores))
	var gone []string
	if len(p.FailedStores) > 0 {
		gone = append(gone, "lost: "+joinFirst(p.FailedStores, storesNamed))
	}
	if len(missing) > 0 {
		gone = append(gone, "missing: "+joinFirst(missing, storesNamed))
	}
	if len(gone) > 0 {
		what = fmt.Sprintf("%d of %d stores (%s)", len(p.Stores),
			len(p.Stores)+len(p.FailedStores)+len(missing), strings.Join(gone, "; "))
	}
	if p.ToTS != 0 {
		what += fmt.Sprintf(", back to T = %s (%s)", p.ToTime, p.ToTS)
	}
	s.Title("Recover %s", what)
	if p.ClusterID == 0 {
		s.Line("The cluster id is unknown.")
	}
	s.Verbose().Line("Plan %s, cluster %d", p.PlanID, p.ClusterID)
}

// addChecks adds the warnings, and then the checks that have passed.
func (s *screen) addChecks(sum *repair.Overview, problems problemsByKind) {
	p := sum.Plan
	var d term.Doc
	s.addNotes(&d, problems.notes)
	// The locks may show a transaction that is partial at T or before. Warn of it if the plan's own
	// verdict has found nothing (Holds). Otherwise that verdict already warns.
	if sum.Loss != nil && sum.Loss.PartialAt != 0 && p.Consistency.Holds() {
		d.Item(term.Warning, "locks show a partially committed transaction at %s; "+
			"see inspect --limits", sum.Loss.PartialAt.RFC3339())
	}
	// DroppedTails has a note for each file whose incomplete end is ignored.
	const tailsShown = 1
	addList(&d, sum.DroppedTails, tailsShown, func(d *term.Doc, tail string) {
		d.Item(term.Note, "%s", tail)
	}, func(d *term.Doc, rest []string) {
		d.Item(term.Unmarked, "and %s more files that end like this", humanize.Number(len(rest)))
	})
	// The short checks that have passed share one line.
	var ok []string
	// Alone means that the plan rewinds one store without the rest of its cluster.
	if p.Alone {
		d.Item(term.Note, "the other stores of the cluster are not rewound to T")
	} else if len(p.Stores) > 1 && len(p.FailedStores)+len(MissingStores(problems.blocking)) == 0 {
		ok = append(ok, "all "+storeCount(len(p.Stores))+" are present")
	}
	if p.Consistent {
		addChoiceOfT(&d, p)
	}
	// The safe point of a PD that is older than the stores proves nothing.
	if p.ToTS != 0 && p.KnowsSafePoint() && !p.HasOldPD() {
		if p.SafePoint == 0 {
			ok = append(ok, "GC has never run")
		} else if p.SafePoint <= p.ToTS {
			ok = append(ok, "T is "+humanize.Between(p.SafePoint, p.ToTS)+
				" after the GC safe point")
		}
		d.Verbose().Item(term.Note, "GC safe point %s, %s", p.SafePoint, p.SafePointSource)
	}
	if sum.EnoughSpace {
		ok = append(ok, "there is enough space")
	}
	if len(ok) > 0 {
		d.Verbose().Item(term.OK, "%s", strings.Join(ok, "; "))
	}
	s.addSection("Checks", &d)
}

// addChoiceOfT says by which rule --to-ts consistent has chosen T, or that no rewind is needed.
func addChoiceOfT(d *term.Doc, p *plan.Plan) {
	c, rewinds := p.Consistency, p.ToTS != 0
	switch {
	case rewinds && c != nil && c.Step != nil: // the planner has moved T before a DDL job
		d.Item(term.OK, "T is just before %s. That is %s before the newest time that all "+
			"replicas appear to have reached", c.Step.Job, humanize.Between(c.Step.To, c.Step.From))
	case rewinds && c != nil && c.Silent.Regions > 0:
		d.Item(term.Warning,
			"T is before the recent signs of replication lag, but not before the older ones")
	case rewinds:
		d.Verbose().Item(term.OK, "T is the newest time that all replicas appear to have reached")
	case p.Final:
		d.Item(term.OK, "no rewind is needed: no replica is known to lag")
	}
}

// addSection adds d under a heading, unless d is empty. If only --verbose shows the content of d,
// the same holds for the heading.
func (s *screen) addSection(title string, d *term.Doc) {
	to := &s.Doc
	if d.String() == "" {
		to = s.Verbose()
		if d.Text(term.Format{Verbose: true}) == "" {
			return
		}
	}
	to.Section("%s", title).Append(d)
}

// canUndo ends the last line of a preview, directly above the question.
const canUndo = "You can undo this until TiKV starts."

// addPlanSummary adds the last line of the preview: the stores to change, the bytes and the time.
func (s *screen) addPlanSummary(sum *repair.Overview) {
	p := sum.Plan
	if p.Busy() == 0 {
		s.Verdict(term.Unmarked, "Plan: change no store.")
		return
	}
	then := ""
	// The estimate counts only SSTs and blob files. A small one changes with each flush.
	const leastTelling = 1 << 30
	if p.Summary.CopyBytes >= leastTelling {
		then = "; TiKV then copies about " + size(p.Summary.CopyBytes)
	}
	s.Verdict(term.Unmarked, "Plan: change %s%s%s%s. "+canUndo, storeCount(p.Busy()),
		rewriteClause(sum.Stores...), durationClause(sum.Takes), then)
}

// rewriteClause counts the SSTs and the bytes that a rewind writes, and the disk space that it
// holds by links; "" if it does neither.
func rewriteClause(rs ...*agent.Result) (clause string) {
	var ssts int
	var bytes, held int64
	for _, r := range rs {
		if p := r.Preview; p != nil {
			ssts, bytes, held = ssts+p.FilesToRewrite, bytes+p.SpaceNeeded, held+p.SpaceHeld
		}
	}
	switch {
	case ssts > 0:
		clause = ", rewrite " + humanize.Count(ssts, "SST", "SSTs") + " (" + size(bytes) + ")"
	case bytes > 0:
		clause = ", write " + size(bytes)
	}
	if held > 0 {
		clause += ", hold up to " + size(held) + " for the deleted rows"
	}
	return clause
}

// durationClause names an estimated time; "" if it is unknown.
func durationClause(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return ", " + humanize.RoughDuration(d)
}

// Question asks whether to repair a cluster. Without a preview, it describes the loss of a rewind.
func (r CommandInfo) Question(sum *repair.Overview) string {
	if sum.Loss == nil {
		return "Change " + storeCount(sum.Plan.Busy()) + "?"
	}
	c := logicalCounts(sum.Loss)
	what := cmp.Or(describeRewound(sum.Plan, sum.Loss), "no commit")
	if p := sum.Plan.DeletedCommits; !r.Quiet && p != nil && p.Commits > 0 && p.RawEntries == 0 {
		what = humanize.Count(p.Commits, "commit", "commits")
		if p.Estimated {
			what = "about " + what
		}
	}
	return fmt.Sprintf("Delete %s, and keep %s?", what, countRows(c, c.RowsAtT, c.IndexAtT))
}

// Forecast returns the first line that recover prints: how long it will read, and how much time
// --quick would save. f.All is the estimated time without that flag, and f.Quick with it. The
// result is "" if reading all data takes at most a minute.
func Forecast(f repair.Forecast) string {
	if f.All <= time.Minute {
		return ""
	}
	saves := "little here"
	if saved := f.All - f.Quick; saved > f.All/10 {
		saves = humanize.RoughDuration(saved)
	}
	return fmt.Sprintf("Reading all %s takes %s at %s/s. --quick saves %s: it skips old "+
		"data, and misses damage and inconsistent replicas there.", size(f.Bytes),
		humanize.RoughDuration(f.All), size(int64(float64(f.Bytes)/f.All.Seconds())), saves)
}
