package export

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// No statement can give a generated column a value: a load computes it again. In another zone or
// mode than the row's writer had, the result can differ from the stored one. Only a server can
// evaluate the expression. So a dump has a checksum of the stored results, and its load fails if
// the server has others.

// resultCheck returns the statements that fail if the loaded table has other generated values than
// the dumped rows; "" if none are needed. It notes a doubt for the columns that they cannot check.
func (c *Cluster) resultCheck(d *Done) string {
	t := d.Table
	sum, unchecked := tidb.NewResultSum(t.Info)
	c.noteUnchecked(d, unchecked, hint.Say("after the load, compare the column with the rows "+
		"that `dump --format jsonl --at T DIR…` prints"))
	if sum == nil {
		return ""
	}
	// TiDB has no SIGNAL, so the check fails by preparing its message as a statement.
	message := fmt.Sprintf("generated columns differ: dump again with the --time-zone in which %s "+
		"was written. The load has used %s", t.Name(), rowsql.ZoneName(c.zoneFor(t)))
	return rowsql.Head + fmt.Sprintf("SET @tikv_repair=(%s);\n"+
		"SET @tikv_repair_end=IF(@tikv_repair=%d,'DO 0',%s);\n"+
		"PREPARE tikv_repair FROM @tikv_repair_end;\n", sum.Query(), d.resultSum,
		rowsql.QuoteText(message))
}

// noteUnchecked notes a doubt for each generated column that no load will compare.
func (c *Cluster) noteUnchecked(d *Done, columns []*tidb.Column, next hint.Message) {
	if d.Rows == 0 && d.Kept == 0 {
		return
	}
	for _, column := range columns {
		doubt := doubtOf(d.Table, uncheckedColumn, fmt.Sprintf("a load computes column %s again, "+
			"and nothing compares it with the stored values", column.Name))
		doubt.Next, doubt.column = next, string(column.Name)
		c.note(doubt)
	}
}

// writeChecks writes the resultCheck of each table, for load.sh.
func (f *folder) writeChecks(c *Cluster, done []*Done) error {
	for _, d := range done {
		if check := c.resultCheck(d); check != "" {
			if err := f.put(d.Table.fileName()+"-check.txt", check); err != nil {
				return err
			}
		}
	}
	return nil
}
