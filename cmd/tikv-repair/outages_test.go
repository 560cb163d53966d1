package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/tests/faults"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// TestOutages plays the simulator of tests/faults. TIKV_REPAIR_OUTAGES names its seeds.
func TestOutages(t *testing.T) {
	text := cmp.Or(os.Getenv("TIKV_REPAIR_OUTAGES"), fmt.Sprint("1-", fixtures.Sample(8, 300)))
	seeds, err := faults.ParseSeeds(text)
	if err != nil {
		t.Fatal("TIKV_REPAIR_OUTAGES: ", err)
	}
	faults.Simulate(t, seeds, runInMemory)
}

// Each of these seeds has once shown a defect that no other test has.
func TestSeedsThatFailed(t *testing.T) {
	fixtures.Long(t)
	for name, seed := range map[string]uint64{
		"a start_ts after its commit hides a loss":        43,
		"the longer log is on a replica with a bad range": 216,
		"only a store without a raft log knows a commit":  3480,
		"only a replica that lags has the right value":    6846,
	} {
		t.Run(name, func(t *testing.T) {
			faults.Simulate(t, faults.Seeds{First: seed, Last: seed}, runInMemory)
		})
	}
}

// runInMemory is the faults.Program of this command line.
func runInMemory(fs base.FS, now time.Time, args []string) (status int, stdout, stderr string) {
	var out, errs strings.Builder
	a := console.New(console.Env{Version: version, FS: fs, Stdin: strings.NewReader(""),
		Stdout: &out, Stderr: &errs, TempDir: "/tmp", Now: func() time.Time { return now },
		Every:   func(time.Duration, func()) func() { return func() {} },
		Columns: func() int { return 0 }})
	addCommands(a)
	status = a.Run(context.Background(), args)
	return status, out.String(), errs.String()
}
