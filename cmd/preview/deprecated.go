package preview

import (
	"github.com/tikv-repair/tikv-repair/cmd/internal/losstext"
	"github.com/tikv-repair/tikv-repair/internal/dataloss/summarize"
	"github.com/tikv-repair/tikv-repair/plan"
)

// Fact is one line of the loss summary. Its Name says how certain the loss is.
//
// Deprecated: use plan.Plan.LossSummary.
type Fact struct{ Name, Text string }

// The names of facts, from the worst to the best.
//
// Deprecated: use plan.Plan.LossSummary.
const (
	Unchecked = "unchecked"
	Certain   = "certain"
	Possible  = "possible"
	Unlikely  = "unlikely"
)

// Losses returns the lines of a plan's loss summary, without the commits that a rewind deletes. No
// lines means that the result is proven complete.
//
// Deprecated: use plan.Plan.LossSummary.
func Losses(p *plan.Plan, _ int) (out []Fact) {
	for _, l := range losstext.Short(summarize.Plan(p)) {
		switch l.Label {
		case Unchecked, Certain, Possible, Unlikely:
			out = append(out, Fact{string(l.Label), l.Text})
		}
	}
	return out
}
