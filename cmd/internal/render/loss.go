package render

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// This file has the section "Data loss" of a preview. It begins with the short form that all
// screens share. The details follow: the lost keys of each table, and the versions that a rewind
// deletes (rewound.go).

// summarizeCluster returns the loss summary for the preview of a cluster.
func (r CommandInfo) summarizeCluster(sum *repair.Overview) *loss.Summary {
	loss := summarize.Plan(sum.Plan)
	for _, store := range sum.Stores {
		loss = loss.Accept(summarize.ListAccepted(store, r.listForced())...)
	}
	return loss
}

// summarizeStore returns the loss summary for the result of one store. p may be nil.
func (r CommandInfo) summarizeStore(res *agent.Result, p *plan.Plan) *loss.Summary {
	return summarize.Store(res, p, r.listForced())
}

func (r CommandInfo) listForced() (names []string) {
	for name, isAccepted := range r.Accepted {
		if isAccepted {
			names = append(names, name)
		}
	}
	return names
}

// addLoss adds the section for a plan, and returns it. rewound counts the versions that the rewind
// deletes, and may be nil.
func (s *screen) addLoss(p *plan.Plan, loss *loss.Summary, rewound *repair.RewindEffect) *term.Doc {
	section := AddLoss(&s.Doc, LossHeading, loss)
	// Say how many tables are safe, but not while checks are open, or if GC may have deleted rows
	// of any table.
	mayClaim := len(loss.Tables) > 0 && len(loss.Unchecked) == 0 && !loss.MayBeCollected
	if l := p.Loss(); mayClaim && l != nil && l.CompleteTables > 0 {
		claim := humanize.Count(l.CompleteTables, "table is", "tables are") + " proven complete"
		if p.ToTS != 0 {
			claim += " up to T"
		}
		section.Verbose().Field("none", "%s", claim)
	}
	s.addLostKeys(section, p.Loss())
	if p.ToTS != 0 && loss.Deleted == nil {
		section.Line("No version is newer than T.")
	} else if rewound != nil && p.Consistent { // the short form is enough to judge such a T
		s.addRewoundVersions(section.Verbose(), rewound)
	} else if rewound != nil {
		s.addRewoundVersions(section, rewound)
	}
	s.addJobsTakenBack(section, p)
	return section
}

// addLostKeys adds the keys, the rows and the time of the loss in each table. l may be nil. Without
// --verbose, it lists only the first certain losses, unless the short form has the only one.
func (s *screen) addLostKeys(section *term.Doc, l *plan.Losses) {
	add := func(d *term.Doc, lines []LabeledLine, most int) {
		if len(lines) > 0 {
			d.Line("By table:")
			AddLines(d.Indent(), lines[:min(len(lines), most)])
		}
		if len(lines) > most {
			addRestCount(d, lines[most:])
		}
	}
	if l != nil && len(l.Of(plan.FateLost)) > 1 && s.listLimit > 1 {
		add(section.Brief(), certainDetails(l), s.listLimit)
	}
	add(section.Verbose(), LossDetails(l), verboseLimit)
}

// LossDetails returns a line for each table of a loss statement: its keys, its rows, their time,
// and the cause. The worst fate comes first, and within it the tables of users. l may be nil.
func LossDetails(l *plan.Losses) []LabeledLine {
	return listDetails(l, func(plan.TableFate) bool { return true })
}

// certainDetails is LossDetails for the certain losses that have more to say than the short form:
// they have a number of rows, or affect only some keys of a table.
func certainDetails(l *plan.Losses) []LabeledLine {
	return listDetails(l, func(t plan.TableFate) bool {
		return t.Fate == plan.FateLost && (t.Rows > 0 || t.Name != "" && t.Keys != "")
	})
}

func listDetails(l *plan.Losses, keep func(plan.TableFate) bool) (lines []LabeledLine) {
	if l == nil {
		return nil
	}
	labels := map[plan.Fate]Label{plan.FateLost: Certain, plan.FatePossible: Possible,
		plan.FateIdle: Unlikely}
	for _, fate := range []plan.Fate{plan.FateLost, plan.FatePossible, plan.FateIdle} {
		losses := slices.DeleteFunc(l.Of(fate), func(t plan.TableFate) bool { return !keep(t) })
		slices.SortStableFunc(losses, func(a, b plan.TableFate) int {
			return cmp.Or(a.Owner, loss.KeyRange).Compare(cmp.Or(b.Owner, loss.KeyRange))
		})
		for _, t := range losses {
			lines = append(lines,
				LabeledLine{Label: labels[fate], Text: t.Label() + ": " + describeMissing(t)})
		}
	}
	return lines
}

// describeMissing says how many rows are missing, when they were written, and why.
func describeMissing(t plan.TableFate) string {
	if t.Fate == plan.FateIdle {
		return "no recent write was found"
	}
	rows, written := "rows", " written"
	if t.Rows > 0 {
		rows = describeKeyCount(t.Rows, t.IndexEntries, t.Mixed)
	} else if t.Since != 0 {
		rows, written = "writes", ""
	}
	switch {
	case t.Since != 0 && isMoment(t.Since, t.Until):
		rows += written + " at " + t.Until.RFC3339()
	case t.Since != 0 && t.Until != 0:
		rows += written + " in the " + humanize.Between(t.Since, t.Until) + " after " +
			t.Since.RFC3339()
	case t.Since != 0:
		rows += written + " after " + t.Since.RFC3339()
	case t.Until != 0:
		rows += written + " up to " + t.Until.RFC3339()
	case t.Rows == 0:
		rows += " of any age"
	}
	return withCause(rows, t.Cause)
}
