package choice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// This file has the two forms in which check prints a choice: sentences, and JSON.

// JSON is a choice in the output of --json.
type JSON struct {
	Trial
	Advised bool `json:"advised"`
	// Command is absent if the choice needs no repair, or if that would fail.
	Command    string            `json:"command,omitempty"`
	Advice     advice.Text       `json:"advice,omitempty"` // Command in structured form
	Price      *Price            `json:"price,omitempty"`
	StaysWrong *plan.Consistency `json:"consistency,omitempty"`
	Refusals   []problem.JSON    `json:"refusals"`
	// Rehearsed is false if the command may refuse for more reasons than Refusals.
	Rehearsed bool   `json:"rehearsed"`
	Failure   string `json:"failure,omitempty"`
}

// Describe returns the choices for --json. command returns the command line of one.
func Describe(choices []Choice, command func(Trial) advice.Text) (out []JSON) {
	for i, c := range choices {
		j := JSON{Trial: c.Trial, Advised: i == len(choices)-1, Price: c.Price,
			StaysWrong: c.StaysWrong(), Refusals: append([]problem.JSON{}, c.Refusals...),
			Rehearsed: !c.IsOutcomeUnknown()}
		if c.Fails() {
			j.Failure = base.Reason(c.Err)
		} else if j.Advised || !c.isNoRepair() {
			j.Advice = command(c.Trial)
			j.Command = j.Advice.String()
		}
		out = append(out, j)
	}
	return out
}

func (c Choice) isNoRepair() bool { return c.Kind == KeepAll && !c.ChangesStores() }

func (p *Price) String() string { return consistent.DescribePrice(p.Price, p.T, p.Newest) }

// Offer words a choice that is not the advice, in one step. command may be nil.
func (c Choice) Offer(command advice.Text) advice.Text {
	offer := "to keep all commits, although " + c.describeRisk()
	switch c.Kind {
	case Consistent:
		offer = "to make transactions whole, at the price of " + c.Price.String()
	case Earlier:
		offer = "to go before that lag, at the price of " + c.Price.String()
	}
	offer = "another choice: " + offer
	switch {
	case c.Fails():
		return advice.Words(offer + ". It would fail: " + base.Reason(c.Err))
	case c.isNoRepair():
		return advice.Words(offer + ", repair nothing")
	case len(c.Refusals) > 0:
		offer += ". It refuses " + c.describeRefusals()
	}
	if command == nil {
		return advice.Words(offer)
	}
	return advice.Say("%s: %s", offer, command)
}

// describeRisk says what may stay wrong without a rewind.
func (c Choice) describeRisk() string {
	v := c.StaysWrong()
	if v == nil || v.Torn == 0 {
		return "a transaction may be torn unseen"
	}
	return "at least " + text.Count(v.Torn, "transaction stays", "transactions stay") +
		" TORN, in " + v.TornIn.Names
}

// describeRefusals names the flags that accept the refusals, or one that no flag accepts.
func (r Rehearsal) describeRefusals() string {
	var flags []string
	for _, p := range r.Refusals {
		if isFatal(p) {
			return "because of " + p.Name
		}
		flags = append(flags, "--force="+p.Name)
	}
	return "without " + strings.Join(slices.Compact(slices.Sorted(slices.Values(flags))), " ")
}

// Suspicion names the tables that may lag after the command, although no evidence shows it; nil if
// there are none.
func (c Choice) Suspicion() advice.Text {
	if v := c.StaysWrong(); v != nil && v.Silent.Regions > 0 {
		return advice.Words(consistent.Suspicion(v))
	}
	return nil
}

// Explain returns the sentences before the advised command: its price, what stays wrong, and the
// problems that it accepts. hasOthers says that it is not the only choice.
func (c Choice) Explain(hasOthers bool) (lines []advice.Text) {
	say := func(words string) { lines = append(lines, advice.Words(words)) }
	command := "the command"
	if hasOthers {
		command = "the last command"
	}
	if c.Price != nil {
		say("to make transactions whole, " + command + " deletes " + c.Price.String())
	} else if c.Kind != KeepAll {
		say(command + " may delete the commits of the last seconds, to make transactions whole")
	}
	if v := c.StaysWrong(); v != nil && v.Torn > 0 || c.Kind == KeepAll && hasOthers {
		say("after " + command + ", " + c.describeRisk())
	}
	for _, p := range c.Accepts {
		job := jobOf(p)
		then := "TiDB then finishes it"
		if sql := job.CancelSQL(); sql != "" {
			then = "Afterwards, run " + sql + ", and check the table"
		}
		say(fmt.Sprintf("it needs --force=%s, because T is inside %s. %s", p.Name,
			job.JobNames(), then))
	}
	return lines
}
