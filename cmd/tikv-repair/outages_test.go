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
