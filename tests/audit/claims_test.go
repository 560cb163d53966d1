package audit

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A repair that has not read the old data says so, and calls no region healthy.
func TestUnreadDataIsNamed(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "v857-levels")
	const unread = "Old data was not read"
	if out := want(t, dir, 0, "recover --yes data"); strings.Contains(out, unread) {
		t.Error("recover says that it has not read everything")
	}
	want(t, dir, 0, "recover --quick --yes data", unread, "the states and raft logs of all regions")
	want(t, dir, 0, "reset --yes --safe-point 0 --to-ts 471206504529133578 data", unread)
}

// A repair that leaves a record with impossible timestamps is not verified.
func TestWrongRecordThatStays(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "tidb-tables")
	put(t, []string{dir + "/data"}, version(row(114, 0), after(end, time.Minute), end+1))
	shorten(t, dir+"/data/db/CURRENT", 50)
	want(t, dir, 1, "recover --yes data", "timestamp-order")
	if verified(want(t, dir, 0, "recover --yes --force=timestamp-order data")) {
		t.Error("the result counts as verified")
	}
}
