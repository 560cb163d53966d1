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
)

// This file puts a choice into the words of check.

// Purpose says what the recommended choice does, and why. The loss summary has its data loss.
func (c Choice) Purpose() string {
	purpose := c.describeAim()
	if c.Reason != "" {
		return purpose + ". " + c.Reason.Explain(c.basis.Outage)
	}
	if c.Kind == KeepAll {
		return "repair the cluster, without a rewind"
	}
	return purpose
}

// Warn says what stays wrong after the recommended choice, and why it needs --force. hasOthers:
// a rewind is among the alternatives.
func (c Choice) Warn(hasOthers bool) (all hint.Message) {
	for _, warning := range c.listWarnings(hasOthers) {
		all = hint.Join(all, hint.Words(warning))
	}
	return all
}

// Offer returns the line of a choice that is not recommended. change says how to get its command.
func (c Choice) Offer(change string) string {
	effect := "keep all commits, which may leave data inconsistent"
	if c.Kind == Earlier {
		effect = "rewind to before a suspected lag, and delete " + c.Deletion.String()
	} else if c.Kind != KeepAll {
		effect = "rewind, and delete " + c.Deletion.String()
	} else if v := c.StaysWrong(); v != nil && v.PartialCount > 0 {
		effect = "keep all commits, and at least " +
			humanize.Count(v.PartialCount, "partial transaction", "partial transactions")
	}
	switch {
	case c.isNoRepair():
		return "or, without a repair, " + effect
	case c.Fails():
		return "not " + change + ": that would fail. See --verbose"
	case len(c.Refusals) > 0:
		effect += ". It refuses " + c.describeRefusals()
	}
	return "or " + change + ": " + effect
}

// Detail returns such a choice in full, with its command, which may be nil.
func (c Choice) Detail(command hint.Message) hint.Message {
	words := c.describeAim()
	if c.Kind == Earlier {
		words += ": " + recoverypoint.Suspicion(c.basis)
	}
	if c.Kind != KeepAll {
		words += ". That deletes " + c.Deletion.String()
	}
	words = strings.Join(append([]string{words}, c.listWarnings(true)...), "; ")
	switch {
	case c.Fails():
		return hint.Words(words + ". It would fail: " + errs.Reason(c.Err))
	case c.isNoRepair() || command == nil:
		return hint.Words(words)
	}
	return hint.Say("%s: %s", words, command)
}

func (c Choice) describeAim() string {
	switch {
	case c.Kind == KeepAll:
		return "keep all surviving commits"
	case c.Kind == Earlier:
		return "rewind to before a suspected replication lag"
	case c.Kind == Consistent && (c.Deletion == nil || c.precedesAllSigns()):
		return "rewind to the last consistent time"
	}
	return "rewind to before the recent signs of replication lag, but not the older ones"
}

func (c Choice) listWarnings(hasOthers bool) (warnings []string) {
	if c.Kind != KeepAll && c.Deletion == nil {
		warnings = append(warnings, "the command rewinds only if the stopped stores show a "+
			"replication lag. Its preview states the data loss")
	}
	if v := c.StaysWrong(); v != nil && v.PartialCount > 0 {
		warnings = append(warnings, "after the command, at least "+
			humanize.Count(v.PartialCount, "transaction stays", "transactions stay")+
			" partially committed, and data INCONSISTENT, in "+v.PartialIn.Names)
	} else if c.Kind == KeepAll && hasOthers {
		warnings = append(warnings, "after the command, undetected partial transactions may "+
			"leave data inconsistent")
	}
	for _, p := range c.Accepts {
		switch {
		case isPartial(p): // the first warning has counted them
		case isOldPD(p):
			warnings = append(warnings, "the command needs --force="+p.Name+
				", because PD was copied shortly before the stores. That loses no data")
		default:
			job, _ := problem.Decode[problem.JobAtT](p)
			then := "TiDB then finishes it"
			if sql := job.CancelSQL(); sql != "" {
				then = "Later you must run " + sql
			}
			warnings = append(warnings, fmt.Sprintf(
				"--force=%s: the recovery point is inside %s. %s", p.Name, job.JobNames(), then))
		}
	}
	return warnings
}

func (p *Deletion) String() string {
	if p.DeletedCommits == nil {
		return "the commits of the last " + humanize.Between(p.T, p.Newest)
	}
	return recoverypoint.DescribeDeleted(p.DeletedCommits, p.T, p.Newest)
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
