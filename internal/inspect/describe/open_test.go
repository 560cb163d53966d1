package describe_test

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func open(t *testing.T, name, dir string) *scan.Store {
	t.Helper()
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, name)), dir, scan.Options{})
	if err != nil {
		t.Fatalf("%s %s: %v\nnext: %s", name, dir, err, errs.Next(err))
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// singles are the stores of one directory with transactional data that this tool reads.
var singles = []string{"single-default", "single-levels", "single-lz4-ranges", "single-raftdb",
	"single-clean-stop", "single-titan"}
