package audit

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// A restore has failed 90 days ago, and BR has left its database.
func TestLeftoverOfBR(t *testing.T) {
	dir := fixtures.Dir(t, "tidb-tables")
	put(t, []string{dir + "/data"}, valued(mvcc.EncodeBytes(metaKey("DBs", 'h'), []byte("DB:109")),
		after(end, -90*24*time.Hour), `{"id":109,"db_name":"__TiDB_BR_Temporary_mysql","state":5}`))
	const at = mvcc.TS(471397455505915905)
	out := tryReset(t, dir, 0, at)
	contains(t, out, "job-at-t", "a BR restore (database __TiDB_BR_Temporary_mysql) has never ended")
	if strings.Contains(out, "cancel") {
		t.Error("the advice is to cancel a job that does not exist")
	}

	// The leftover does not hide the good times around another job.
	const beforeDDL, inDDL, afterDDL = "471397435936866306", 471397435989295105,
		"471397436041461762"
	contains(t, tryReset(t, dir, refused, inDDL), "T is inside DDL job 113",
		"--to-ts "+beforeDDL, "--to-ts "+afterDDL)
	contains(t, tool(t, dir, 0, "inspect", "--limits", "--verbose", "data"),
		afterDDL+" DDL job 113")

	// Now the restore may have gone on after T.
	_, err := many.AddSST(disk, dir+"/data", 6, after(at, time.Minute).Time(),
		[]report.Record{version(row(112, 0), at-2, at-1)})
	must(t, err)
	contains(t, tryReset(t, dir, refused, at), "T is inside a BR restore")
}
