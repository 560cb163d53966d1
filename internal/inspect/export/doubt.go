package export

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Reason says why an output may differ from the rows that were asked for. Scripts rely on the
// values, and docs/runbooks/tables.md lists them.
type Reason string

// The reasons that concern a range of keys. Each stands for a cluster.FlawKind.
const (
	absentRange      Reason = "absent"
	damagedReplica   Reason = "damaged-replica"
	lostRegionRecord Reason = "lost-region-record"
	destroyedRange   Reason = "destroyed"
	laggingRange     Reason = "lagging"
	unprovenRange    Reason = "unproven"
	unconfirmedValue Reason = "unconfirmed-value"
)

var flawReasons = [...]Reason{cluster.Absent: absentRange, cluster.Gaps: damagedReplica,
	cluster.Stray: lostRegionRecord, cluster.Unreadable: damagedReplica,
	cluster.Destroyed: destroyedRange, cluster.Lagging: laggingRange,
	cluster.Unreached: laggingRange, cluster.Spare: damagedReplica, cluster.Unproven: unprovenRange,
	cluster.Unconfirmed: unconfirmedValue}

// The reasons that concern a store, or the time of the read.
const (
	damagedStore     Reason = "damaged-store"
	noRaftLog        Reason = "no-raft-log"
	tooRecent        Reason = "too-recent"
	rawKeys          Reason = "raw-keys"
	unresolvedLocks  Reason = "unresolved-locks"
	beforeSafePoint  Reason = "before-safe-point"
	unknownSafePoint Reason = "unknown-safe-point"
	// PartialRewind: an earlier rewind has reached only some of the stores.
	PartialRewind Reason = "partial-rewind"
	// NoConsistentTime: regions are missing writes even at the time that the planner has chosen.
	NoConsistentTime Reason = "no-consistent-time"
)

// The reasons that concern tables, or single rows.
const (
	unreadableSchema  Reason = "unreadable-schema"
	unmatchedTable    Reason = "unmatched-table"
	unreadableRows    Reason = "unreadable-rows"
	unfitRows         Reason = "unfit-rows"
	omittedTable      Reason = "omitted-table"
	omittedKeys       Reason = "omitted-keys"
	splitTransactions Reason = "split-transactions"
	laterSchema       Reason = "later-schema"
	laterWrites       Reason = "later-writes"
	uncheckedColumn   Reason = "unchecked-column"
	inexactValues     Reason = "inexact-values"
)

// Doubt is one reason why an output may be incomplete, with the place and the time that it affects.
type Doubt struct {
	Reason Reason `json:"reason"`
	What   string `json:"what"`
	Table  string `json:"table,omitempty"`
	// Start and End bound the affected user keys. An empty one is no bound.
	Start        string        `json:"start_key,omitempty"`
	StartDecoded *mvcc.KeyInfo `json:"start_key_decoded,omitempty"`
	End          string        `json:"end_key,omitempty"`
	EndDecoded   *mvcc.KeyInfo `json:"end_key_decoded,omitempty"`
	StoreID      uint64        `json:"store_id,omitempty"`
	// Problem is the name under which check reports the damage.
	Problem string `json:"problem,omitempty"`
	// TS is the GC safe point, or else the time after which writes may be missing.
	TS   mvcc.TS `json:"ts,omitempty"`
	Time string  `json:"time,omitempty"`
	// Rows counts or estimates the affected rows; 0: unknown.
	Rows int64 `json:"rows,omitempty"`
	// Next is the step that may give a complete output; nil: pass more stores.
	Next hint.Message `json:"-"`

	table *Table // nil: the doubt concerns all tables, or none
	// only limits a doubt without a table to these tables; nil: no limit.
	only map[*Table]bool
	flaw *Flaw
	// isOutside marks a flaw in the keys that other applications have beside the tables.
	isOutside bool
	// column is that of uncheckedColumn or inexactValues.
	column string
}

// doubtKey has the facts in which the doubts of Cluster.note differ.
type doubtKey struct {
	reason        Reason
	table, column string
	rows          int64
}

const moreStores = "pass the directories of more stores, if there are any"

// The steps for unreadableSchema and unreadableRows. Other replicas may have the same bytes.
var (
	afterUnreadableSchema = hint.Say("pass CREATE TABLE statements with `--schema FILE`; or " +
		"print keys and values: `dump --format jsonl --at T DIR…`")
	afterUnreadableRows = hint.Say("`check DIR…` names the damage. If no other store has these " +
		"rows, take them from a backup")
)

// doubtOf returns a doubt about one table.
func doubtOf(t *Table, reason Reason, what string) Doubt {
	return Doubt{Reason: reason, What: t.Name() + ": " + what, Table: t.Name(), table: t}
}

// asDoubts returns a doubt for each flaw.
func (in Incomplete) asDoubts(isOutside bool) (all []Doubt) {
	for _, f := range in.Flaws {
		d := Doubt{Reason: flawReasons[f.Kind], StoreID: f.Store, TS: f.Reached,
			What:  Incomplete{T: in.T, Flaws: []Flaw{f}}.Lines()[0],
			table: f.Table, flaw: &f, isOutside: isOutside}
		if f.Table != nil {
			d.Table = f.Table.Name()
		}
		if key := f.Keys.Lower; key != nil {
			d.Start, d.StartDecoded = humanize.Hex(key), new(mvcc.DescribeKey(key, f.keyspaces))
		}
		if key := f.Keys.Upper; key != nil {
			d.End, d.EndDecoded = humanize.Hex(key), new(mvcc.DescribeKey(key, f.keyspaces))
		}
		if f.Kind == cluster.Unreached && in.T != mvcc.MaxTS {
			d.Next = hint.Words(moreStores + ", or choose an earlier time")
		}
		if f.Kind == cluster.Unconfirmed {
			d.Next = hint.Say("`compare DIR…` shows the value of each replica")
		}
		all = append(all, d)
	}
	return all
}

// note adds a doubt that a read has found, unless an earlier read of the same rows has.
func (c *Cluster) note(d Doubt) {
	if c.isNoted == nil {
		c.isNoted = map[doubtKey]bool{}
	}
	if k := (doubtKey{d.Reason, d.Table, d.column, d.Rows}); !c.isNoted[k] {
		c.isNoted[k], c.noted = true, append(c.noted, d)
	}
}

// noteUnfit notes that n rows of a table do not decode, if there are any.
func (c *Cluster) noteUnfit(t *Table, n int64) {
	if n == 0 {
		return
	}
	d := doubtOf(t, unfitRows, humanize.Plural(n, "row does", "rows do")+" not match the schema")
	d.Rows, d.Next = n, hint.Say("`dump --format sql --at T -o FOLDER DIR…` writes such rows "+
		"as they are into *.unfit.tsv, and gives their columns the defaults")
	c.note(d)
}
