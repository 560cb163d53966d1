package lossanalysis

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The planner estimates how many commits a rewind deletes, to compare times. The estimate includes
// transactions that have only locked keys, and log entries that TiKV would refuse. For the T of a
// plan, the preview replaces it by the exact count.

func (la *Analysis) deletedCommitsQuestion(at mvcc.TS) *report.Request {
	return report.AskNewer.Pose(fmt.Sprintf("newer-%s", at), la.StoreIDs(),
		"how many transactions committed after "+at.String(), report.TimeQuery{At: at})
}

// changesQuestion is deletedCommitsQuestion for the tables and rows of these transactions, too.
func (la *Analysis) changesQuestion(at mvcc.TS) *report.Request {
	return report.AskNewer.Pose(fmt.Sprintf("changes-%s", at), la.StoreIDs(),
		"which rows were changed after "+at.String(), report.TimeQuery{At: at, WithChanges: true})
}

// askAhead asks for the data loss of a rewind to at, although that time is not certain yet. This
// saves a round of questions. It asks only if all open questions are about transactions, whose
// answers rarely move the time.
func (la *Analysis) askAhead(at mvcc.TS) {
	for _, q := range la.notes.Questions {
		if !report.AskKey.Is(*q) && !report.AskCommits.Is(*q) {
			return
		}
	}
	la.askDeletedCommits(at, decide.AnswerOptional)
	if len(la.MissingKeys) > 0 {
		la.Ask(la.notes, la.changesQuestion(at), decide.AnswerOptional)
	}
	// CutOff: the GC safe point is unknown or above that time, and traces of GC in the files
	// decide whether the rewind is safe. Ask for these traces now, too.
	if la.Opt.Consistent && la.CutOff(at) {
		la.Ask(la.notes, la.gcTracesQuestion(at), decide.AnswerOptional)
	}
}

// setDeletedCommits sets c.DeletedCommits once the stores have counted them, or withdraws a
// needless rewind. c.TS is the proposed time of the rewind. The plan itself rewinds only if its
// options have a T (rewinds).
//
// If the count is 0, no transaction is partial, and the plan does not rewind yet, a rewind would
// gain nothing. setDeletedCommits then clears c.TS. With --to-ts consistent, the count thus decides
// about the rewind, so the plan waits for it.
func (la *Analysis) setDeletedCommits(c *report.Consistency) {
	mayNeedNoRewind := c.PartialCount == 0 && !la.Rewinds()
	plannerChoosesT := la.Opt.Consistent // --to-ts consistent
	mustWait := plannerChoosesT && mayNeedNoRewind
	if !la.askDeletedCommits(c.TS, mustWait) {
		return
	}
	c.DeletedCommits = la.commitsAfter(c.TS)
	if c.DeletedCommits.Commits == 0 && mayNeedNoRewind {
		c.TS, c.DeletedCommits = 0, nil // only rollbacks are later
	}
}

// commitsAfter estimates the commits after a time, from the answers to its deletedCommitsQuestion.
func (la *Analysis) commitsAfter(at mvcc.TS) *report.DeletedCommits {
	// A Sample is a set of start_ts, so a transaction on several stores counts once. A large set
	// keeps only one of 2^Level transactions.
	var all txn.Sample
	for _, a := range la.Answers(la.deletedCommitsQuestion(at).ID) {
		if newer := report.AskNewer.Value(a).Sample; newer != nil {
			all.Join(newer)
		}
	}
	// Add the committed transactions that still have locks: they may have no commit record yet.
	for start, commit := range la.CommitTSByStart {
		if commit > at {
			all.Add(start)
		}
	}
	return &report.DeletedCommits{Commits: all.Count(), Estimated: all.Count() > 0}
}

// askDeletedCommits is ask for the deletedCommitsQuestion.
func (la *Analysis) askDeletedCommits(at mvcc.TS, needed bool) bool {
	return la.Ask(la.notes, la.deletedCommitsQuestion(at), needed)
}
