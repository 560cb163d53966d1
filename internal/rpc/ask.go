// Package rpc is the one way to ask a data directory something, or to make it do something.
//
// A question is a type for its argument, and a function that runs beside the data:
//
//	var count = New("count", (*reader).count) // func (r *reader) count(ctx, Span) (int, error)
//
//	n, err := count.Of(ctx, store, span)
//
// The question does not know how it travels. That is up to the Client:
//
//	Local     a call in this process
//	Remote    JSON over ssh, to a Local on the host
//	Recorded  files that people carry
//
// So arguments and answers are plain data that survive JSON. A store only answers: it has no way to
// ask.
package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
)

// Client is a data directory of TiKV or PD. It may use the context of a question until it is
// closed.
type Client interface {
	// Dir names the directory for the operator: DIR, or HOST:DIR.
	Dir() string
	// Host is "" for this machine. The directories of one host share its threads and memory.
	Host() string
	Ask(context.Context, Call) error
}

// Call is one question on its way to a Client.
type Call struct {
	Name   string
	Arg    any
	Answer any       // points to the answer
	Out    io.Writer // takes the output; nil: the question has none

	// unlimited is true if MaxAnswer does not limit the output. Question.To sets this field and the
	// next three.
	unlimited bool
	// maxAnswer takes the place of MaxAnswer; 0: it does not.
	maxAnswer int64
	// fits runs the test of Question.Checked on Answer, after a Client has decoded it.
	fits func() bool
	// direct runs the question in this process, without JSON, and fills Answer.
	direct func(context.Context, *Local, io.Writer) error
}

// Empty is the argument or the answer of a question that has none.
type Empty struct{}

// Question has an argument A and an answer R.
type Question[A, R any] struct {
	name string
	// unlimited is true if MaxAnswer does not limit the output. NewStream sets it.
	unlimited bool
	// maxAnswer takes the place of MaxAnswer; 0: it does not. UpTo sets it.
	maxAnswer int64
	// fits tests an answer from a host or a file. Checked sets it; nil: every answer passes.
	fits func(A, R) bool
	// do runs beside the data: it finds the state in the Local, and calls the question's function.
	do func(context.Context, *Local, A, io.Writer) (R, error)
}

// jsonHandler answers a question that arrives as a name and JSON: over ssh, or in a file.
type jsonHandler struct {
	// hasOutput is true if the question writes bytes besides its answer. NewOutput and NewStream
	// define such questions.
	hasOutput bool
	// do decodes the argument, and runs the question.
	do func(ctx context.Context, l *Local, arg []byte, out io.Writer) (any, error)
}

// questions has all questions of the program, by name.
var questions = map[string]*jsonHandler{}

// New defines a question, as the value of a package variable. f answers it. As its first argument,
// f gets the value of type S that is attached to the Local, such as an opened store.
func New[S, A, R any](name string, f func(S, context.Context, A) (R, error)) Question[A, R] {
	q := NewOutput(name,
		func(s S, ctx context.Context, arg A, _ io.Writer) (R, error) { return f(s, ctx, arg) })
	questions[name].hasOutput = false
	return q
}

// NewOutput is like New, but the question also writes output to a writer. A host may send at most
// MaxAnswer bytes, output and answer together.
func NewOutput[S, A, R any](name string,
	f func(S, context.Context, A, io.Writer) (R, error)) Question[A, R] {
	q := Question[A, R]{name: name}
	q.do = func(ctx context.Context, l *Local, arg A, out io.Writer) (r R, err error) {
		s, ok := State[S](l)
		if !ok {
			return r, fmt.Errorf("%s is not ready for the question %s", l.dir, name)
		}
		return f(s, ctx, arg, out)
	}
	if questions[name] != nil {
		panic("two questions have the name " + name)
	}
	decode := func(ctx context.Context, l *Local, raw []byte, out io.Writer) (any, error) {
		var arg A
		if err := json.Unmarshal(raw, &arg); err != nil {
			return nil, fmt.Errorf("decode the argument of %s: %w", name, err)
		}
		r, err := q.do(ctx, l, arg, out)
		return &r, err
	}
	questions[name] = &jsonHandler{hasOutput: true, do: decode}
	return q
}

// NewStream is NewOutput without a limit, for output that the caller does not keep in memory.
func NewStream[S, A, R any](name string,
	f func(S, context.Context, A, io.Writer) (R, error)) Question[A, R] {
	q := NewOutput(name, f)
	q.unlimited = true
	return q
}

// Writes fits a function that has an output, and no answer, to NewOutput and NewStream.
func Writes[S, A any](f func(S, context.Context, A, io.Writer) error) func(S, context.Context, A,
	io.Writer) (Empty, error) {
	return func(s S, ctx context.Context, arg A, out io.Writer) (Empty, error) {
		return Empty{}, f(s, ctx, arg, out)
	}
}

// UpTo returns the question with another limit than MaxAnswer.
func (q Question[A, R]) UpTo(bytes int64) Question[A, R] {
	q.maxAnswer = bytes
	return q
}

// Checked returns the question with a test that the answer of a host must pass. It names all that
// the caller relies on, such as the length of a list: someone may have changed the program there.
func (q Question[A, R]) Checked(fits func(A, R) bool) Question[A, R] {
	q.fits = fits
	return q
}

// OneEach is a test for Checked: the answer has one element for each one of the argument.
func OneEach[A, R any](arg []A, answer []R) bool { return len(arg) == len(answer) }

// NotNil is a test for Checked.
func NotNil[A, R any](_ A, answer *R) bool { return answer != nil }

// Name returns the name by which the question travels.
func (q Question[A, R]) Name() string { return q.name }

// Of asks a store. If the function returns both an answer and an error, Of does so, too.
func (q Question[A, R]) Of(ctx context.Context, s Client, arg A) (R, error) {
	return q.To(ctx, s, arg, io.Discard)
}

// To asks a store, and writes the output of the question to out. It returns only after the
// question's function has ended.
func (q Question[A, R]) To(ctx context.Context, s Client, arg A, out io.Writer) (r R, err error) {
	if !questions[q.name].hasOutput {
		out = nil
	}
	err = s.Ask(ctx, Call{Name: q.name, Arg: arg, Answer: &r, Out: out, unlimited: q.unlimited,
		maxAnswer: q.maxAnswer,
		fits:      func() bool { return q.fits == nil || q.fits(arg, r) },
		direct: func(ctx context.Context, l *Local, out io.Writer) (err error) {
			r, err = q.do(ctx, l, arg, out)
			return err
		}})
	return r, err
}

// Copy is To for a question whose answer nobody needs.
func (q Question[A, R]) Copy(ctx context.Context, s Client, arg A, out io.Writer) error {
	_, err := q.To(ctx, s, arg, out)
	return err
}

// Do is Of for a question whose answer nobody needs.
func (q Question[A, R]) Do(ctx context.Context, s Client, arg A) error {
	_, err := q.Of(ctx, s, arg)
	return err
}

type sayKey struct{}

// WithSay returns a context in which Say passes each message for the operator to say.
func WithSay(ctx context.Context, say func(format string, args ...any)) context.Context {
	return context.WithValue(ctx, sayKey{}, say)
}

// SayOf returns the function of WithSay, or one that does nothing.
func SayOf(ctx context.Context) func(format string, args ...any) {
	if say, _ := ctx.Value(sayKey{}).(func(string, ...any)); say != nil {
		return say
	}
	return func(string, ...any) {}
}

// Say gives the operator a message, wherever the question runs.
func Say(ctx context.Context, format string, args ...any) { SayOf(ctx)(format, args...) }
