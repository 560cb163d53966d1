package report

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
)

// Kind names a kind of question, with the types of its argument and of its answer. Both are
// structs. Package collect has the function that answers each kind.
type Kind[A, R any] string

// Request asks stores for facts that the planner needs.
type Request struct {
	// ID finds the answers. Two questions with the same id must have the same answer.
	ID     string   `json:"question_id"`
	Kind   string   `json:"kind"`
	Stores []uint64 `json:"stores"` // the stores that have to answer
	Reason string   `json:"reason"`
	// Argument is a JSON object. In a file, its fields follow those above.
	Argument json.RawMessage `json:"-"`
}

// Answer is the answer of one store to one question of a plan.
type Answer struct {
	Kind     string `json:"kind"` // LineAnswer
	StoreID  uint64 `json:"store_id"`
	Question string `json:"question_id"`
	PlanID   string `json:"plan_id"`
	// Fingerprint is that of the store at the time of the answer. The planner refuses an answer if
	// the store has changed since its report.
	Fingerprint replicastate.Fingerprint `json:"fingerprint"`
	// Value is a json.RawMessage, until Kind.Value replaces it by a pointer to the decoded value.
	// In a file, its fields follow those above.
	Value any `json:"-"`
	// Err is set if Kind.Value could not decode the value. No plan may rest on such an answer.
	Err error `json:"-"`
}

// Pose returns a question of this kind.
func (k Kind[A, R]) Pose(id string, stores []uint64, reason string, argument A) *Request {
	b, err := json.Marshal(argument)
	if err != nil {
		panic(err) // every field is plain data
	}
	return &Request{ID: id, Kind: string(k), Stores: stores, Reason: reason, Argument: b}
}

// Is tells whether a question is of this kind.
func (k Kind[A, R]) Is(q Request) bool { return q.Kind == string(k) }

// Argument decodes the argument of a question. It refuses a field that this version does not know:
// by ignoring the field, the store would answer a different question.
func (k Kind[A, R]) Argument(q Request) (argument A, err error) {
	d := json.NewDecoder(bytes.NewReader(q.Argument))
	d.DisallowUnknownFields()
	err = d.Decode(&argument)
	return argument, err
}

// Value returns the value of an answer to a question of this kind; nil if a is nil. The first call
// decodes it, so two goroutines must not share the answer.
func (k Kind[A, R]) Value(a *Answer) *R {
	if a == nil {
		return nil
	}
	if r, ok := a.Value.(*R); ok {
		return r
	}
	r := new(R)
	raw, _ := a.Value.(json.RawMessage)
	if err := json.Unmarshal(raw, r); err != nil {
		a.Err = fmt.Errorf("its answer to question %s cannot be read: %w", a.Question, err)
	}
	a.Value = r
	return r
}

// Values yields the answers whose question id begins with the name of this kind, and their values.
func (k Kind[A, R]) Values(answers []*Answer) iter.Seq2[*Answer, *R] {
	return func(yield func(*Answer, *R) bool) {
		prefix := string(k) + "-"
		for _, a := range answers {
			if strings.HasPrefix(a.Question, prefix) && !yield(a, k.Value(a)) {
				return
			}
		}
	}
}

// An envelope has the fields that all questions, or all answers, share. These types have no JSON
// methods, so the methods below can encode them without calling themselves.
type (
	requestEnvelope Request
	answerEnvelope  Answer
)

// MarshalJSON writes the envelope and the argument as one object.
func (q Request) MarshalJSON() ([]byte, error) { return flatten(requestEnvelope(q), q.Argument) }

// UnmarshalJSON keeps the bytes of the argument, so that a plan keeps its hash.
func (q *Request) UnmarshalJSON(b []byte) (err error) {
	q.Argument, err = unflatten(b, (*requestEnvelope)(q), "question_id", "kind", "stores",
		"reason")
	return err
}

// MarshalJSON writes the envelope and the value as one object.
func (a Answer) MarshalJSON() ([]byte, error) { return flatten(answerEnvelope(a), a.Value) }

// UnmarshalJSON leaves the value to Kind.Value: only the question tells its type.
func (a *Answer) UnmarshalJSON(b []byte) (err error) {
	a.Value, err = unflatten(b, (*answerEnvelope)(a), "kind", "store_id", "question_id", "plan_id",
		"fingerprint")
	return err
}

// flatten returns one JSON object with the fields of two values.
func flatten(envelope, content any) ([]byte, error) {
	outer, err := json.Marshal(envelope)
	if err != nil {
		return nil, err
	}
	inner, err := json.Marshal(content)
	if err != nil {
		return outer, err
	}
	if string(inner) == "{}" || string(inner) == "null" {
		return outer, nil
	}
	// {a} and {b} become {a,b}.
	return slices.Concat(outer[:len(outer)-1], []byte(","), inner[1:]), nil
}

// unflatten decodes the named fields of a JSON object into envelope. It returns an object with all
// other fields, in their order.
func unflatten(object []byte, envelope any, names ...string) (json.RawMessage, error) {
	d := json.NewDecoder(bytes.NewReader(object))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil, fmt.Errorf("%.20q is not a JSON object", object)
	}
	var outer, inner [][]byte
	for d.More() {
		start := d.InputOffset()
		name, err := d.Token()
		if err != nil {
			return nil, err
		}
		if err := d.Decode(new(json.RawMessage)); err != nil { // skips the value
			return nil, err
		}
		field := bytes.TrimLeft(object[start:d.InputOffset()], ", \t\r\n")
		if slices.Contains(names, name.(string)) {
			outer = append(outer, field)
		} else {
			inner = append(inner, field)
		}
	}
	return objectOf(inner), json.Unmarshal(objectOf(outer), envelope)
}

func objectOf(fields [][]byte) []byte {
	return slices.Concat([]byte("{"), bytes.Join(fields, []byte(",")), []byte("}"))
}
