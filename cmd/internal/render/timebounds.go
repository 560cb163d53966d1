package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/tsbounds"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file prints the facts that limit the choice of T for a rewind, such as the newest
// commits and unfinished transactions.

const (
	txnsShown   = 5 // --json has all transactions
	storesShown = 15
)

// stampText returns "TIMESTAMP = TIME", or "none" for 0. at is ts as a date and time.
func stampText(ts mvcc.TS, at string) string {
	if ts == 0 {
		return "none"
	}
	return fmt.Sprintf("%s = %s", ts, at)
}

// TimeBounds returns a document with all evidence: the newest commits of each store and region,
// replicas with different applied indexes, TiDB's open jobs, and the locks.
func TimeBounds(l *tsbounds.Limits) *term.Doc {
	d := new(term.Doc)
	// A Doc lowers its level of detail, the "room", from term.Roomy to 0 until it fits the
	// screen. The lists of regions need a room of at least forRegions. So they always appear for
	// one store, and are left out sooner the more stores there are.
	forRegions := min(len(l.Stores), term.Roomy) - 1
	d.List(len(l.Stores), storesShown, func(d *term.Doc, i int) {
		s := l.Stores[i]
		store := d.Section("store %d, %s", s.StoreID, s.Dir)
		store.Field("newest commit", "%s; %d regions, %d locked keys",
			stampText(s.Newest, s.NewestTime), len(s.Regions), s.LockedKeys)
		addRegions(store.IfRoom(forRegions).Table(), s.Regions)
	})
	d.Fit(func(d *term.Doc, room int) {
		if room < forRegions {
			d.Line("--verbose lists the regions of each store.")
		}
	})
	if len(l.Differ) > 0 {
		addReplicaGaps(d.Section("replicas with different applied indexes").Table(), l.Differ)
	}
	if len(l.Jobs) > 0 {
		addJobPeriods(d.Section("open jobs: a rewind refuses a T between these two").Table(),
			l.Jobs)
	}
	d.Gap()
	lockEvidence(d, l)
	return d
}

// addJobPeriods lists the periods in which a job of TiDB was open, the newest first. A row has the
// last usable T before the period, the first one after it, and the job.
func addJobPeriods(t *term.Table, periods []report.JobPeriod) {
	t.Limit = term.LinesShown
	for _, p := range slices.Backward(periods) {
		firstJob := p.At(p.Begin)[0]
		lastMoment := cmp.Or(p.End, mvcc.MaxTS) - 1 // End is 0 if a job is still open
		after, jobs := "the end", firstJob.String()
		if p.End != 0 {
			after = p.End.String()
		}
		if p.At(lastMoment)[0] != firstJob {
			jobs += ", and more"
		}
		t.Add(stampText(p.Begin-1, (p.Begin-1).RFC3339()), after, jobs)
	}
}

// addRegions lists the regions, the one with the newest commit first.
func addRegions(t *term.Table, rs []tsbounds.RegionLimits) {
	t.Limit = term.LinesShown
	rs = slices.Clone(rs)
	slices.SortStableFunc(rs, func(a, b tsbounds.RegionLimits) int {
		return cmp.Compare(max(b.Newest, b.NewestWaiting), max(a.Newest, a.NewestWaiting))
	})
	for _, r := range rs {
		unapplied := ""
		if r.Waiting > 0 {
			unapplied = fmt.Sprintf("%s, newest commit %s",
				humanize.Plural(r.Waiting, "unapplied entry", "unapplied entries"),
				stampText(r.NewestWaiting, r.NewestWaitingTime))
		}
		newest := stampText(r.Newest, r.NewestTime)
		if r.AtMost {
			newest = "at most " + newest
		}
		t.Add(fmt.Sprintf("region %d", r.RegionID), newest, fmt.Sprintf("applied %d", r.Applied),
			unapplied)
	}
}

// addReplicaGaps lists the regions whose replicas have different applied indexes.
func addReplicaGaps(t *term.Table, gs []tsbounds.ReplicaGap) {
	t.Limit = term.LinesShown
	for _, g := range gs {
		var applied []string
		for _, r := range g.Replicas {
			applied = append(applied, fmt.Sprintf("%d on store %d", r.Applied, r.StoreID))
		}
		newest := "newest commit in the difference " + stampText(g.Newest, g.NewestTime)
		if g.Partial {
			newest += ", of the entries that are still in a log"
		}
		t.Add(fmt.Sprintf("region %d", g.RegionID), strings.Join(applied, ", "), newest)
	}
}

// lockEvidence adds the oldest lock, the unfinished transactions and the conclusions.
func lockEvidence(d *term.Doc, l *tsbounds.Limits) {
	const oldest = "oldest lock"
	// LocksBelow is set if the memory was too small for all locks: only older ones were read.
	if t := l.OldestLock; t == nil && l.LocksBelow != 0 {
		d.Field(oldest, "none of a transaction that started before %s; there are later ones",
			stampText(l.LocksBelow, l.LocksBelow.RFC3339()))
	} else if t == nil {
		d.Field(oldest, "none")
	} else {
		d.Field(oldest, "%s: %s, %s", stampText(t.Txn.StartTS, t.Txn.StartTS.RFC3339()),
			locksOf(t), t.State)
		d.Field("", "primary %s (%s)", mvcc.DescribeUserKey([]byte(t.Txn.Primary)),
			strings.ToUpper(fmt.Sprintf("%x", t.Txn.Primary)))
	}
	d.Fit(func(d *term.Doc, room int) {
		// List fewer transactions if the screen is full.
		addUnfinishedTxns(d, l, txnsShown*room/term.Roomy)
	})
	name := "conclusion"
	for _, w := range l.Words {
		d.Field(name, "%s", w)
		name = "" // further lines continue the field
	}
}

// addUnfinishedTxns counts the transactions by state, and lists at most shown of them.
func addUnfinishedTxns(d *term.Doc, l *tsbounds.Limits, shown int) {
	var counts []string
	for _, s := range report.TxnStates() {
		if n := l.ByState[s]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, s))
		}
	}
	if len(counts) == 0 {
		d.Field("transactions", "no transaction")
		return
	}
	d.Field("transactions", "%s", strings.Join(counts, ", "))
	for i := range l.Txns {
		if i == shown {
			d.Field("", "  %d more; --json lists all", len(l.Txns)-i)
			break
		}
		t := &l.Txns[i]
		d.Field("", "  %s %s: %s; %s", t.State, t.Txn.StartTS, locksOf(t), t.Reason)
	}
}

// locksOf says how many keys of a transaction are in which state.
func locksOf(t *report.UnfinishedTxn) string {
	var parts []string
	for _, s := range []report.KeyState{report.KeyCommitted, report.KeyCommitWaits,
		report.KeyLocked, report.KeyLockWaits, report.KeyPessimistic, report.KeyRolledBack,
		report.KeyRollbackWait, report.KeyMissing, report.KeyElsewhere} {
		if n := t.Named(s); n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, s))
		}
	}
	return "keys: " + strings.Join(parts, ", ")
}
