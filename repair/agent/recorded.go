package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster/rewindlimits"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/guard"
)

// A plan file has the questions of the driver beside those of the planner, and a store answers them
// after it has prepared its part of that plan. In the files, the argument is a field of the
// question, and the answer is the field with the name of the kind.

// form is how a question stands in a plan file.
type form struct {
	name, kind string
	path       []string // of its argument
	reason     string
}

const forGuard = "the replicas that stay must have the rows of those that the plan deletes"

// releasedForms are those that releases have written and read. No new question needs one.
var releasedForms = []form{
	{guard.Digests.Name(), plan.AskDigests, []string{"query"}, forGuard},
	{guard.Rows.Name(), plan.AskVersions, []string{"query"}, forGuard},
	{rewindlimits.TakeSurvey.Name(), plan.AskHistory, []string{"history", "survey"},
		"locks can show a torn transaction"},
	{rewindlimits.LookUp.Name(), plan.AskHistory, []string{"history", "look_up"},
		"locks can show a torn transaction"},
	{MakePreview.Name(), plan.AskPreview, nil, "the rewind deletes rows"},
}

func newForm(name string) form {
	return form{name, name, []string{"argument"}, "the answer can change the plan"}
}

// Poser turns questions into those of a plan.
type Poser struct {
	Plan *plan.Plan

	shared plan.Fingerprint // see rewindInput
	strays *plan.Question   // the guard's question for all stores, once it is known
}

// Pose returns a question for a store. Its id covers all of the plan that the answer depends on, so
// that no answer counts for another plan. It has no stores yet.
func (p *Poser) Pose(store uint64, name string, arg any) (q plan.Question, err error) {
	f := newForm(name)
	if i := slices.IndexFunc(releasedForms, func(f form) bool { return f.name == name }); i >= 0 {
		f = releasedForms[i]
	}
	nested := func(path []string) any {
		v := arg
		for _, field := range slices.Backward(path) {
			v = map[string]any{field: v}
		}
		return v
	}
	if p.shared == (plan.Fingerprint{}) {
		if p.shared, err = rewindInput(p.Plan); err != nil {
			return q, err
		}
	}
	part := p.Plan.Store(store)
	basis := []any{p.shared, part}
	query, ofGuard := arg.(plan.RowQuery)
	switch {
	case query.Strays && p.strays != nil:
		return *p.strays, nil
	case query.Strays:
		basis, p.strays = []any{p.Plan.Stores, arg}, &q
	case ofGuard:
		basis = []any{[]any{part}, arg}
	case f.path != nil:
		basis = append(basis, nested(f.path[1:]))
	}
	id, err := fingerprint(basis)
	q = plan.Question{ID: fmt.Sprintf("%s-%s", f.kind, id), Kind: f.kind, Reason: f.reason}
	if err == nil {
		q.Argument, err = json.Marshal(nested(f.path))
	}
	return q, err
}

// rewindInput returns a hash of all that a rewind takes from a plan besides the store's part.
func rewindInput(p *plan.Plan) (plan.Fingerprint, error) {
	facts := []any{p.ToTS, p.Txns, p.KnowsSafePoint() || p.Consistent}
	for _, s := range p.Stores {
		facts = append(facts, s.StoreID)
	}
	for _, r := range p.Regions {
		facts = append(facts, r.ID, r.Decision, r.WinnerStore, r.Range.Start, r.Range.End)
	}
	return fingerprint(facts)
}

func fingerprint(facts []any) (plan.Fingerprint, error) {
	b, err := json.Marshal(facts)
	return plan.FingerprintOf(b), err
}

// ValueOf returns the answer to a question of Pose.
func ValueOf(q plan.Question, a *plan.Answer) json.RawMessage {
	object, _ := a.Value.(json.RawMessage)
	if value, ok := field(object, q.Kind); ok {
		return value
	}
	return json.RawMessage("null") // an empty list is left out
}

// field returns the value at a path in a JSON object.
func field(value json.RawMessage, path ...string) (_ json.RawMessage, ok bool) {
	for _, name := range path {
		var fields map[string]json.RawMessage
		if json.Unmarshal(value, &fields) != nil || fields[name] == nil {
			return nil, false
		}
		value = fields[name]
	}
	return value, true
}

// answerPosed answers a question of Pose.
func answerPosed(ctx context.Context, at *ask.Local, q plan.Question) (json.RawMessage, error) {
	for _, f := range append(slices.Clip(releasedForms), newForm(q.Kind)) {
		if arg, ok := field(q.Argument, f.path...); ok && f.kind == q.Kind {
			value, err := at.Answer(ctx, f.name, arg)
			if err != nil {
				return nil, err
			}
			return json.Marshal(map[string]json.RawMessage{q.Kind: value})
		}
	}
	return nil, ask.ErrUnknown
}
