package quorum

import (
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/audit"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// fleet does what an operator does on many machines: one verb at a time, with files in between.
type fleet struct {
	t  *testing.T
	s  subset
	fs *vfs.MemFS
	o  plan.Options
}

// collect writes the report of each store, or its answers to a plan.
func (f *fleet) collect(suffix string, o collect.Options) (files []string) {
	f.t.Helper()
	o.Now, o.Tool, o.ToTS, o.SafePoint = now, "test", f.o.ToTS, f.o.SafePoint
	for _, d := range f.s.survive {
		s := open(f.t, f.fs, d)
		file := d + suffix
		must(f.t, collect.WriteFile(fixtures.Disk(f.fs), file, func(w io.Writer) error {
			return collect.Collect(f.t.Context(), s, w, o)
		}))
		must(f.t, s.Close())
		files = append(files, file)
	}
	return files
}

func (f *fleet) plan(files []string) *plan.Plan {
	f.t.Helper()
	fs := fixtures.Disk(f.fs)
	var in report.Input
	for _, file := range files {
		must(f.t, collect.ReadFile(fs, file, &in))
	}
	must(f.t, in.Close())
	p, err := repairs.MakePlan(in, f.o)
	must(f.t, err)
	for _, v := range audit.Check(in, p) {
		f.t.Error(v)
	}
	must(f.t, agent.WritePlan(fs, "/plan.json", p))
	p, err = agent.ReadPlan(fs, "/plan.json")
	must(f.t, err)
	return p
}

// decide is at most one round of questions and answers. It returns how many questions there were.
func (f *fleet) decide() (*plan.Plan, int) {
	f.t.Helper()
	files := f.collect(".report", collect.Options{})
	p := f.plan(files)
	asked := len(p.Questions)
	if asked == 0 {
		return p, 0
	}
	if p.Final {
		f.t.Error("a plan with questions is final")
	}
	if _, err := f.apply(p, f.s.survive[0]); !errors.Is(err, errs.ErrPlanMismatch) ||
		!strings.Contains(errs.Next(err), "--answer") {
		f.t.Errorf("apply of a plan with questions: %v; next %q", err, errs.Next(err))
	}
	answers := f.collect(".answers", collect.Options{Questions: p.Questions,
		PlanID: p.PlanID})
	p = f.plan(append(files, answers...))
	if len(p.Questions) > 0 || !p.Final {
		f.t.Fatalf("there are %d questions after the answers", len(p.Questions))
	}
	return p, asked
}

// young accepts that most rows of a history are younger than T: they begin in an empty cluster.
var young = []string{"nothing-left", "most-rows-lost"}

func (f *fleet) apply(p *plan.Plan, dir string) (*agent.Result, error) {
	return edits.Apply(f.t.Context(), fixtures.Disk(f.fs), dir,
		repair.ClusterOptions{Given: p, Plan: plan.Options{Forced: young},
			Threads: 2, Now: now, Version: "test"})
}

func (f *fleet) release(p *plan.Plan, dir string, results ...string) (*undo.Released, error) {
	f.t.Helper()
	o := undo.ReleaseOptions{Plan: p}
	for _, r := range results {
		res, err := undo.ReadResults(fixtures.Disk(f.fs), r, p)
		must(f.t, err)
		o.Results = append(o.Results, res...)
	}
	return undo.Release(fixtures.Disk(f.fs), dir, o)
}

// undoneDoesNotCount: a store whose part was taken back has its result still, and keeps the others
// fenced.
func (f *fleet) undoneDoesNotCount(p *plan.Plan, busy []string) {
	t := f.t
	t.Helper()
	other := *f
	other.fs = vfs.NewMem()
	for _, d := range f.s.survive {
		if ok, err := vfs.Clone(f.fs, other.fs, d, d); err != nil || !ok {
			t.Fatal(ok, err)
		}
	}
	_, err := undo.Undo(fixtures.Disk(other.fs), busy[1], undo.Options{})
	must(t, err)
	if _, err := other.release(p, busy[0], f.s.survive...); !errors.Is(err, errs.ErrPlanMismatch) ||
		!open(t, other.fs, busy[0]).Fenced() {
		t.Errorf("release of %s after the undo of %s: %v", busy[0], busy[1], err)
	}
}

// repairAll applies on each store, proves all, and releases.
func (f *fleet) repairAll(p *plan.Plan) {
	t := f.t
	t.Helper()
	var busy, idle []string
	for _, d := range f.s.survive {
		if !p.Store(f.s.ids[d]).Idle() {
			busy = append(busy, d)
		}
	}
	for i, d := range f.s.survive {
		res, err := f.apply(p, d)
		if err != nil {
			t.Fatalf("apply %s: %v\nnext: %s", d, err, errs.Next(err))
		}
		if !slices.Contains(busy, d) {
			if res.State != commit.StateUnchanged {
				t.Errorf("%s has nothing to do: %q", d, res.State)
			}
			idle = append(idle, d)
			continue
		}
		several := len(busy) > 1
		if res.State != commit.StateDone || res.Fenced != several ||
			open(t, f.fs, d).Fenced() != several {
			t.Errorf("apply %s: %q, fenced %v", d, res.State, res.Fenced)
		}
		// A second time: nothing.
		before := tree(t, f.fs, d, true)
		if res, err := f.apply(p, d); err != nil || res.State != commit.StateDone ||
			!res.DoneBefore || res.Fenced != several {
			t.Errorf("apply %s again: %+v, %v", d, res, err)
		}
		same(t, "a second apply", tree(t, f.fs, d, true), before)
		if several && i < len(f.s.survive)-1 && d != busy[len(busy)-1] {
			if _, err := f.release(p, d, f.s.survive...); !errors.Is(err, errs.ErrPlanMismatch) {
				t.Errorf("release of %s while others are not done: %v", d, err)
			}
		}
	}
	if len(busy) > 1 {
		f.prove(p)
		f.undoneDoesNotCount(p, busy)
		f.releaseAll(p, busy)
	}
	for _, d := range idle { // they have a fence, too
		_, err := f.release(p, d, f.s.survive...)
		must(t, err)
	}
}

// releaseAll releases the stores that the plan has changed.
func (f *fleet) releaseAll(p *plan.Plan, busy []string) {
	t := f.t
	t.Helper()
	for _, d := range busy {
		if _, err := f.release(p, d); !errors.Is(err, errs.ErrPlanMismatch) ||
			!strings.Contains(err.Error(), "no result") {
			t.Errorf("release of %s without the others' results: %v", d, err)
		}
		for again, want := range []string{undo.StateReleased, commit.StateUnchanged} {
			if res, err := f.release(p, d, f.s.survive...); err != nil || res.State != want {
				t.Errorf("release of %s, time %d: %+v, %v", d, again, res, err)
			}
		}
		if res, err := f.apply(p, d); err != nil || res.Fenced || !res.DoneBefore {
			t.Errorf("apply after the release of %s: %+v, %v", d, res, err)
		}
	}
}

// prove compares the stores by the files that verify writes.
func (f *fleet) prove(p *plan.Plan) {
	t := f.t
	t.Helper()
	fs := fixtures.Disk(f.fs)
	var proofs []*verify.Proof
	for _, d := range f.s.survive {
		s := open(t, f.fs, d)
		proof, err := verify.Prove(t.Context(), s,
			verify.ProofOptions{Plan: p, Hash: true, Threads: 2})
		must(t, err)
		must(t, commit.WriteJSON(fs, d+".proof", proof))
		if proof, err = verify.ReadProof(fs, d+".proof"); err != nil || len(proof.Violations) > 0 {
			t.Fatalf("%s: %v %v", d, err, proof)
		}
		proofs = append(proofs, proof)

		// A journal that the disk does not deliver does not mean that the undo files were
		// discarded.
		s.FS = memfs.New(errorfs.Wrap(f.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, "journal.json") {
				return syscall.ESTALE
			}
			return nil
		})))
		_, err = verify.Prove(t.Context(), s, verify.ProofOptions{Plan: p})
		if !errors.Is(err, syscall.ESTALE) {
			t.Errorf("%s, unreadable journal: error %v", d, err)
		}
	}
	if differ, _, missing := verify.Compare(p, proofs); len(differ) > 0 || missing > 0 {
		t.Errorf("%d regions not compared, %v", missing, differ)
	}
}

// The commands one by one, with files in between, give the same stores as one command does, byte
// for byte.
func TestFilesAndOneCommandAgree(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	asked := 0
	for i, c := range []struct {
		name   string
		dirs   []string
		rewind bool
	}{
		{"multi3-lost2", []string{"/store2"}, false},
		{"multi4-dr-learner", []string{"/store0", "/store3"}, false},
		{"multi4-dr-learner", []string{"/store2", "/store3"}, true},
		{"multi5-lost3", []string{"/store0", "/store2", "/store3"}, false},
		{"multi5-lost3", []string{"/store0", "/store2", "/store1"}, true},
		{"multi3-merging-early", []string{"/store0", "/store2"}, true},
		{"multi3-merging-late", []string{"/store1", "/store2"}, true},
	} {
		if !fixtures.Takes(i, 3) {
			continue
		}
		a := load(t, c.name)
		s := a.survivors(c.dirs...)
		ts := mvcc.TS(0)
		if c.rewind {
			ts = a.moments(t)[1]
		}
		t.Run(c.name+"/"+s.String(), func(t *testing.T) {
			f := &fleet{t, s, s.copyOf(t), s.options(ts)}
			p, n := f.decide()
			asked += n
			f.repairAll(p)
			mem := s.copyOf(t)
			res, err := together(t, fixtures.Disk(mem), s, s.options(ts))
			must(t, err)
			if res.PlanID != p.PlanID || res.Plan.Summary.Rewritten != p.Summary.Rewritten {
				t.Errorf("two plans: %+v, %+v", res.Plan.Summary, p.Summary)
			}
			one, all := s.trees(t, f.fs, false), s.trees(t, mem, false)
			for _, dir := range s.survive {
				if res.Plan.Store(s.ids[dir]).Idle() && !p.Store(s.ids[dir]).Idle() {
					// One command sees that the store is at T already, and leaves it.
					for _, m := range []map[string]string{one, all} {
						maps.DeleteFunc(m, func(path, _ string) bool {
							return strings.HasPrefix(path, dir+"/")
						})
					}
				}
			}
			same(t, "the verbs one by one, and one command", one, all)
			s.undo(t, f.fs, p)
		})
	}
	if asked == 0 && !fixtures.Sampled() {
		t.Error("no plan had questions")
	}
}
