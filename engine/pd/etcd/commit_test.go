package etcd

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestCommitApplied(t *testing.T) {
	const dir = "/pd/member"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for lag := range uint64(3) {
		fs := memfs.New(fixtures.Mem(t, "multi5-lost3", fixtures.WithPD()))
		db, err := Open(fs, dir, Options{})
		must(err)
		before, err := readLogEnd(fs, dir)
		must(err)
		must(before.writeCommit(fs, db.Index-lag))

		must(CommitApplied(fs, dir))
		after, err := readLogEnd(fs, dir)
		must(err)
		if after.commit != db.Index || after.index != before.index || after.term != before.term ||
			after.vote != before.vote {
			t.Errorf("lag %d: the log ends with %+v, and ended with %+v", lag, after, before)
		}
		start, err := Simulate(fs, dir, nil, nil)
		must(err)
		must(start.Fails)
	}
}
