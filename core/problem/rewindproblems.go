package problem

import (
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// These problems say that the data at T are missing, or probably not those that the operator wants.
// texts.txt has their messages.

// RewoundBefore: an earlier rewind has deleted versions that a read at T needs.
type RewoundBefore struct {
	Store  uint64  `json:"store_id"`
	Dir    string  `json:"dir"`
	PlanID string  `json:"plan_id"`       // of that rewind
	Before mvcc.TS `json:"earlier_to_ts"` // its T
	T      mvcc.TS `json:"to_ts"`
	// Started: TiKV has been started since, so that undo is not possible any more.
	Started bool `json:"started_since"`
}

func (*RewoundBefore) Name() string       { return "rewound-before" }
func (*RewoundBefore) Severity() Severity { return Error }
func (p *RewoundBefore) Where() string    { return atStore(p.Store) }

// RowLoss counts the rows before and after a rewind.
type RowLoss struct {
	Store  uint64  `json:"store_id,omitempty"` // 0: several stores together
	T      mvcc.TS `json:"to_ts"`
	Newest mvcc.TS `json:"newest_commit_ts"`
	First  mvcc.TS `json:"first_commit_ts,omitempty"` // 0: not known, or not above T
	Rows   int64   `json:"rows"`                      // that readers find today
	Left   int64   `json:"rows_at_t"`
	// WithIndexes: both numbers include index entries.
	WithIndexes bool `json:"with_index_entries,omitempty"`
}

func (*RowLoss) Severity() Severity { return Error }
func (p *RowLoss) Where() string    { return atStore(p.Store) }

// Hint says what may be wrong with T.
func (p *RowLoss) Hint() string {
	// The operator may have typed a Unix time. Each range has the years from 1973 to 2286.
	var unix time.Time
	switch n := int64(p.T); {
	case n >= 1e8 && n < 1e10:
		unix = time.Unix(n, 0)
	case n >= 1e11 && n < 1e13:
		unix = time.UnixMilli(n)
	case n >= 1e14 && n < 1e16:
		unix = time.UnixMicro(n)
	}
	if !unix.IsZero() {
		return "; T looks like a Unix time, which would be " + unix.UTC().Format(time.RFC3339)
	}
	if days := (p.Newest.Physical() - p.T.Physical()) / (24 * time.Hour).Milliseconds(); days > 0 {
		return fmt.Sprintf("; T is more than %s before the newest commit",
			humanize.Plural(days, "day", "days"))
	}
	return ""
}

// NothingLeft: no row exists at T.
type NothingLeft struct{ RowLoss }

func (*NothingLeft) Name() string { return "nothing-left" }

// MostRowsLost: less than half of the rows exist at T.
type MostRowsLost struct{ RowLoss }

func (*MostRowsLost) Name() string { return "most-rows-lost" }

// UnreadableRows: the values of rows that exist at T are damaged or missing.
type UnreadableRows struct {
	Store  uint64   `json:"store_id"`
	Dir    string   `json:"dir"`
	Rows   int64    `json:"rows"`
	Keys   []string `json:"keys"` // the first ones, upper-case hex, of the default column family
	Reason string   `json:"reason"`
}

func (*UnreadableRows) Name() string       { return "unreadable-rows" }
func (*UnreadableRows) Severity() Severity { return Error }
func (p *UnreadableRows) Where() string    { return atStore(p.Store) }

// OldDataUnread: discard would close a repair with --quick before its old data was read.
type OldDataUnread struct {
	PlanID string   `json:"plan_id"`
	Dirs   []string `json:"dirs"`
}

func (*OldDataUnread) Name() string       { return "old-data-unread" }
func (*OldDataUnread) Severity() Severity { return Error }
func (p *OldDataUnread) Where() string    { return p.PlanID }

// RowsNotSaved: discard would delete the only copy of the rows that a rewind has deleted.
type RowsNotSaved struct {
	PlanID string  `json:"plan_id"`
	T      mvcc.TS `json:"to_ts"`
	// Rows is false if only RawEntries are at stake, which no deleted-rows file has.
	Rows       bool  `json:"rows"`
	RawEntries int64 `json:"raw_entries,omitempty"`
	// Unreadable: the plan or the journal is damaged, so that no command can save the rows.
	Unreadable bool `json:"unreadable,omitempty"`
	// Files were written for the rows, but do not count.
	Files []FaultyFile `json:"files,omitempty"`
	// Dirs are those of the stores of the rewind. The directories of OtherStores are unknown.
	Dirs        []string `json:"dirs"`
	OtherStores []uint64 `json:"other_stores,omitempty"`
}

// FaultyFile is a deleted-rows file that does not count as saved.
type FaultyFile struct {
	Path  string    `json:"path"`
	Fault FileFault `json:"fault"`
}

// FileFault completes the sentence "The file is".
type FileFault string

// The faults of a deleted-rows file.
const (
	FileMissing    FileFault = "not on this machine"
	FileUnreadable FileFault = "unreadable"
	FileChanged    FileFault = "changed"
	FileIncomplete FileFault = "incomplete"
	FileUnproven   FileFault = "possibly incomplete"
)

func (*RowsNotSaved) Name() string       { return "rows-not-saved" }
func (*RowsNotSaved) Severity() Severity { return Error }
func (p *RowsNotSaved) Where() string    { return p.PlanID }
