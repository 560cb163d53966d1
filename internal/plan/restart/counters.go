package restart

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
)

// Counters names the counters of TiDB that are behind the data after a repair, or may be. A counter
// and its rows are in different regions, so a repair can keep rows with higher ids than the
// counter. TiDB would then give out these ids again.
type Counters struct {
	GlobalID *GlobalID `json:"next_global_id,omitempty"`
	// Behind are the counters that are known to be too low. Unchecked are those that may be, and
	// that the repair cannot check. Both lists have the tables of users first.
	Behind    []Counter `json:"behind,omitempty"`
	Unchecked []Counter `json:"unchecked,omitempty"`
	// Rewound are the sequences that the rewind takes back, if its plan has no KeptCounters.
	Rewound []Counter `json:"rewound,omitempty"`
	// Unread is true if the repair cannot read NextGlobalID, from which TiDB takes the ids of
	// databases, tables and DDL jobs. Its record is lost, or in a snapshot that is not applied yet.
	Unread bool `json:"unread,omitempty"`
	// Unanswered: the plan was made without the answers about the counters.
	Unanswered bool `json:"unanswered,omitempty"`
}

// GlobalID is a NextGlobalID that is below the id of a table.
type GlobalID struct {
	Value   int64 `json:"value"`
	Highest int64 `json:"highest_id"`
	// Command raises it. See RaiseGlobalID.
	Command string `json:"command"`
}

// Counter is a counter of a table, or a sequence.
type Counter struct {
	Table   string `json:"table"`
	Use     string `json:"counter"` // AUTO_INCREMENT, AUTO_RANDOM, _tidb_rowid, SEQUENCE
	Value   uint64 `json:"value,omitempty"`
	Highest uint64 `json:"highest_id,omitempty"`
	SQL     string `json:"sql,omitempty"`
	// MayBeFurther: lost writes may have moved a sequence of Rewound further than SQL does.
	MayBeFurther bool `json:"may_be_further,omitempty"`
}

// Holds tells whether the counters have passed the check: the stores have answered, NextGlobalID
// was readable, and no counter is known to be too low. It ignores Unchecked and Rewound, and is
// true for nil.
func (c *Counters) Holds() bool {
	if c == nil {
		return true
	}
	return c.GlobalID == nil && len(c.Behind) == 0 && !c.Unread && !c.Unanswered
}

// globalIDMargin is how far NextGlobalID is raised above the highest known id. Lost DDL jobs, and
// lost tables without rows, may have had higher ids. TiDB's own tables may still name these ids,
// for example in the ranges that GC has yet to delete.
const globalIDMargin = 100

// RaiseGlobalID returns a shell command that raises NextGlobalID from value to more than highest
// plus globalIDMargin.
//
// No statement sets that counter. So the command creates and drops an empty database many times.
// Each round uses three ids: one for the database, and one for each of the two DDL jobs. No table
// gets an id meanwhile, so no row is read or deleted.
//
// database must be an unused name that needs no quotes. If it exists after all, mysql stops at the
// error, before the DROP.
func RaiseGlobalID(value, highest int64, database string) *GlobalID {
	const idsPerRound = 3
	rounds := (highest+globalIDMargin-value)/idsPerRound + 1
	command := fmt.Sprintf("yes 'CREATE DATABASE %s; DROP DATABASE %s;' | head -n %d | "+
		"mysql -h TIDB-HOST -P 4000 -u root -p", database, database, rounds)
	return &GlobalID{Value: value, Highest: highest, Command: command}
}

// maxUnchecked is how many counters a step names.
const maxUnchecked = 8

// Steps returns the steps between the start of TiDB and that of the applications.
func (c *Counters) Steps() (steps []Step) {
	if c == nil {
		return nil
	}
	add := func(kind Kind, p Step) {
		p.Kind, p.What = kind, "Before applications connect to TiDB, "+p.What
		steps = append(steps, p)
	}
	if g := c.GlobalID; g != nil {
		add(KindCounters, Step{What: "raise NextGlobalID", Commands: []string{g.Command},
			Why: fmt.Sprintf("it is %d, but id %d is in use. A new table could begin with the rows "+
				"of a lost one. Only DDL raises it", g.Value, g.Highest),
			Done: fmt.Sprintf("ADMIN SHOW DDL JOBS 1 shows a JOB_ID above %d",
				g.Highest+globalIDMargin)})
	}
	if len(c.Behind) > 0 {
		p := Step{What: "raise " + humanize.Plural(len(c.Behind), "counter", "counters"),
			Why: "TiDB would allocate ids that rows already have"}
		for _, x := range c.Behind {
			p.Commands = append(p.Commands, x.SQL)
		}
		add(KindCounters, p)
	}
	if len(c.Rewound) > 0 {
		p := Step{What: "advance the sequences, with a margin if commits are lost",
			Why: "TiDB would repeat the numbers that it allocated after T"}
		for _, x := range c.Rewound {
			p.Commands = append(p.Commands, x.SQL)
		}
		add(KindAfter, p)
	}
	const how = ". SHOW TABLE t NEXT_ROW_ID shows a counter. ALTER TABLE t AUTO_INCREMENT = n " +
		"or AUTO_RANDOM_BASE = n raises it, and SELECT SETVAL(s, n) raises a sequence"
	if c.Unanswered || c.Unread {
		why := "the repair cannot read NextGlobalID"
		if c.Unanswered {
			why = "the stores have not answered the plan's questions about them"
		}
		add(KindCounters, Step{What: "compare the counters of all written tables with their ids",
			Why: "the repair may have lowered them, and " + why + how,
			Warnings: []string{"create no table until ADMIN SHOW DDL JOBS 1 shows a JOB_ID above " +
				"the ids of all tables that had rows"}})
	} else if len(c.Unchecked) > 0 {
		add(KindAfter, Step{What: "compare with the highest values in use: " + c.uncheckedNames(),
			Why: "the repair may have lowered them, and cannot check them" + how})
	}
	return steps
}

func (c *Counters) uncheckedNames() string {
	var names []string
	for _, x := range c.Unchecked[:min(len(c.Unchecked), maxUnchecked)] {
		names = append(names, fmt.Sprintf("%s (%s)", x.Table, x.Use))
	}
	if more := len(c.Unchecked) - maxUnchecked; more > 0 {
		names = append(names, fmt.Sprintf("and %d more in counters.unchecked of --json", more))
	}
	return strings.Join(names, ", ")
}
