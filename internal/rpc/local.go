package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// Local is the Client for a data directory on this machine. It answers a question by calling the
// function that New has registered.
//
// The first parameter of that function is its state, such as an opened store. Local keeps the
// states between questions, and finds the right one by its type. For example, one question opens
// the store and attaches a *writer. Later questions that are methods of *writer get that value.
type Local struct {
	dir string

	mu sync.Mutex
	// states are the values of NewLocal and Attach, the newest last. A question finds its state by
	// type.
	states []any
	// deferred are the functions of Defer that Close has yet to run.
	deferred []func() error
}

// NewLocal returns the Client for dir, with its initial states.
func NewLocal(dir string, states ...any) *Local { return &Local{dir: dir, states: states} }

// Dir implements Client.
func (l *Local) Dir() string { return l.dir }

// Host implements Client.
func (l *Local) Host() string { return "" }

// Ask implements Client.
func (l *Local) Ask(ctx context.Context, c Call) error { return c.direct(ctx, l, c.Out) }

// Attach adds a state. It replaces one of the same type.
func (l *Local) Attach(state any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.states = append(slices.DeleteFunc(l.states, func(old any) bool {
		return reflect.TypeOf(old) == reflect.TypeOf(state)
	}), state)
}

// State returns the newest state that has the type S. The Local itself counts as the oldest one.
func State[S any](l *Local) (s S, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, state := range slices.Backward(l.states) {
		if s, ok = state.(S); ok {
			return s, true
		}
	}
	s, ok = any(l).(S)
	return s, ok
}

// Defer registers a function for Close.
func (l *Local) Defer(f func() error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deferred = append(l.deferred, f)
}

// Close runs the deferred functions, the last one first.
func (l *Local) Close() (err error) {
	l.mu.Lock()
	deferred := l.deferred
	l.deferred = nil
	l.mu.Unlock()
	for _, f := range slices.Backward(deferred) {
		err = errors.Join(err, f())
	}
	return err
}

// ErrUnknown is the error for a question that this program does not have.
var ErrUnknown = errors.New("there is no such question")

// Answer answers a question from a file. Argument and answer are JSON. If the question writes
// output, each line must be JSON. Answer then returns the list of these lines in place of the
// question's own answer.
func (l *Local) Answer(ctx context.Context, name string, arg json.RawMessage) (json.RawMessage,
	error) {
	q := questions[name]
	if q == nil {
		return nil, fmt.Errorf("%w: %q", ErrUnknown, name)
	}
	var out bytes.Buffer
	answer, err := q.do(ctx, l, arg, &out)
	if err != nil {
		return nil, err
	}
	if q.hasOutput {
		var lines []json.RawMessage
		for line := range bytes.Lines(out.Bytes()) {
			lines = append(lines, line)
		}
		answer = lines
	}
	return json.Marshal(answer)
}
