package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// kubectl runs the user's kubectl in one context and one namespace.
type kubectl struct {
	context, namespace string
}

// callTimeout bounds one call. No call waits for a change in the cluster. But the network may stall
// for a minute, and TCP's next attempt can then take another one.
const callTimeout = 130 * time.Second

// calls bounds the processes that run at once. Each needs about 50 MB.
var calls = make(chan struct{}, 8)

// commandLine returns the words of a call, with the name of the program.
func (k kubectl) commandLine(args ...string) []string {
	words := []string{"kubectl"}
	if k.context != "" { // inside a pod, kubectl needs none
		words = append(words, "--context", k.context)
	}
	return slices.Concat(words, []string{"--namespace", k.namespace}, args)
}

// spell returns a call as a shell reads it.
func (k kubectl) spell(args ...string) string {
	words := k.commandLine(args...)
	for i, word := range words {
		words[i] = hint.Quote(word)
	}
	return strings.Join(words, " ")
}

// call runs kubectl, and returns its standard output.
func (k kubectl) call(ctx context.Context, input []byte, args ...string) ([]byte, error) {
	calls <- struct{}{}
	defer func() { <-calls }()
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	words := k.commandLine(args...)
	cmd := exec.CommandContext(limited, words[0], words[1:]...)
	var said bytes.Buffer
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(input), &said, time.Second
	out, err := cmd.Output()
	if err == nil {
		return out, nil
	}
	e := &errs.Error{Class: errs.ErrIO, Op: "kubectl " + args[0],
		Reason: lastLine(said.String()),
		Advice: hint.Words("fix the cause, and run the same command again")}
	switch {
	case ctx.Err() != nil:
		return nil, errs.Interrupted(ctx)
	case errors.Is(err, exec.ErrNotFound):
		e.Op, e.Reason = "run kubectl", "it is not in PATH"
		e.Advice = hint.Words("install kubectl, and run the same command again")
	case limited.Err() != nil:
		e.Reason = "the API server has not answered within " + callTimeout.String()
	case e.Reason == "":
		e.Reason = err.Error()
	case isForbidden(e):
		e.Advice = adviseRole
	}
	return out, e
}

var adviseRole = hint.Words("ask for the Role of docs/runbooks/kubernetes.md, and run the " +
	"same command again")

// isForbidden tells whether the user lacks a permission. The refusal of a quota or a policy has
// a different message.
func isForbidden(err error) bool { return says(err, "is forbidden: User") }

// says tells whether kubectl has failed with these words.
func says(err error, words string) bool {
	return err != nil && strings.Contains(errs.Reason(err), words)
}

// lastLine returns the line in which kubectl gives its error. The lines before it are its log.
func lastLine(said string) string {
	said = strings.TrimSpace(said)
	return said[strings.LastIndexByte(said, '\n')+1:]
}

// run is call for a command without input, whose output does not matter.
func (k kubectl) run(ctx context.Context, args ...string) error {
	_, err := k.call(ctx, nil, args...)
	return err
}

// get returns the objects of a resource that exist. args are names, or a selector.
func get[T any](ctx context.Context, k kubectl, resource string, args ...string) ([]T, error) {
	out, err := k.call(ctx, nil,
		slices.Concat([]string{"get", resource}, args,
			[]string{"--ignore-not-found", "-o=json"})...)
	if err != nil {
		return nil, err
	}
	return decode[T](out)
}

// send runs create or replace with some objects, and returns them as the API server has made them.
func send[T any](ctx context.Context, k kubectl, objects []T, args ...string) ([]T, error) {
	if len(objects) == 0 {
		return nil, nil
	}
	var input []byte
	for _, o := range objects {
		input = append(append(input, encode(o)...), '\n')
	}
	out, err := k.call(ctx, input, append(args, "--validate=false", "-o=json", "-f", "-")...)
	if err != nil {
		return nil, err
	}
	return decode[T](out)
}

// decode reads what kubectl prints: nothing, objects, or a list of objects.
func decode[T any](out []byte) (all []T, _ error) {
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		objects, err := decodeNext[T](d)
		if err != nil {
			return nil, errs.IO("read", "the answer of kubectl", err)
		}
		all = append(all, objects...)
	}
	return all, nil
}

// decodeNext reads one JSON value: a list of objects, or a single object.
func decodeNext[T any](d *json.Decoder) ([]T, error) {
	var raw json.RawMessage
	if err := d.Decode(&raw); err != nil {
		return nil, err
	}
	var list struct{ Items []T }
	if err := json.Unmarshal(raw, &list); err != nil || list.Items != nil {
		return list.Items, err
	}
	single := make([]T, 1)
	return single, json.Unmarshal(raw, &single[0])
}

// encode returns the JSON of a type of this package. None has a value that JSON cannot hold.
func encode[T any](value T) json.RawMessage {
	b, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return b
}
