package promise

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
	"github.com/tikv-repair/tikv-repair/tests/repairs/status"
	"github.com/tikv-repair/tikv-repair/tests/resets"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// scene is a repair that a release has begun, on the stores of a fixture.
type scene struct {
	name, fixture string
	stores        []string // changed by the repair
	// finish completes the repair with today's code.
	finish func(t *testing.T, fs fsys.FS, s scene)
	done   bool   // the repair was complete, without a fence
	next   string // matches the next step that status names
}

const resetTo = mvcc.TS(470610466663301130) // in the middle of the history of single-default

var failed = []uint64{1, 5, 9}

// scenes has new ones first: dictionary says why.
var scenes = []scene{
	{"apply-tail", "ingest-tail", []string{"store1"}, applyTailAgain, false,
		"repeat the interrupted apply-tail|^tikv-repair apply-tail /store1"},
	{"fleet", "multi5-lost3", []string{"store0", "store1"}, releaseAll, false,
		"/plan.json /store0 RESULT"},
	{"recover", "multi5-lost3", []string{"store0", "store1"}, recoverAgain, false,
		"tikv-repair undo /store0"},
	{"reset", "single-default", []string{"data"}, resetAgain, false,
		"tikv-repair reset (--safe-point 1 )?--to-ts 470610466663301130 /data"},
	{"reset-done", "single-default", []string{"data"}, resetAgain, true,
		"tikv-repair undo /data"},
}

// Today's tool finishes each repair that a release has begun. The rows are then those that the
// release itself would have left. Undo gives back every byte.
func TestStoredRepairs(t *testing.T) {
	for _, release := range begun.releases(t) {
		for _, s := range scenes {
			t.Run(release+"/"+s.name, func(t *testing.T) {
				t.Parallel()
				began := begun.load(t, release, s)
				unfinished := fixtures.Disk(copyOf(t, began))
				s.status(t, unfinished)
				s.undo(t, "undone half way", unfinished)
				fs := fixtures.Disk(began)
				s.finish(t, fs, s)
				s.rows(t, fs)
				s.undo(t, "undone", fs)
			})
		}
	}
}

func copyOf(t *testing.T, from *vfs.MemFS) *vfs.MemFS {
	to := vfs.NewMem()
	_, err := vfs.Clone(from, to, "/", "/")
	must(t, err)
	return to
}

// status: the first store has the repair, and its fence unless the repair was done.
func (s scene) status(t *testing.T, fs fsys.FS) {
	t.Helper()
	list, err := undo.Status(fs, "/"+s.stores[0], undo.WithLists)
	must(t, err)
	if len(list) != 1 {
		t.Fatalf("status: %d repairs", len(list))
	}
	if b := list[0]; b.Fenced == s.done || !b.CanUndo ||
		!regexp.MustCompile(s.next).MatchString(status.Next(fs, "/"+s.stores[0])) {
		t.Errorf("status: %+v", *b)
	}
}

// undo takes the repair back on each store that it has begun to change, and compares all files.
func (s scene) undo(t *testing.T, what string, fs fsys.FS) {
	t.Helper()
	before := fixtures.Mem(t, s.fixture)
	for _, dir := range s.stores {
		dir = "/" + dir
		if list, err := undo.Status(fs, dir, undo.WithLists); err != nil || len(list) > 0 {
			must(t, err)
			_, err := undo.Undo(fs, dir, undo.Options{})
			must(t, err)
		}
		fixtures.SameTree(t, what, fixtures.Tree(t, fs, dir, "tikv-repair"),
			fixtures.Tree(t, before, dir, ""))
	}
}

// digest returns a hash of the newest rows of a store. Unlike dump, it applies no raft log entries.
func digest(t *testing.T, fs fsys.FS, dir string) string {
	t.Helper()
	store, err := scan.Open(fs, dir, scan.Options{})
	must(t, err)
	defer store.Close()
	v, err := store.NewView(mvcc.MaxTS)
	must(t, err)
	h := sha256.New()
	_, err = viewdump.Write(context.Background(), v, h,
		viewdump.Options{Bad: func(err error) { t.Error(err) }})
	must(t, err)
	return hex.EncodeToString(h.Sum(nil))
}

// rows compares each store with the digest that it had when the release itself finished the repair.
func (s scene) rows(t *testing.T, fs fsys.FS) {
	t.Helper()
	for _, dir := range s.stores {
		if f, err := engine.ReadFence(fs, "/"+dir); err != nil || f != nil {
			t.Errorf("%s is still fenced: %+v, %v", dir, f, err)
		}
		want, err := fsys.ReadFile(fs, "/"+dir+".rows", fsys.LargeFile)
		must(t, err)
		if digest(t, fs, "/"+dir) != string(bytes.TrimSpace(want)) {
			t.Errorf("%s has other rows than the release left", dir)
		}
	}
}

// A plan that this version would carry out differently changes nothing, and the error names the way
// back.
func TestOutdatedPlan(t *testing.T) {
	fs := fixtures.Disk(begun.load(t, "54c56aa", scenes[2]))
	list, err := undo.Status(fs, "/store0", undo.WithLists)
	must(t, err)
	p, err := agent.ReadPlan(fs, fs.PathJoin(list[0].Path, "plan.json"))
	must(t, err)
	p.Outdated = "it ends a merge"
	_, err = edits.Apply(t.Context(), fs, "/store1", repair.ClusterOptions{Given: p})
	if !errors.Is(err, errs.ErrPlanMismatch) ||
		!strings.HasPrefix(errs.Next(err), "tikv-repair undo DIR") ||
		!strings.Contains(errs.Next(err), "tikv-repair recover") {
		t.Errorf("%v\nnext: %s", err, errs.Next(err))
	}
	if list, err := undo.Status(fs, "/store1", undo.WithLists); err != nil || len(list) > 0 {
		t.Errorf("%+v, %v", list, err)
	}
}

// releaseAll verifies the stores of a plan and lets TiKV start on them.
func releaseAll(t *testing.T, fs fsys.FS, s scene) {
	p, err := agent.ReadPlan(fs, "/plan.json")
	must(t, err)
	var results []*agent.Result
	for _, dir := range s.stores {
		store, err := scan.Open(fs, "/"+dir, scan.Options{})
		must(t, err)
		proof, err := verify.Prove(t.Context(), store, verify.ProofOptions{Plan: p, Hash: true})
		must(t, err)
		if len(proof.Violations) > 0 {
			t.Errorf("verify: %v", proof.Violations)
		}
		must(t, store.Close())
		r, err := undo.ReadResults(fs, "/"+dir, p)
		must(t, err)
		results = append(results, r...)
	}
	for _, dir := range s.stores {
		_, err := undo.Release(fs, "/"+dir, undo.ReleaseOptions{Plan: p, Results: results})
		must(t, err)
	}
	samePlan(t, fs, p)
}

// samePlan: from the reports of the release, today's planner decides the same.
func samePlan(t *testing.T, fs fsys.FS, old *plan.Plan) {
	t.Helper()
	var in report.Input
	must(t, collect.ReadFiles(fs, []string{"/store0.report", "/store1.report", "/pd.report"}, &in))
	p, err := repairs.MakePlan(in, plan.Options{PlanID: "plan-1", FailedStores: failed})
	must(t, err)
	if !p.Final || len(p.Blocking()) > 0 || len(p.Regions) != len(old.Regions) {
		t.Fatalf("%d regions, problems %+v", len(p.Regions), p.Blocking())
	}
	for i, r := range p.Regions {
		if o := old.Regions[i]; r.ID != o.ID || r.Decision != o.Decision ||
			r.WinnerStore != o.WinnerStore {
			t.Errorf("region %d: %s from store %d, before region %d: %s from store %d", r.ID,
				r.Decision, r.WinnerStore, o.ID, o.Decision, o.WinnerStore)
		}
	}
}

func recoverAgain(t *testing.T, fs fsys.FS, s scene) {
	var dirs []string
	for _, dir := range s.stores {
		dirs = append(dirs, "/"+dir)
	}
	res, err := repair.Cluster(t.Context(), repairs.Local(fs, dirs, scan.Options{}),
		repair.ClusterOptions{
			Command: "recover", Threads: 1, Now: time.Unix(1, 0),
			Plan: plan.Options{PlanID: "recover-1", FailedStores: failed}})
	must(t, err)
	if res.PlanID == "recover-1" || res.State != commit.StateDone {
		t.Errorf("plan %s is %s, expected the plan of the release", res.PlanID, res.State)
	}
}

func resetAgain(t *testing.T, fs fsys.FS, s scene) {
	_, err := resets.Run(t.Context(), fs, "/"+s.stores[0], scan.Options{}, resets.Options{
		SafePoint: new(mvcc.TS(1)), Options: rewrite.Options{T: resetTo, Threads: 1,
			Now: time.Unix(1, 0)}})
	must(t, err)
}

func applyTailAgain(t *testing.T, fs fsys.FS, s scene) {
	res, err := edits.Regions(t.Context(), fs, "/"+s.stores[0], scan.Options{},
		regionedit.Options{Command: regionedit.ApplyTail, Args: regionedit.Args{}, Threads: 1,
			Now: time.Unix(1, 0)})
	must(t, err)
	if res.State != commit.StateDone {
		t.Errorf("apply-tail is %s", res.State)
	}
}
