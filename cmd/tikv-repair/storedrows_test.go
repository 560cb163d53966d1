package main

import (
	"bytes"
	"os"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// A rewind that is repeated after an upgrade takes over the deleted-rows file of the release. It
// would refuse the name of a file that it does not understand.
func TestStoredDeletedRows(t *testing.T) {
	for _, file := range promise.Files(t, "deleted-rows.jsonl") {
		s, stored := newSite(t, "tidb-torn-in-job"), must(os.ReadFile(file))
		s.run(0, "recover --failed-stores 1,2 --to-ts consistent --force=job-at-t --pd /pd "+
			"--deleted-rows /lost.jsonl --yes", s.dirs...)
		if !bytes.Equal(s.file("/lost.jsonl"), stored) {
			t.Errorf("%s has changed", file)
		}
	}
}
