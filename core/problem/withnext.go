package problem

import (
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/core/hint"
)

// WithNext returns the problems with another next step.
func WithNext(ps []Problem, next hint.Message) []Problem {
	out := make([]Problem, len(ps))
	for i, p := range ps {
		out[i] = redirected{p, next}
	}
	return out
}

// redirected is a problem whose next step is replaced. Its message and its facts stay the same.
type redirected struct {
	Problem
	next hint.Message
}

func (p redirected) What() string         { return What(p.Problem) }
func (p redirected) Advice() hint.Message { return p.next }

func (p redirected) MarshalJSON() ([]byte, error) { return json.Marshal(p.Problem) }
