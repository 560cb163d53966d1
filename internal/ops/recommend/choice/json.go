package choice

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// JSON is a choice in the output of --json.
type JSON struct {
	RecoverFlags
	Advised bool   `json:"advised"`
	Reason  Reason `json:"reason,omitempty"`
	// Command is absent if the choice needs no repair, or if that would fail.
	Command    string              `json:"command,omitempty"`
	Advice     hint.Message        `json:"advice,omitempty"` // Command in structured form
	Deletion   *Deletion           `json:"price,omitempty"`
	StaysWrong *report.Consistency `json:"consistency,omitempty"`
	Refusals   []problem.Record    `json:"refusals"`
	// IsComplete is false if the command may refuse for more reasons than Refusals.
	IsComplete bool   `json:"rehearsed"`
	Failure    string `json:"failure,omitempty"`
}

// Describe returns the choices for --json. command returns the command line of one.
func Describe(choices []Choice, command func(Choice) hint.Message) (out []JSON) {
	for i, c := range choices {
		j := JSON{RecoverFlags: c.RecoverFlags, Advised: i == len(choices)-1, Reason: c.Reason,
			Deletion:   c.Deletion,
			StaysWrong: c.StaysWrong(), Refusals: append([]problem.Record{}, c.Refusals...),
			IsComplete: !c.IsOutcomeUnknown()}
		if c.Fails() {
			j.Failure = errs.Reason(c.Err)
		} else if j.Advised || !c.isNoRepair() {
			j.Advice = command(c)
			j.Command = j.Advice.String()
		}
		out = append(out, j)
	}
	return out
}

func (c Choice) isNoRepair() bool {
	return c.Kind == KeepAll && c.Plan != nil && !c.changesStores()
}
