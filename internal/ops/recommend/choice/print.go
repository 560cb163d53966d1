package choice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// This file has the two forms in which check prints a choice: sentences, and JSON.

// JSON is a choice in the output of --json.
type JSON struct {
	RecoverFlags
	Advised bool   `json:"advised"`
	Reason  Reason `json:"reason,omitempty"`
	// Command is absent if the choice needs no repair, or if that would fail.
	Command    string              `json:"command,omitempty"`
	Advice     hint.Message        `json:"advice,omitempty"` // Command in structured form
	Price      *Price              `json:"price,omitempty"`
	StaysWrong *report.Consistency `json:"consistency,omitempty"`
	Refusals   []problem.Record    `json:"refusals"`
	// Rehearsed is false if the command may refuse for more reasons than Refusals.
	Rehearsed bool   `json:"rehearsed"`
	Failure   string `json:"failure,omitempty"`
}

// Describe returns the choices for --json. command returns the command line of one.
func Describe(choices []Choice, command func(Choice) hint.Message) (out []JSON) {
	for i, c := range choices {
		j := JSON{RecoverFlags: c.RecoverFlags, Advised: i == len(choices)-1, Reason: c.Reason,
			Price:      c.Price,
			StaysWrong: c.StaysWrong(), Refusals: append([]problem.Record{}, c.Refusals...),
			Rehearsed: !c.IsOutcomeUnknown()}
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

func (p *Price) String() string {
	if p.Price == nil {
		return "the commits of the last " + humanize.Between(p.T, p.Newest)
	}
	return recoverypoint.DescribePrice(p.Price, p.T, p.Newest)
}

// List words several choices as a list, each with its price and its command. The advised one is the
// last. command returns the command line of a choice, or nil. refusals are the steps that announce
// the refusals of the advised command.
func List(choices []Choice, command func(Choice) hint.Message,
	refusals hint.Message) (steps []hint.Message) {
	for i, c := range choices {
		words, line := fmt.Sprintf("%c. ", 'A'+i), command(c)
		isAdvised := i == len(choices)-1
		if isAdvised {
			words += "Recommended. "
		}
		words += strings.Join(c.describe(), ". ")
		switch {
		case isAdvised && refusals != nil:
			steps, words = append(steps, hint.Words(words), refusals), "run"
		case isAdvised:
		case c.Fails():
			words, line = words+". It would fail: "+errs.Reason(c.Err), nil
		case c.isNoRepair():
			words, line = words+". That needs no repair", nil
		case len(c.Refusals) > 0:
			words += ". It refuses " + c.describeRefusals()
		}
		if line != nil {
			steps = append(steps, hint.Say("%s: %s", words, line))
		} else if !isAdvised || refusals == nil {
			steps = append(steps, hint.Words(words))
		}
	}
	return steps
}

// describe returns the sentences of a choice in a list: its purpose, its price, what stays wrong,
// and the problems that it accepts.
func (c Choice) describe() []string {
	if c.Kind == KeepAll {
		sentences := []string{"Keep all surviving commits, although " + c.describeRisk()}
		if c.Reason != "" {
			sentences = append(sentences, c.Reason.Explain(c.basis.Outage))
		}
		return sentences
	}
	purpose := "Rewind to before the recent signs of replication lag, but not the older ones"
	if c.Kind == Earlier {
		purpose = "Rewind to before a suspected replication lag: " +
			recoverypoint.Suspicion(c.basis)
	} else if c.Kind == Consistent && c.precedesAllSigns() {
		purpose = "Rewind to the last consistent time"
	}
	price := "Deletes " + c.Price.String()
	if c.Plan != nil && c.Plan.DeletedRows != "" {
		price += ", and saves these rows to a file"
	}
	sentences := []string{purpose, price}
	if v := c.StaysWrong(); v != nil && v.Torn > 0 {
		sentences = append(sentences, "Even then, "+c.describeRisk())
	}
	for _, p := range c.Accepts {
		if isOldPD(p) {
			sentences = append(sentences, "It needs --force="+p.Name+", because PD was copied "+
				"shortly before the stores. That loses no data")
			continue
		}
		job := jobOf(p)
		then := "TiDB then finishes it"
		if sql := job.CancelSQL(); sql != "" {
			then = "When TiDB runs again, you must run " + sql + ", and check the table. To repair"
		}
		sentences = append(sentences,
			fmt.Sprintf("It needs --force=%s, because that time is inside %s",
				p.Name, job.JobNames()),
			then)
	}
	return sentences
}

// describeRisk says what may stay wrong without a rewind.
func (c Choice) describeRisk() string {
	v := c.StaysWrong()
	if v == nil || v.Torn == 0 {
		return "undetected partial transactions may leave data inconsistent"
	}
	return "at least " + humanize.Count(v.Torn, "transaction stays", "transactions stay") +
		" partially committed, and data INCONSISTENT, in " + v.TornIn.Names
}

// describeRefusals names the flags that accept the refusals, or one that no flag accepts.
func (r DryRun) describeRefusals() string {
	var flags []string
	for _, p := range r.Refusals {
		if isFatal(p) {
			return "because of " + p.Name
		}
		flags = append(flags, "--force="+p.Name)
	}
	return "without " + strings.Join(slices.Compact(slices.Sorted(slices.Values(flags))), " ")
}

// Explain returns the warning before a command that is the only choice; nil if it needs none.
func (c Choice) Explain() hint.Message {
	if c.Kind != KeepAll {
		return hint.Words("the command rewinds only if the stopped stores show a replication " +
			"lag. Its preview states the data loss")
	}
	if v := c.StaysWrong(); v != nil && v.Torn > 0 {
		return hint.Words("after the command, " + c.describeRisk())
	}
	return nil
}
