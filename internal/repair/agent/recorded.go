package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// The driver of a repair usually calls functions on each store through package rpc. Without ssh it
// cannot, so the operator carries each call to the store in a file:
//
//	Pose         turns the call into a question of the plan file
//	answerPosed  runs the call on the store, which has prepared its part of that plan
//	ValueOf      takes the result out of the answer that the operator has brought back
//
// For example, a call of losscheck.Digests has the kind "digests". The question has the field
// {"query": ARGUMENT}, and the answer has {"digests": RESULT}.

// questionForm says how a call of package rpc is written in a plan file.
type questionForm struct {
	// name is the name of the call in package rpc. kind is its report.Request.Kind in the file.
	name, kind string
	// argumentField is the JSON field that has the argument; "": there is no argument.
	argumentField string
	// reason tells the operator why the plan asks.
	reason string
}

const forLossCheck = "the replicas that stay must have the rows of those that the plan deletes"

// namedForms are the calls whose kind is not their name. Plan files and answers store these forms,
// so they must not change. All other calls use newForm.
var namedForms = []questionForm{
	{losscheck.Digests.Name(), report.AskDigests, "query", forLossCheck},
	{losscheck.Rows.Name(), report.AskVersions, "query", forLossCheck},
	{MakePreview.Name(), report.AskPreview, "", "the rewind deletes rows"},
}

func newForm(name string) questionForm {
	return questionForm{name, name, "argument", "the answer can change the plan"}
}

// formOf returns the form of the call with this name.
func formOf(name string) questionForm {
	for _, form := range namedForms {
		if form.name == name {
			return form
		}
	}
	return newForm(name)
}

// Poser turns the calls of the driver into questions of a plan file.
type Poser struct {
	Plan *plan.Plan

	// rewindHash caches hashRewindInput(Plan).
	rewindHash replicastate.Fingerprint
	// straysQuestion is the loss check's question about rows outside of live replicas. All stores
	// get the same question, so Pose builds it once.
	straysQuestion *report.Request
}

// Pose returns the question that stands for the call name(arg) on a store. The caller must fill in
// q.Stores.
func (p *Poser) Pose(store uint64, name string, arg any) (q report.Request, err error) {
	if p.rewindHash == (replicastate.Fingerprint{}) {
		if p.rewindHash, err = hashRewindInput(p.Plan); err != nil {
			return q, err
		}
	}
	if asksForStrays(arg) && p.straysQuestion != nil {
		return *p.straysQuestion, nil
	}
	form := formOf(name)
	id, err := p.hashQuestion(p.Plan.Store(store), form, arg)
	if err != nil {
		return q, err
	}
	q = report.Request{ID: fmt.Sprintf("%s-%s", form.kind, id), Kind: form.kind,
		Reason: form.reason}
	object := arg
	if form.argumentField != "" {
		object = map[string]any{form.argumentField: arg}
	}
	if q.Argument, err = json.Marshal(object); err != nil {
		return q, err
	}
	if asksForStrays(arg) {
		p.straysQuestion = &q
	}
	return q, nil
}

// hashQuestion returns the hash in the id of a question. It covers arg, and those facts of the plan
// that the answer depends on. Answers are found by that id. So if a new plan changes these facts,
// the old answer no longer matches.
//
// The nesting of the lists is hashed too. With another nesting, existing answers would not match.
func (p *Poser) hashQuestion(part *plan.StorePlan, form questionForm,
	arg any) (replicastate.Fingerprint, error) {
	_, fromLossCheck := arg.(report.RowQuery)
	switch {
	case asksForStrays(arg): // goes to all stores alike, so it depends on all parts
		return fingerprint([]any{p.Plan.Stores, arg})
	case fromLossCheck: // does not depend on the rewind
		parts := []any{part}
		return fingerprint([]any{parts, arg})
	case form.argumentField == "":
		return fingerprint([]any{p.rewindHash, part})
	default:
		return fingerprint([]any{p.rewindHash, part, arg})
	}
}

func asksForStrays(arg any) bool {
	query, ok := arg.(report.RowQuery)
	return ok && query.Strays
}

// hashRewindInput returns a hash of all that a rewind takes from a plan besides the store's part.
func hashRewindInput(p *plan.Plan) (replicastate.Fingerprint, error) {
	facts := []any{p.ToTS, p.Txns, p.KnowsSafePoint() || p.Consistent}
	for _, s := range p.Stores {
		facts = append(facts, s.StoreID)
	}
	for _, r := range p.Regions {
		facts = append(facts, r.ID, r.Decision, r.WinnerStore, r.Range.Start, r.Range.End)
	}
	return fingerprint(facts)
}

func fingerprint(facts []any) (replicastate.Fingerprint, error) {
	b, err := json.Marshal(facts)
	return replicastate.FingerprintOf(b), err
}

// ValueOf returns the answer to a question of Pose.
func ValueOf(q report.Request, a *report.Answer) json.RawMessage {
	object, _ := a.Value.(json.RawMessage)
	if value, ok := field(object, q.Kind); ok {
		return value
	}
	return json.RawMessage("null") // an empty list is left out
}

// field returns the value of a field in a JSON object. For the name "", it returns the object.
func field(object json.RawMessage, name string) (_ json.RawMessage, ok bool) {
	if name == "" {
		return object, true
	}
	var fields map[string]json.RawMessage
	err := json.Unmarshal(object, &fields)
	return fields[name], err == nil && fields[name] != nil
}

// answerPosed answers a question of Pose beside the data. It runs the call whose form has the kind
// of q, if q has an argument of that form.
func answerPosed(ctx context.Context, local *rpc.Local, q report.Request) (json.RawMessage,
	error) {
	for _, f := range append(slices.Clip(namedForms), newForm(q.Kind)) {
		if arg, ok := field(q.Argument, f.argumentField); ok && f.kind == q.Kind {
			value, err := local.Answer(ctx, f.name, arg)
			if err != nil {
				return nil, err
			}
			return json.Marshal(map[string]json.RawMessage{q.Kind: value})
		}
	}
	return nil, rpc.ErrUnknown
}
