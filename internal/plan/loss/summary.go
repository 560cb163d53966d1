// Package loss has the one value that says what a repair loses. Package summarize makes it, and
// the plan stores it. check, the preview, the result, status, resume and the page all print it, and
// the steps after the repair follow from it.
//
// The package is pure. Its methods accept a nil Summary, which means that there is nothing to say:
// no repair, or an edit of one store without a known loss.
package loss

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Summary is the data loss of a repair.
type Summary struct {
	// Tables lose rows because stores are lost or files are damaged, or may do so. They are sorted
	// by Owner, and then by Rows. A table has one entry for each Certainty; see Join.
	Tables []Table `json:"tables,omitempty"`
	// Deleted are the commits that a rewind deletes; nil if it deletes none.
	Deleted *Rewind `json:"deleted_commits,omitempty"`
	// Missing is the period in which commits may be missing; nil if none is known.
	Missing *Period `json:"missing_commits,omitempty"`
	// Tasks may have copied commits that the cluster loses. The newest checkpoint comes first.
	Tasks []ReplicationTask `json:"feeds,omitempty"`
	// Accepted are the sorted names of the problems that have occurred, and that --force accepts.
	Accepted []string `json:"accepted_problems,omitempty"`

	// PartialTxns counts the transactions that are known to stay partially committed. MayBePartial
	// is true if there are signs of others.
	PartialTxns  int  `json:"partial_transactions,omitempty"`
	MayBePartial bool `json:"may_have_partial_transactions,omitempty"`
	// MayBeCollected: GC may have deleted versions that were visible at the recovery point.
	MayBeCollected bool `json:"maybe_collected,omitempty"`
	// MayBeImported names the data whose SSTs came after the recovery point, with older rows. A
	// restore or an import leaves such SSTs, but so does a raft snapshot. The rewind keeps them.
	MayBeImported []string `json:"maybe_imported,omitempty"`
	// Unchecked has the values of plan.Check for the checks that can still find a loss.
	Unchecked []string `json:"unchecked,omitempty"`
}

// Certainty says how well a loss is known.
type Certainty string

// The certainties, from the worst to the best.
const (
	// Certain: data is lost. A region lacks an entry that was committed, or that a survivor has.
	Certain Certainty = "certain"
	// Possible: data may be lost. A region has all surviving entries, but those that only the
	// failed stores had are lost.
	Possible Certainty = "possible"
	// Unlikely: a table is not proven complete, but shows no recent write.
	Unlikely Certainty = "unlikely"
	// None: a region has all entries that the survivors applied or knew to be committed. The failed
	// stores cannot have committed more, because the survivors are a quorum of the region.
	None Certainty = "none"
)

// Table is the loss in one table with all its partitions, or in a range of keys.
type Table struct {
	// Name is "" for a KeyRange. Keys describes the affected keys; "" stands for the entire table.
	Name string `json:"table,omitempty"`
	Keys string `json:"keys,omitempty"`
	// IDs are those of the table, or of its affected partitions.
	IDs       []int64   `json:"table_ids,omitempty"`
	Owner     Owner     `json:"owner"`
	Certainty Certainty `json:"certainty"`
	// Cause is a replicastate.LossCause.
	Cause string `json:"cause,omitempty"`
	// Rows estimates the missing rows; 0: unknown. It includes IndexEntries. Mixed: the others may
	// include index entries, too.
	Rows         int64 `json:"about_rows,omitempty"`
	IndexEntries int64 `json:"about_index_entries,omitempty"`
	Mixed        bool  `json:"rows_and_index_entries,omitempty"`
	// AnyAge: old rows may be missing, too, and not only the last writes.
	AnyAge bool `json:"of_any_age,omitempty"`
	// Unused: these keys are outside of all tables of a TiDB, and no row is known there.
	Unused bool `json:"unused_keys,omitempty"`
}

// Label names the data for people: "shop.orders (rows 41000..58999)".
func (t Table) Label() string {
	if t.Name == "" || t.Keys == "" {
		return t.Name + t.Keys
	}
	return t.Name + " (" + t.Keys + ")"
}

// CanHaveRows is false for keys at which TiDB stores nothing.
func (t Table) CanHaveRows() bool {
	return !t.Unused && !slices.Equal(t.IDs, []int64{EndOfReservedIDs})
}

// Rewind counts the commits after T, which a rewind deletes on purpose.
type Rewind struct {
	T      mvcc.TS `json:"to_ts"`
	ToTime string  `json:"to_time"`
	// The counts are zero if nobody has counted, and Newest is 0 if it is unknown.
	report.DeletedCommits
	// Tables have the changed rows; nil: unknown.
	Tables []Table `json:"tables,omitempty"`
	// OnlyRows: these are the commits of a single rewind, and are known to include no DDL.
	OnlyRows bool `json:"only_rows,omitempty"`
}

// MarshalJSON writes the times first, and omits Commits if nobody has counted them.
func (r Rewind) MarshalJSON() ([]byte, error) {
	type plain Rewind
	return json.Marshal(struct {
		T       mvcc.TS `json:"to_ts"`
		ToTime  string  `json:"to_time"`
		Newest  mvcc.TS `json:"newest_commit_ts,omitempty"`
		Commits int64   `json:"commits,omitempty"`
		plain
	}{r.T, r.ToTime, r.Newest, r.Commits, plain(r)})
}

// Period is the time in which the cluster may have accepted commits that it no longer has.
type Period struct {
	// Since is before the first of these commits; 0: unknown.
	Since     mvcc.TS `json:"since_ts,omitempty"`
	SinceTime string  `json:"since_time,omitempty"`
	// Likely is the later beginning that holds if no replica lags without a sign; 0: there is none.
	// Only regions that had been quiet can miss commits from between Since and Likely.
	Likely     mvcc.TS `json:"likely_since_ts,omitempty"`
	LikelyTime string  `json:"likely_since_time,omitempty"`
	// Until is the end of the period; 0: unknown.
	Until     mvcc.TS `json:"until_ts,omitempty"`
	UntilTime string  `json:"until_time,omitempty"`
	// OnLostStores: some commits may have reached only the lost stores. Until is then the last time
	// at which the cluster is known to have worked, and the period can be longer.
	OnLostStores bool `json:"on_lost_stores,omitempty"`
	// Latest then limits the period: it is the time at which the stores were declared lost. No file
	// of a survivor shows how long they have worked without it. 0: unknown.
	Latest     mvcc.TS `json:"latest_ts,omitempty"`
	LatestTime string  `json:"latest_time,omitempty"`
}

// NewPeriod returns a Period with its times.
func NewPeriod(since, until mvcc.TS, onLostStores bool) *Period {
	return &Period{Since: since, SinceTime: since.RFC3339(), Until: until,
		UntilTime: until.RFC3339(), OnLostStores: onLostStores}
}

// EndBy sets Latest, and returns p. It ignores a time inside the period, which a wrong clock gives.
func (p *Period) EndBy(latest mvcc.TS) *Period {
	if latest > max(p.Since, p.Until) {
		p.Latest, p.LatestTime = latest, latest.RFC3339()
	}
	return p
}

// BeginLikelyAt sets Likely, and returns p. It ignores a time outside of the period.
func (p *Period) BeginLikelyAt(ts mvcc.TS) *Period {
	if p.Since != 0 && p.Since < ts && (p.Until == 0 || ts < p.Until) {
		p.Likely, p.LikelyTime = ts, ts.RFC3339()
	}
	return p
}

// LikelyBegin returns Likely, or else Since.
func (p *Period) LikelyBegin() mvcc.TS { return max(p.Since, p.Likely) }

// WithRewind returns the period of lost stores after a rewind to t. The rewind deletes the other
// commits after t, so all of them are missing.
func (p *Period) WithRewind(t mvcc.TS) *Period {
	return NewPeriod(min(p.Since, t), p.Until, true).EndBy(p.Latest).BeginLikelyAt(min(p.Likely, t))
}

// IsEmpty tells whether the repair is known to lose nothing. It may still have accepted problems.
func (s *Summary) IsEmpty() bool {
	return s == nil || len(s.Tables)+len(s.Unchecked)+s.PartialTxns == 0 && s.Deleted == nil &&
		s.Missing == nil && !s.MayBePartial && !s.MayBeCollected
}

// Select returns the tables for which keep is true.
func (s *Summary) Select(keep func(Table) bool) []Table {
	if s == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Tables), func(t Table) bool { return !keep(t) })
}

// Of returns the tables with one certainty.
func (s *Summary) Of(c Certainty) []Table {
	return s.Select(func(t Table) bool { return t.Certainty == c })
}

// Join returns one entry for each table and certainty, in the order of Summary.Tables. Key ranges
// stay apart, because different ones can have the same abbreviated text. No table is both Possible
// and Unlikely: the first of these entries takes the ids of the second.
func Join(tables []Table) (joined []Table) {
	type key struct {
		name      string
		certainty Certainty
	}
	index := map[key]int{}
	for _, t := range tables {
		k := key{t.Name, t.Certainty}
		if i, isKnown := index[k]; isKnown && t.Name != "" {
			joined[i].add(t)
		} else {
			index[k], joined = len(joined), append(joined, t)
		}
	}
	possibleOf := func(t Table) (i int, isFolded bool) {
		i, isFolded = index[key{t.Name, Possible}]
		return i, isFolded && t.Name != "" && t.Certainty == Unlikely
	}
	for _, t := range joined {
		if i, isFolded := possibleOf(t); isFolded {
			joined[i].IDs = union(joined[i].IDs, t.IDs)
		}
	}
	joined = slices.DeleteFunc(joined, func(t Table) bool {
		_, isFolded := possibleOf(t)
		return isFolded
	})
	slices.SortStableFunc(joined, func(a, b Table) int {
		return cmp.Or(a.Owner.Compare(b.Owner),
			cmp.Compare(b.Rows-b.IndexEntries, a.Rows-a.IndexEntries))
	})
	return joined
}

// add adds the loss in another part of the same table.
func (t *Table) add(part Table) {
	t.IDs = union(t.IDs, part.IDs)
	if t.Keys != part.Keys {
		t.Keys = "several ranges"
	}
	if t.Cause != part.Cause {
		t.Cause = ""
	}
	if t.Rows == 0 || part.Rows == 0 { // the sum of a known and an unknown number is unknown
		t.Rows, t.IndexEntries = 0, 0
	} else {
		t.Rows, t.IndexEntries = t.Rows+part.Rows, t.IndexEntries+part.IndexEntries
	}
	t.Mixed, t.AnyAge = t.Mixed || part.Mixed, t.AnyAge || part.AnyAge
}

// union returns the sorted values of two lists, each once.
func union[T cmp.Ordered](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
