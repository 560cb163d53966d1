package quorum

import (
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A clean after recover changes no data: recover still knows that it has done everything.
func TestRecoverAgainAfterClean(t *testing.T) {
	s := load(t, "multi3-lost2").survivors("/store2")
	fs := fixtures.Disk(s.copyOf(t))
	_, err := together(t, fs, s, s.options(0))
	must(t, err)
	must(t, fsys.WriteFileSync(fs, "/store2/"+engine.LastConfig, []byte("[server]\n"), ""))
	res, err := clean.Run(fs, s.survive, clean.Options{Now: now.Add(time.Hour)})
	if err != nil || res.State != commit.StateDone {
		t.Fatal(res, err)
	}
	o := s.options(0)
	o.PlanID = "another"
	if again, err := together(t, fs, s, o); err != nil || !again.DoneBefore {
		t.Errorf("recover after clean: %+v, %v", again, err)
	}
}

// After apply, TiKV was started and has written its own panic_mark_file. A second apply has nothing
// to do, and leaves the file.
func TestApplyAgainAfterAPanic(t *testing.T) {
	s := load(t, "multi3-lost2").survivors("/store2")
	f := &fleet{t, s, s.copyOf(t), s.options(0)}
	p, _ := f.decide()
	_, err := f.apply(p, "/store2")
	must(t, err)
	mark := "/store2/" + engine.PanicMark
	must(t, fsys.WriteFileSync(fixtures.Disk(f.fs), mark, nil, ""))
	if res, err := f.apply(p, "/store2"); err != nil || !res.DoneBefore {
		t.Errorf("apply again: %+v, %v", res, err)
	}
	if ok, err := fsys.Exists(fixtures.Disk(f.fs), mark); err != nil || !ok {
		t.Errorf("the panic_mark_file: %v, %v", ok, err)
	}
}

// The times in a result are those of the whole run, not only of the writing.
func TestTimesOfAResult(t *testing.T) {
	fixtures.Long(t)
	s := load(t, "multi3-lost2").survivors("/store2")
	f := &fleet{t, s, s.copyOf(t), s.options(0)}
	p, _ := f.decide()
	const pause = 1200 * time.Millisecond
	for _, dry := range []bool{true, false} {
		res, err := edits.Apply(t.Context(), fixtures.Disk(f.fs), "/store2",
			repair.ClusterOptions{Given: p, Plan: plan.Options{Forced: young},
				Threads: 2, Now: now, DryRun: dry,
				Show: func(*repair.Overview) { time.Sleep(pause) }})
		must(t, err)
		if res.Seconds < pause.Seconds() {
			t.Errorf("dry run %v: %.3f s", dry, res.Seconds)
		}
		ended, _ := time.Parse(time.RFC3339, res.Ended)
		if !dry && ended.Before(now.Add(pause).Truncate(time.Second)) {
			t.Errorf("begun at %s, ended at %s", now.Format(time.RFC3339), res.Ended)
		}
	}
}
