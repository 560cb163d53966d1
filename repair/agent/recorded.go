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

// The driver of a repair usually calls functions on each store through package ask. Without ssh it
// cannot, so the operator carries each call to the store in a file:
//
//	Pose         turns the call into a question of the plan file
//	answerPosed  runs the call on the store, which has prepared its part of that plan
//	ValueOf      takes the result out of the answer that the operator has brought back
//
// For example, a call of rewindlimits.LookUp has the kind "history". The question has the fields
// {"history": {"look_up": ARGUMENT}}, and the answer has {"history": RESULT}.

// questionForm says how a question of package ask is written in a plan file.
type questionForm struct {
	// name is the name of the call in package ask. kind is its plan.Question.Kind in the file. Two
	// calls can share a kind, and then differ in path.
	name, kind string
	// path has the nested JSON fields that lead to the argument; nil: there is no argument.
	path []string
	// reason tells the operator why the plan asks.
	reason string
}

const forGuard = "the replicas that stay must have the rows of those that the plan deletes"

// releasedForms are the forms that released versions write and read, so they must not change. All
// other questions use newForm.
var releasedForms = []questionForm{
	{guard.Digests.Name(), plan.AskDigests, []string{"query"}, forGuard},
	{guard.Rows.Name(), plan.AskVersions, []string{"query"}, forGuard},
	{rewindlimits.TakeSurvey.Name(), plan.AskHistory, []string{"history", "survey"},
		"locks can show a torn transaction"},
	{rewindlimits.LookUp.Name(), plan.AskHistory, []string{"history", "look_up"},
		"locks can show a torn transaction"},
	{MakePreview.Name(), plan.AskPreview, nil, "the rewind deletes rows"},
}

func newForm(name string) questionForm {
	return questionForm{name, name, []string{"argument"}, "the answer can change the plan"}
}

// Poser turns the questions of the driver into questions of a plan file.
type Poser struct {
	Plan *plan.Plan

	// rewindHash is the hashRewindInput of Plan. The first call of Pose computes it.
	rewindHash plan.Fingerprint
	// straysQuestion is the guard's question about rows outside of live replicas. All stores get
	// the same question, so Pose builds it once.
	straysQuestion *plan.Question
}

// Pose returns the question that stands for the call name(arg) on a store. The caller must fill in
// q.Stores.
//
// Answers are found by the id of their question. The id is a hash of arg, and of those parts of the
// plan that the answer depends on. If a new plan changes these parts, the old answer no longer
// matches.
func (p *Poser) Pose(store uint64, name string, arg any) (q plan.Question, err error) {
	f := newForm(name)
	if i := slices.IndexFunc(releasedForms,
		func(f questionForm) bool { return f.name == name }); i >= 0 {
		f = releasedForms[i]
	}
	// nested wraps arg in JSON objects: the path a, b gives {"a": {"b": arg}}.
	nested := func(path []string) any {
		v := arg
		for _, field := range slices.Backward(path) {
			v = map[string]any{field: v}
		}
		return v
	}
	if p.rewindHash == (plan.Fingerprint{}) {
		if p.rewindHash, err = hashRewindInput(p.Plan); err != nil {
			return q, err
		}
	}
	part := p.Plan.Store(store)
	// Choose basis, the input of that hash. By default, an answer depends on the rewind and on the
	// store's part. The guard's queries do not depend on the rewind. Its query for stray rows goes
	// to all stores alike, so it depends on all parts.
	basis := []any{p.rewindHash, part}
	query, ofGuard := arg.(plan.RowQuery) // query is zero for any other call
	switch {
	case query.Strays && p.straysQuestion != nil:
		return *p.straysQuestion, nil
	case query.Strays:
		basis = []any{p.Plan.Stores, arg}
	case ofGuard:
		basis = []any{[]any{part}, arg}
	case f.path != nil:
		// The inner fields of the path tell apart two calls of one kind, such as survey and
		// look_up.
		basis = append(basis, nested(f.path[1:]))
	}
	id, err := fingerprint(basis)
	if err != nil {
		return q, err
	}
	q = plan.Question{ID: fmt.Sprintf("%s-%s", f.kind, id), Kind: f.kind, Reason: f.reason}
	q.Argument, err = json.Marshal(nested(f.path))
	if err != nil {
		return q, err
	}
	if query.Strays {
		p.straysQuestion = &q
	}
	return q, nil
}

// hashRewindInput returns a hash of all that a rewind takes from a plan besides the store's part.
func hashRewindInput(p *plan.Plan) (plan.Fingerprint, error) {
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

// answerPosed answers a question of Pose beside the data. It runs the call whose form has the kind
// of q, and whose path exists in the argument of q.
func answerPosed(ctx context.Context, local *ask.Local, q plan.Question) (json.RawMessage, error) {
	for _, f := range append(slices.Clip(releasedForms), newForm(q.Kind)) {
		if arg, ok := field(q.Argument, f.path...); ok && f.kind == q.Kind {
			value, err := local.Answer(ctx, f.name, arg)
			if err != nil {
				return nil, err
			}
			return json.Marshal(map[string]json.RawMessage{q.Kind: value})
		}
	}
	return nil, ask.ErrUnknown
}
