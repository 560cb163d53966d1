package plan

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// Check is a topic on which a plan still waits for answers.
//
// The planner reads no store. If the reports lack a fact, it adds a question to the plan. For the
// operator, the unanswered questions are grouped into a few checks, such as "transactions".
type Check string

// The checks. String explains each.
const (
	CheckReplicas     Check = "damaged-replicas"
	CheckOrphans      Check = "rows-without-replica"
	CheckTransactions Check = "transactions"
	CheckJobs         Check = "jobs"
	CheckDeleted      Check = "deleted-rows"
	CheckRewind       Check = "rewind"
	CheckCounters     Check = "counters"
	CheckOther        Check = "other"
	// CheckOldData is open after --quick.
	CheckOldData Check = "old-data"
	// CheckCluster is open if resume starts stores without a plan.
	CheckCluster Check = "cluster"
)

var checkTexts = map[Check]string{
	CheckReplicas: "whether damaged replicas are intact; the plan treats them as lost",
	CheckOrphans:  "whether a store has rows where the plan makes an empty region",
	CheckTransactions: "which transactions are partially committed, or have locks that clients " +
		"cannot resolve",
	CheckJobs:     "whether T is inside a DDL job, an import or a restore",
	CheckDeleted:  "whether the kept replicas have all rows that the plan deletes",
	CheckRewind:   "which rows the rewind deletes; apply can still refuse a store",
	CheckCounters: "whether TiDB's counters are above the ids of all rows",
	CheckOther:    "which rows and log entries the stores can give each other",
	CheckOldData:  "whether old data is damaged: --quick does not read it",
	CheckCluster: "whether commits are missing, as on an older copy: no repair of the cluster " +
		"has looked for a loss",
}

func (c Check) String() string { return checkTexts[c] }

// checks maps a kind of question to the check that it serves. Other kinds serve CheckOther.
var checks = map[string]Check{
	string(report.AskReplicaSum): CheckReplicas, string(report.AskRecordSum): CheckReplicas,
	string(report.AskReport): CheckReplicas, string(report.AskHeld): CheckOrphans,
	string(report.AskKey): CheckTransactions, string(report.AskCommits): CheckTransactions,
	string(report.AskNewer): CheckTransactions, string(report.AskCollected): CheckRewind,
	string(report.AskJobs): CheckJobs, string(report.AskIngests): CheckJobs,
	string(report.AskDeleteRanges): CheckRewind,
	report.AskDigests:              CheckDeleted, report.AskVersions: CheckDeleted,
	string(report.AskSafePoint): CheckRewind,
	report.AskPreview:           CheckRewind, string(report.AskSchema): CheckCounters,
	string(report.AskEdges): CheckCounters, string(report.AskLaterCounters): CheckCounters,
}

// OpenChecks returns the checks whose answers can still change an action or the loss statement.
func (p *Plan) OpenChecks() (open []Check) {
	for _, q := range p.AllQuestions() {
		c := cmp.Or(checks[q.Kind], CheckOther)
		if !p.onlyInforms(q) && !slices.Contains(open, c) {
			open = append(open, c)
		}
	}
	return open
}

// onlyInforms tells whether the answer to q can change neither an action nor the loss statement.
// That always holds for AskPDSchema.
//
// AskNewer counts the commits after a time. Usually the count only tells the operator how much a
// suggested rewind would delete. It matters in two cases:
//   - With --to-ts consistent (p.Consistent), the plan chooses its T by the count.
//   - The loss statement shows no loss so far. A count of 0 then lets it say that no transaction is
//     partial.
func (p *Plan) onlyInforms(q report.Request) bool {
	if report.AskPDSchema.Is(q) {
		return true
	}
	if !report.AskNewer.Is(q) || p.Consistent || p.Losses == nil {
		return false
	}
	hasLoss := len(p.Losses.Of(FateLost))+len(p.Losses.Of(FatePossible)) > 0
	return hasLoss
}
