package main

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// The size of the file decides its time. A Delete has no value, but its line has the deleted row.
func TestRowsFileIsEstimated(t *testing.T) {
	const end = mvcc.TS(1 << 59) // after all commits of the fixtures
	deletions := twoVersionsEach(500, end)
	for i := 1; i < len(deletions); i += 2 {
		w := must(mvcc.ParseWrite(deletions[i].Value))
		deletions[i].Value = mvcc.Write{Type: mvcc.WriteDelete, StartTS: w.StartTS}.Append(nil)
	}
	for name, c := range map[string]struct {
		fixture string
		to      mvcc.TS
		added   []report.Record
	}{
		"many types": {"tidb-types", 471501697910046722, nil},
		"tables":     {"tidb-tables", 471397455505915905, nil},
		"updates":    {"single-default", end, twoVersionsEach(500, end)},
		"deletions":  {"single-default", end, deletions},
	} {
		s := newSite(t, c.fixture)
		fs := memfs.New(s.mem)
		if err := many.Put(fs, s.dirs[0], c.added...); err != nil {
			t.Fatal(err)
		}
		var estimate deletedrows.Estimate
		var takes time.Duration
		_, err := repair.Cluster(t.Context(), repairs.Local(fs, s.dirs, scan.Options{}),
			repair.ClusterOptions{Command: "reset", Threads: 1, Now: time.Unix(1, 0),
				Plan: plan.Options{PlanID: "reset-1", ToTS: c.to, SafePoint: 1,
					Forced: []string{"job-at-t", "most-rows-lost"}},
				DeletedRows: deletedrows.Options{FS: fs, File: "/rows.jsonl"},
				Show: func(s *repair.Overview) {
					estimate, takes = s.DeletedRows.Estimate, s.Takes
				}})
		if err != nil {
			t.Fatal(name, err)
		}
		size := int64(len(s.file("/rows.jsonl")))
		t.Logf("%s: %d bytes, %+v", name, size, estimate)
		if estimate.LeastBytes > size || max(3*estimate.Bytes/size, 3*size/estimate.Bytes) >= 4 ||
			estimate.Takes == 0 || takes < estimate.Takes {
			t.Errorf("%s: %d bytes, for %+v of %s", name, size, estimate, takes)
		}
	}
}

// Saving shows its lines as the total, and the time that is left for the command includes it.
func TestSavingShowsItsProgress(t *testing.T) {
	s, reset := smallRewind(t, "single-default")
	s.addNewerRows(200, 32<<10, time.Second)
	clock := &slowClock{t: time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)}
	var talk strings.Builder
	e := memEnv(s.mem, io.Discard, &talk)
	e.FS = progress.NewPulse(clock.now, func() error {
		clock.pass(time.Second)
		return nil
	}).Watch(e.FS)
	e.Now, e.Every = clock.now, clock.tick
	if status := newApp(e).Run(t.Context(), append(strings.Fields(reset), "-y", "--progress=json",
		"--force=most-rows-lost", "--deleted-rows=/rows.jsonl", s.dirs[0])); status != 0 {
		t.Fatalf("status %d\n%s", status, &talk)
	}
	lines, underWay := len(s.readRowsFile("/rows.jsonl")), 0
	for line := range strings.Lines(talk.String()) {
		var sign struct {
			Phase       string
			Done, Total int
			Left        float64 `json:"seconds_left"`
			Command     struct {
				Left float64 `json:"seconds_left"`
			}
		}
		if json.Unmarshal([]byte(line), &sign) != nil || sign.Phase != "saving the deleted rows" {
			continue
		}
		underWay += replicastate.Btoi(0 < sign.Done && sign.Done < lines)
		if sign.Total != lines || sign.Command.Left < sign.Left {
			t.Errorf("for %d lines: %s", lines, line)
		}
	}
	if underWay == 0 {
		t.Error("the progress does not show the saving")
	}
}
