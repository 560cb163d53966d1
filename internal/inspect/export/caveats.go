package export

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// This file tells the operator which parts of a table may not come back as they were.

// caveats is a sorted set.
type caveats []tidb.Caveat

func (all *caveats) add(more ...tidb.Caveat) {
	for _, c := range more {
		at, found := slices.BinarySearchFunc(*all, c, func(a, b tidb.Caveat) int {
			return cmp.Or(cmp.Compare(a.Of, b.Of), cmp.Compare(a.Kind, b.Kind))
		})
		if !found {
			*all = slices.Insert(*all, at, c)
		}
	}
}

// needsClient tells whether only INSERT statements bring the rows of a caveat back.
func needsClient(c tidb.Caveat) bool {
	return slices.Contains([]tidb.CaveatKind{tidb.TypedJSON, tidb.RepeatedHour, tidb.GeneratedYear,
		tidb.EmptyMember, tidb.ForeignText}, c.Kind)
}

// allCaveats returns those of the table's definition, and those of its rows.
func (d *Done) allCaveats() []tidb.Caveat { return append(d.Table.Info.Caveats(), d.caveats...) }

// Warnings returns a line for each part of the dumped tables that a load may change.
func (c *Cluster) Warnings(done []*Done, f Format) (lines []string) {
	for _, d := range done {
		for _, caveat := range d.allCaveats() {
			lines = append(lines, d.Table.describe(caveat, c.explain(caveat, f)))
		}
		for _, id := range d.Table.Info.AutoIDs() {
			if c.schemaGiven && id.Use != tidb.RowID {
				lines = append(lines, fmt.Sprintf("%s: the counter of %s is lost, so the ids of "+
					"deleted rows can be allocated again. Raise it after the load", d.Table.Name(),
					id.Use))
			}
		}
	}
	return lines
}

// noteOpaqueJSON notes a doubt for each column with values that no SQL brings back.
func (c *Cluster) noteOpaqueJSON(t *Table, all caveats) {
	for _, caveat := range all {
		if caveat.Kind == tidb.OpaqueJSON {
			d := doubtOf(t, inexactValues, "some JSON values of "+caveat.Of+" become strings")
			d.column = caveat.Of
			d.Next = hint.Words("all other values are right. Check the queries that rely on " +
				"the type of these values")
			c.note(d)
		}
	}
}

func (t *Table) describe(caveat tidb.Caveat, explanation string) string {
	return t.Name() + ", " + caveat.Of + ": " + explanation
}

// explain says what happens to the values of a caveat, and what to do.
func (c *Cluster) explain(caveat tidb.Caveat, f Format) string {
	cure := " Dump this table with --format sql"
	if f == SQL {
		cure = " So load.sh sends this table through the client, which is slower"
	}
	switch caveat.Kind {
	case tidb.ByZone:
		return "a load computes it again, in the time zone " + rowsql.ZoneName(c.Zone) +
			". If the application wrote in another zone, dump again with --time-zone ZONE. The " +
			"load fails if a stored value differs"
	case tidb.ByMode:
		return "a load computes it again. Zero or invalid dates, weeks, divisions, negative " +
			"unsigned numbers and AES depend on the session. If it has such values, check them"
	case tidb.LocalDefault:
		return "an old TiDB has stored its default without a zone, and a load takes it for UTC. " +
			"If that TiDB ran in another zone, correct the default and the rows that have it"
	case tidb.Definer:
		return "a dump has no accounts. Create this one with its grants, or the view cannot be read"
	case tidb.TypedJSON:
		return "its JSON has times, bytes or unsigned numbers. Lightning and IMPORT INTO would " +
			"change their type." + cure
	case tidb.RepeatedHour:
		return "some times are in an hour that " + rowsql.ZoneName(c.Zone) + " has twice. " +
			"Lightning and IMPORT INTO would shift them." + cure
	case tidb.GeneratedYear:
		return "the importer of TiDB 8.5 crashes at a generated YEAR." + cure
	case tidb.EmptyMember:
		return "CSV and IMPORT INTO cannot tell its member '' from the number 0." + cure
	case tidb.OpaqueJSON:
		return "its JSON has values that no SQL can make, such as those of a BLOB column. They " +
			"come back as strings, as SELECT shows them"
	case tidb.ForeignText:
		return "some texts have characters that are not in its character set. Lightning " +
			"and IMPORT INTO would store ? for them." + cure
	case tidb.MovingDate:
		return "for rows from before its ADD COLUMN, TiDB answers the date of each read. They " +
			"get " + c.today() + ". UPDATE them if they need another date"
	}
	return string(caveat.Kind) // from the folder of a later release
}
