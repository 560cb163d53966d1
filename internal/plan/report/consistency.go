package report

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// ConsistencyState says whether the transactions are consistent after a repair.
type ConsistencyState string

const (
	// TxnsConsistent: the result is proven to have all keys of each transaction, or none.
	TxnsConsistent ConsistencyState = "whole"
	// TxnsPartial: a transaction is proven to have committed at one key, and to be missing at
	// another.
	TxnsPartial ConsistencyState = "torn"
	// TxnsNotProvable: no partial transaction was found, and the files cannot show that there is
	// none.
	TxnsNotProvable ConsistencyState = "not-provable"
)

// Consistency says whether the transactions are consistent after a plan, and what it would cost to
// make them consistent. docs/internals/consistency.md explains what is provable.
//
// A kept replica may lack the last writes of its region. Suppose that the replica of region A ends
// at 12:00:00, and that of B at 12:00:05. A transaction that wrote to both at 12:00:03 is partial,
// and a rewind to 12:00:00 deletes its keys in B. But the files often cannot tell whether A lags,
// or just got no more writes. So there are three candidates for T. Each trusts fewer replicas to be
// complete without a proof:
//
//	time    trusts idle replicas  trusts recently written replicas
//	TS      yes                   yes, if they show no sign of lag
//	SafeTS  yes                   no
//	Proven  no                    no
//
// Each string named ...Time is the timestamp beside it, written for people.
type Consistency struct {
	// State is the summary. The methods Holds and Verified give finer grades.
	State ConsistencyState `json:"state"`

	// The partial transactions.

	// PartialCount counts the transactions that are proven to be partial; there may be more.
	// PartialSince is their oldest commit_ts. PartialIn has their missing keys.
	PartialCount     int     `json:"torn_transactions"`
	PartialSince     mvcc.TS `json:"torn_since_ts,omitempty"`
	PartialSinceTime string  `json:"torn_since_time,omitempty"`
	PartialIn        Tables  `json:"torn_in,omitzero"`
	// Partial lists them, the oldest first. It omits those that only an earlier repair has seen.
	Partial []PartialTxn `json:"partial_transactions,omitempty"`

	// Outage describes the stores before the repair. It is nil if all regions are proven complete.
	Outage *Outage `json:"outage,omitempty"`

	// The rewind that the plan offers.

	// TS is the newest time at which no replica shows a lag. It is 0 if no commit is later: then a
	// rewind would gain nothing.
	TS   mvcc.TS `json:"consistent_ts,omitempty"`
	Time string  `json:"consistent_time,omitempty"`
	// Newest is the newest commit_ts before a rewind.
	Newest mvcc.TS `json:"newest_commit_ts,omitempty"`
	// DeletedCommits is what a rewind to TS deletes; nil if the stores have not counted it.
	DeletedCommits *DeletedCommits `json:"price,omitempty"`
	// Step is set if --to-ts consistent goes further back than TS, because a DDL job, an import or
	// a restore is open at TS.
	Step *JobStep `json:"before_job,omitempty"`
	// Refusals names the problems that are known to refuse the offered rewind. That goes to TS, or
	// if the plan is there already, to SilentSince or SafeTS.
	Refusals []string `json:"offer_refusals,omitempty"`
	// SetBy is the sign of a lag that has set TS; nil without TS.
	SetBy *Lag `json:"set_by,omitempty"`
	// Proven is the time up to which all regions are complete without an assumption; 0: none.
	Proven     mvcc.TS `json:"proven_ts,omitempty"`
	ProvenTime string  `json:"proven_time,omitempty"`

	// The tables whose replicas end before the newest commit, or before T if the plan rewinds.
	// If that time is 12:00:05, these are the typical cases:
	//
	//	list      last write  evidence
	//	Behind    12:00:00    it was being written, and there is a sign of lag
	//	Unproven  12:00:00    it was being written, and there is no sign of lag
	//	Idle      09:00:00    it was not being written
	//	Silent    11:00:00    a lag is only suspected, and too long ago to move T

	// Behind are the tables that probably lack writes.
	Behind Tables `json:"behind,omitzero"`
	// Unproven are the tables for which the files cannot tell whether nothing was written later, or
	// nothing was received.
	Unproven Tables `json:"unproven,omitzero"`
	// SafeTS is the remedy for Unproven: the newest time at which all recently written replicas are
	// proven complete. It is 0 if it is not between the safe point and TS. It is unrelated to
	// TiKV's safe-ts. SafeDeleted is what a rewind to it deletes.
	SafeTS      mvcc.TS         `json:"safe_ts,omitempty"`
	SafeTime    string          `json:"safe_time,omitempty"`
	SafeDeleted *DeletedCommits `json:"safe_price,omitempty"`
	// Idle are the tables that are taken to be complete, because they show no recent write.
	Idle Tables `json:"taken_for_idle,omitzero"`
	// Silent are the tables whose writes end long before those of the others. Either their work has
	// ended, perhaps with a leftover lock, or they lag. SilentSince is the T before the likeliest
	// of these lags, and tables with an older one are Unproven. It is 0 if GC has passed them all.
	// SilentDeleted is what a rewind to that time deletes.
	Silent          Tables          `json:"silent,omitzero"`
	SilentSince     mvcc.TS         `json:"silent_since_ts,omitempty"`
	SilentSinceTime string          `json:"silent_since_time,omitempty"`
	SilentDeleted   *DeletedCommits `json:"silent_price,omitempty"`
	// Housekeeping are the tables of loss.Housekeeping that may lack their last writes. The four
	// lists above leave them out.
	Housekeeping Tables `json:"housekeeping,omitzero"`

	// Other obstacles to a proof.

	// Sampled are the Idle tables, if only a sample of the logged transactions was checked. One of
	// the others may prove that such a table lacks a write.
	Sampled Tables `json:"sampled,omitzero"`
	// Incomplete are the tables that lack rows whichever T is chosen: they have no replica, or only
	// damaged ones.
	Incomplete Tables `json:"incomplete,omitzero"`
	// GivenUp are the tables in which replicas have different rows, and nothing proves that the
	// plan keeps the right ones.
	GivenUp Tables `json:"given_up,omitzero"`
	// Collected: GC may have deleted versions that were visible at the T of the rewind.
	Collected bool `json:"maybe_collected,omitempty"`
	// Unanswered: the stores have yet to answer the optional questions of the plan.
	Unanswered bool `json:"unanswered,omitempty"`
	// NoEvidence: a report or an earlier repair has no evidence about transactions.
	NoEvidence bool `json:"old_version,omitempty"`
	// Stuck counts committed transactions whose primary key the plan cannot commit.
	Stuck int `json:"stuck_transactions,omitempty"`

	// Details for messages. They do not affect State.

	// CheckSQL has an ADMIN CHECK TABLE for each table of PartialIn, Behind, Silent, Unproven and
	// Sampled that the schema names. Users' tables come first.
	CheckSQL []string `json:"check_sql,omitempty"`
	// Written are the tables that the message about lost writes names. They were written shortly
	// before the end of their replicas, with or without a sign of lag.
	Written Tables `json:"recently_written,omitzero"`
	// Completed counts committed transactions whose locks the plan commits. Clients would roll them
	// back, or fail on them.
	Completed int `json:"completed_transactions,omitempty"`
}

// Tables names the data in some regions.
type Tables struct {
	Regions int     `json:"regions"`
	IDs     []int64 `json:"table_ids,omitempty"`
	Names   string  `json:"names,omitempty"` // for people: the first few tables, or else keys
}

// DeletedCommits is what a rewind deletes.
type DeletedCommits struct {
	// Commits counts transactions. If it is 0 although rows change, they were not counted.
	Commits   int64 `json:"commits"`
	Estimated bool  `json:"estimated,omitempty"`

	// The other fields are set once the stores have previewed the rewind. They count a row
	// once, however many replicas it has.

	// Rows leaves out the index entries. UserRows is the part of them in the tables of users.
	Rows          int64 `json:"rows,omitempty"`
	UserRows      int64 `json:"user_rows,omitempty"`
	IndexEntries  int64 `json:"index_entries,omitempty"`
	RowsEstimated bool  `json:"rows_estimated,omitempty"`
	// RawEntries counts the deleted versions of RawKV in API V2.
	RawEntries int64 `json:"raw_entries,omitempty"`
	// Newest is the last of the commits.
	Newest mvcc.TS `json:"newest_commit_ts,omitempty"`
}

// IsFree tells whether the rewind deletes no committed data.
func (p *DeletedCommits) IsFree() bool { return p.Commits+p.Rows+p.IndexEntries+p.RawEntries == 0 }

// InDoubt returns the ids of the tables whose rows and indexes may differ.
func (c *Consistency) InDoubt() []int64 {
	return slices.Concat(c.PartialIn.IDs, c.Behind.IDs, c.Silent.IDs, c.Unproven.IDs, c.Sampled.IDs,
		c.Incomplete.IDs, c.GivenUp.IDs)
}

// At returns the newest time at which no replica shows a lag: TS, or else the newest commit.
// Without any commit it returns 1, because 0 means "no time".
func (c *Consistency) At() mvcc.TS { return cmp.Or(c.TS, c.Newest, 1) }

// Verified tells whether transactions are proven consistent, provided that the Idle tables have
// missed no writes. It ignores Housekeeping. It is one of four grades. Each tolerates one doubt
// more:
//
//	State == TxnsConsistent  no doubt
//	Verified            Idle
//	Holds               Idle, Unproven or Sampled
//	HoldsWithoutGC      Idle, Unproven or Sampled, Collected
func (c *Consistency) Verified() bool {
	return c == nil || c.Holds() && c.Unproven.Regions == 0 && c.Sampled.Regions == 0
}

// Holds tells whether nothing shows that a transaction may be partial. Unlike Verified, it accepts
// Unproven tables, whose replicas could lag without a sign. It is true if c is nil.
func (c *Consistency) Holds() bool {
	return c == nil || c.HoldsWithoutGC() && !c.Collected
}

// HoldsWithoutGC is like Holds, but ignores that GC may have deleted versions of T (Collected). An
// earlier T would not help against that.
func (c *Consistency) HoldsWithoutGC() bool {
	if c == nil {
		return true
	}
	brokenTxns := c.PartialCount != 0 || c.Stuck != 0
	mayLag := c.Behind.Regions != 0 || c.Silent.Regions != 0
	lacksRows := c.Incomplete.Regions != 0 || c.GivenUp.Regions != 0
	lacksEvidence := c.Unanswered || c.NoEvidence
	return !brokenTxns && !mayLag && !lacksRows && !lacksEvidence
}

// LockCommit commits one key of a transaction that has committed at another key. A prewritten lock
// becomes its write record. A primary key without one gets a record of type Lock, which changes no
// row: clients look for the outcome of the other locks there.
type LockCommit struct {
	Key      raftstate.Key `json:"key"` // raw user key
	StartTS  mvcc.TS       `json:"start_ts"`
	CommitTS mvcc.TS       `json:"commit_ts"`
}
