package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// Recorded is a Client that this process cannot reach. The operator carries the questions to its
// host in a file, and brings back the results of Local.Answer.
type Recorded struct {
	Name string
	// Implied are the answers that follow from other files of the store.
	Implied []Reply
	// Find returns the answer to any other question. If there is none, it notes the question for
	// the next round, and returns ErrUnanswered.
	Find func(name string, arg any) (json.RawMessage, error)
}

// Reply answers one question in place of its function.
type Reply struct {
	name string
	do   func(Call) error
}

// Reply returns a Reply that answers q with f. If f returns ErrUnanswered, Recorded.Ask looks
// further.
func (q Question[A, R]) Reply(f func(A) (R, error)) Reply {
	return Reply{q.name, func(c Call) (err error) {
		*c.Answer.(*R), err = f(c.Arg.(A))
		return err
	}}
}

// Always returns a Reply that does not depend on the argument.
func (q Question[A, R]) Always(r R) Reply { return q.Reply(func(A) (R, error) { return r, nil }) }

// Dir implements Client.
func (r *Recorded) Dir() string { return r.Name }

// Host implements Client.
func (r *Recorded) Host() string { return "" }

// Ask implements Client. It tries Implied first, and then Find.
func (r *Recorded) Ask(_ context.Context, c Call) error {
	for _, reply := range r.Implied {
		if reply.name == c.Name {
			if err := reply.do(c); !errors.Is(err, ErrUnanswered) {
				return err
			}
		}
	}
	answer, err := r.Find(c.Name, c.Arg)
	if err != nil {
		return err
	}
	// For a question with output, the recorded answer is the list of its output lines.
	var lines []json.RawMessage
	into := c.Answer
	if questions[c.Name].hasOutput {
		into = &lines
	}
	if err := json.Unmarshal(answer, into); err != nil {
		return fmt.Errorf("read the answer of %s to %s: %w", r.Name, c.Name, err)
	}
	if !c.fits() {
		return fmt.Errorf("the answer of %s does not match the question %s", r.Name, c.Name)
	}
	for _, line := range lines {
		if _, err := c.Out.Write(append(line, '\n')); err != nil {
			return err
		}
	}
	return nil
}
