package clusterinfo

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// CheckTables returns an ADMIN CHECK TABLE for each of these tables that the schema names. Users'
// tables come first, and all partitions of a table share one statement.
func (f *Info) CheckTables(ids []int64) (out []string) {
	var named []report.TableName
	for _, id := range ids {
		if t, ok := f.input.Tables[id]; ok && t.DB != "" {
			named = append(named, t)
		}
	}
	slices.SortFunc(named, func(a, b report.TableName) int {
		return cmp.Or(replicastate.Btoi(report.SystemDB(a.DB))-replicastate.Btoi(
			report.SystemDB(b.DB)),
			cmp.Compare(a.DB, b.DB), cmp.Compare(a.Name, b.Name))
	})
	for _, t := range named {
		out = append(out, "ADMIN CHECK TABLE "+tidb.Quote(t.DB)+"."+tidb.Quote(t.Name)+";")
	}
	return slices.Compact(out)
}
