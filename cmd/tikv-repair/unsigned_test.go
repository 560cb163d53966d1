package main

import (
	"strings"
	"testing"
)

// shop.high of tidb-types has a primary key of BIGINT UNSIGNED.
func TestUnsignedRowIDs(t *testing.T) {
	t.Parallel()
	const id, stored = "10000000000000000017", "-8446744073709551599"
	s := newSite(t, "tidb-types")
	for _, line := range []string{"mvcc --key t_229_r_" + id, "mvcc --key t_229_r_" + stored,
		"mvcc --table 229 --handle " + id, "mvcc --table 229 --handle " + stored,
		"scan --cf write --limit 1 --from t_229_r_" + id} {
		out, _ := s.run(0, line, s.dirs...)
		contains(t, out, "table 229 row "+id)
	}
	out, _ := s.run(0, "mvcc --json --key t_229_r_"+id, s.dirs...)
	contains(t, out, `"handle": `+stored, `"unsigned_handle": "`+id+`"`)

	res := s.runRewind("recover --safe-point 1 --force=job-at-t,most-rows-lost " +
		"--to-ts=471501608819884033")
	var handles []string
	for _, v := range s.readRowsFile(res.DeletedRows.File) {
		if v.Table == "shop.high" {
			handles = append(handles, v.Handle)
		}
	}
	if all := strings.Join(handles, " "); !strings.Contains(all, id) || strings.Contains(all, "-") {
		t.Errorf("the deleted-rows file has the handles %s", all)
	}
}
