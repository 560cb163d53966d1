package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// checkWithOldRows runs a check of a fixture to whose stores it has added old rows. share is the
// part of these rows that the check has read.
func checkWithOldRows(t *testing.T, fixture, stores, flags string,
	prepare func(*term.Env)) (screen string, share float64) {
	t.Helper()
	mem := fixtures.Mem(t, fixture, fixtures.WithPD())
	var files []string
	for _, dir := range strings.Fields(stores) {
		s := must(scan.Open(fixtures.Disk(mem), dir, scan.Options{}))
		_, hasRegion := s.RegionFinder().Find(mvcc.DataKey([]byte("u"), 1))
		s.Close()
		if hasRegion {
			files = append(files,
				must(many.AddOldRows(fixtures.Disk(mem), dir, time.Unix(1, 0)))...)
		}
	}
	var out, said strings.Builder
	e := memEnv(mem, &out, &said)
	reads := fixtures.CountReads(e.FS)
	e.FS = reads
	prepare(&e)
	newApp(e).Run(t.Context(), strings.Fields("check /pd "+flags+" "+stores))
	var read, size int64
	const metadata = 32 << 10 // the index and the properties of an SST
	for _, file := range files {
		read, size = read+max(0, reads.Of(file)-metadata), size+must(mem.Stat(file)).Size()
	}
	if size == 0 {
		t.Fatal("no store has the region of the old rows")
	}
	return out.String(), float64(read) / float64(size)
}

func allAreLarge(e *term.Env) { e.LongRead = 1 }

// Without a quorum, large stores get the advice of the full check, with --quick, and stay unread.
func TestCheckStopsWhenItKnowsEnough(t *testing.T) {
	t.Parallel()
	type result struct {
		StoppedEarly bool `json:"stopped_early"`
		Stores       []struct {
			Quick      bool
			NotChecked []string `json:"not_checked"`
		}
		Choices []struct {
			Command         string
			Rehearsed       bool
			Price, Refusals any
		}
		Loss map[string]any `json:"loss_summary"`
	}
	for fixture, stores := range map[string]string{"v857-power3": "/store0",
		"bank-lost2-catching-up-1": "/store0", "multi5-lost3": "/store0 /store1"} {
		run := func(prepare func(*term.Env)) (r result, share float64) {
			out, share := checkWithOldRows(t, fixture, stores, "--json", prepare)
			if err := json.Unmarshal([]byte(out), &r); err != nil {
				t.Fatal(err, out)
			}
			return r, share
		}
		full, _ := run(func(*term.Env) {})
		short, share := run(allAreLarge)
		if share > 0.02 {
			t.Errorf("%s: check has read %.3f of the old rows", fixture, share)
		}
		if s := short.Stores[0]; full.StoppedEarly || !short.StoppedEarly || !s.Quick ||
			len(s.NotChecked) == 0 {
			t.Errorf("%s: --json does not say what is unread: %+v", fixture, short)
		}
		for i := range short.Choices {
			c := &short.Choices[i]
			contains(t, c.Command, " --quick")
			c.Command = strings.Replace(c.Command, " --quick", "", 1)
		}
		if len(full.Choices) == 0 || !reflect.DeepEqual(full.Choices, short.Choices) ||
			!reflect.DeepEqual(full.Loss, short.Loss) {
			t.Errorf("%s: the full check advises\n%+v\nand the short one\n%+v", fixture, full, short)
		}
	}
	screen, _ := checkWithOldRows(t, "v857-power3", "/store0", "", allAreLarge)
	contains(t, screen, "old rows were NOT checked", "or without --quick")
}

// If the loss check would read too much, check leaves it to the command, and says so.
func TestCheckSkipsALongLossCheck(t *testing.T) {
	t.Parallel()
	for _, patience := range []time.Duration{time.Minute, time.Nanosecond} {
		// The plan deletes a replica with the old rows.
		screen, share := checkWithOldRows(t, "v857-restored3", threeStores, "--quick",
			func(e *term.Env) { e.Patience = patience })
		skips := patience == time.Nanosecond
		if strings.Contains(screen, "If it finds a further loss") != skips ||
			(share <= 0.02) != skips {
			t.Errorf("in %v, check has read %.3f of the old rows\n%s", patience, share, screen)
		}
	}
}

func TestCheckWithAQuorumReadsAll(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ fixture, stores, says string }{
		{"v857-power3", "/store0 /store1", "all regions have a quorum"},
		{"v857-restored3", threeStores, "--to-ts consistent --quick"},
	} {
		screen, share := checkWithOldRows(t, c.fixture, c.stores, "--threads 2", allAreLarge)
		contains(t, screen, c.says)
		if share < 0.9 || strings.Contains(screen, "NOT checked") {
			t.Errorf("%s: check has read the old rows %.2f times\n%s", c.fixture, share, screen)
		}
	}
}
