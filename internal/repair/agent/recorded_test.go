package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

type shelf []string

var titles = rpc.New("test/titles", func(s shelf, _ context.Context, n int) ([]string, error) {
	return s[:n], nil
})

// A new question travels in the files without code of its own, and its answer counts only for the
// plan that it was given for.
func TestNewQuestionInFiles(t *testing.T) {
	p := &plan.Plan{Stores: []plan.StorePlan{{StoreID: 1}}}
	posed, err := (&Poser{Plan: p}).Pose(1, titles.Name(), 1)
	var q report.Request
	var a report.Answer
	if err = cmp.Or(err, throughFile(posed, &q)); err != nil {
		t.Fatal(err)
	}
	value, err := answerPosed(t.Context(), rpc.NewLocal("", shelf{"Raft", "Paxos"}), q)
	if err = cmp.Or(err, throughFile(report.Answer{Value: value}, &a)); err != nil {
		t.Fatal(err)
	}
	got, err := titles.Of(t.Context(), &rpc.Recorded{
		Find: func(string, any) (json.RawMessage, error) { return ValueOf(q, &a), nil }}, 1)
	if err != nil || !slices.Equal(got, []string{"Raft"}) {
		t.Errorf("%q, %v", got, err)
	}
	p.Stores[0].Heal = true
	if other, _ := (&Poser{Plan: p}).Pose(1, titles.Name(), 1); other.ID == q.ID {
		t.Errorf("another plan has the same question %s", q.ID)
	}
}

func throughFile(v, into any) error {
	b, err := json.Marshal(v)
	return cmp.Or(err, json.Unmarshal(b, into))
}

// collect --answer only reads, whatever a plan file asks.
func TestPlanFileCannotWrite(t *testing.T) {
	const dir = "/store0"
	mem := fixtures.Mem(t, "multi3-lost2")
	before := fixtures.Tree(t, mem, dir, "LOCK")
	for _, name := range []string{Open.Name(), Prepare.Name(), Fence.Name(), Commit.Name(),
		Release.Name(), SetMetaAside.Name()} {
		o := CollectOptions{Threads: 1, Say: t.Logf, Plan: new(plan.Plan)}
		o.Quick = true
		o.PlanID = "p"
		o.Questions = []report.Request{{ID: "q", Kind: name, Stores: []uint64{1, 4, 5},
			Argument: []byte(`{"argument":{}}`)}}
		for _, id := range o.Questions[0].Stores {
			o.Plan.Stores = append(o.Plan.Stores, plan.StorePlan{StoreID: id})
		}
		s, err := Collect(t.Context(), io.Discard, scan.Options{Mode: fsys.LockShared}, o,
			func(so scan.Options) (*scan.Store,
				error) {
				return scan.Open(fixtures.Disk(mem), dir, so)
			})
		s.Close()
		if err == nil ||
			!strings.Contains(err.Error(), "is not ready for the question") {
			t.Errorf("%s: %v", name, err)
		}
	}
	fixtures.SameTree(t, dir, fixtures.Tree(t, mem, dir, "LOCK"), before)
}
