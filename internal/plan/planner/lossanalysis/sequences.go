package lossanalysis

import (
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// The numbers of a sequence can be in any column, and outside of the database, as on an invoice. So
// no search finds them. This file names the sequences whose counter goes back, or may go back.

// checkSequences adds the sequences that a rewind takes back to Rewound. It adds those that may
// lack their last writes to Unchecked.
func (c *counterCheck) checkSequences() {
	for i := range c.schema.Tables {
		if t := &c.schema.Tables[i]; t.Public && t.Sequence {
			c.checkSequence(t)
		}
	}
}

func (c *counterCheck) checkSequence(t *report.SchemaTable) {
	stored := report.Counter{DBID: t.DBID}
	for _, counter := range t.Counters {
		if counter.Kind == tidb.SequenceCounter && counter.Written >= stored.Written {
			stored = counter
		}
	}
	x := c.RangeAt(tidb.AutoID{Counter: tidb.SequenceCounter}.Key(stored.DBID, t.ID))
	// A replica that is complete up to T can still lack later writes. No row keeps their numbers,
	// so they count only for a sequence that was in use.
	inUse := stored.Later != nil ||
		stored.Written >= recoverypoint.Before(c.LastTS(), recoverypoint.Reach)
	unsure := c.doubtsCountersOf(x) ||
		c.Rewinds() && inUse && c.CompleteUntil(x) != mvcc.MaxTS

	found := restart.Counter{Table: t.FullName(), Use: "SEQUENCE"}
	if stored.Later != nil && t.SequenceInfo != nil {
		found.SQL = t.SequenceInfo.Skip(t.DB, t.Name, stored.Value, *stored.Later)
	}
	switch {
	case found.SQL != "":
		found.MayBeFurther = unsure
		c.Rewound = append(c.Rewound, found)
	case unsure || stored.Later != nil:
		c.Unchecked = append(c.Unchecked, found)
	}
}
