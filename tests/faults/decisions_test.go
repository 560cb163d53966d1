package faults

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair"
)

// refusal is a recover that has ended before it wrote, with a next step.
type refusal struct {
	error
	result *repair.ClusterResult // may be nil
}

// decision is what the operator does about a fault that the files cannot tell from something else.
type decision struct {
	cases string
	next  string // a part of the next step of the refusal
	do    func(t *testing.T, o *operator, v culprit, r *refusal)
}

// culprit is the damaged store.
type culprit struct {
	dir string
	id  uint64
}

// docs/faults.md has each of these.
var decisions = []decision{
	{`/key\.dict/`, "--failed-stores", leaveOut},
	{`multi4-dr-learner/as-written/.*/newest-wal/(missing|emptied)`, "leave this directory out",
		leaveOut},
	{`/identity/wrong-cluster`, "leave it out", leaveOut},
	{`/identity/wrong-store`, "--failed-stores",
		func(_ *testing.T, o *operator, v culprit, _ *refusal) { o.failed = []uint64{v.id} }},
	{`/newest-raftlog/missing`, "--raft-lost",
		func(_ *testing.T, o *operator, _ culprit, _ *refusal) { o.raftLost = true }},
	// Only the faulty store knows that its entry is committed.
	{`v857-power3/as-written/store0/unapplied-entry/wrong-value`, "--force=rows-deleted",
		func(_ *testing.T, o *operator, _ culprit, _ *refusal) {
			o.forced = []string{"rows-deleted"}
		}},
	{`/unapplied-entry/wrong-(value|epoch)`, "--winner", chooseOther},
}

func leaveOut(_ *testing.T, o *operator, v culprit, _ *refusal) {
	o.failed = []uint64{v.id}
	o.dirs = slices.DeleteFunc(slices.Clone(o.dirs), func(dir string) bool { return dir == v.dir })
}

func chooseOther(t *testing.T, o *operator, v culprit, r *refusal) {
	var p problem.NoMajority
	must(t, json.Unmarshal(r.result.Plan.Blocking()[0].Details, &p))
	other := slices.IndexFunc(p.Stores, func(id uint64) bool { return id != v.id })
	o.winners = map[uint64]uint64{p.Region: p.Stores[other]}
}

// decides changes the arguments as a refusal advises. It returns false if the case should need no
// decision.
func (o *operator) decides(t *testing.T, v culprit, r *refusal) bool {
	for _, d := range decisions {
		if regexp.MustCompile(d.cases).MatchString(t.Name()) &&
			strings.Contains(errs.Next(r.error), d.next) {
			t.Log("takes the next step:", errs.Next(r.error))
			d.do(t, o, v, r)
			return true
		}
	}
	return false
}
