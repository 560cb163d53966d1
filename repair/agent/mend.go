package agent

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/heal"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// CommandMend is the name of the repair that may write one store: see plan.Mend.
const CommandMend = "mend"

// describeMend copies the facts of a plan for one store into its result. That result is all that
// the command prints, and later reports read it.
func (a *plannedPart) describeMend() {
	r, m := a.Result, a.plan.Mend
	r.Command = CommandMend
	r.Losses = a.plan.Losses
	r.MayLack = a.plan.Summary.Data
	r.Gaps = m.Kept // the replicas that stay in spite of their gaps
	r.Kept = len(m.Kept) > 0
	r.Unseen = m.Unseen
	r.Counters = a.plan.Counters
	for _, p := range a.plan.Problems {
		a.Problems = append(slices.Clip(a.Problems), p.At(0))
	}
	r.Problems = problem.Describe(a.Problems)
}

// finishMend describes the action on each region for the operator. It then completes the healing,
// and adds the records that the mend deletes to the result.
func (a *plannedPart) finishMend() error {
	deleted := map[uint64]bool{}
	for i := range a.Result.Lines {
		switch l := &a.Result.Lines[i]; l.Kind {
		case plan.ActionTombstone:
			r, _ := a.Store.Region(l.Region)
			l.Action, l.Replaced = "delete this replica, because "+l.Reason, true
			l.Before, l.After = r.State.State.String(), raftstate.Tombstone.String()
			deleted[l.Region] = true
		case plan.ActionRewrite:
			l.Action = "start from the applied state, because " + l.Reason
		}
	}
	if a.heal == nil {
		return nil
	}
	lost, problems, err := a.heal.FinishMend(deleted)
	a.Problems = append(a.Problems, problems...)
	a.Result.Lost, a.Result.Locks = append(a.Result.Lost, problem.Describe(lost)...), a.heal.Locks
	return err
}

// identifyAsTold gives the store of a mend the identity that the operator has stated. Without a
// stated store id, it takes the only id that fits the regions. It returns all ids that fit.
func identifyAsTold(s *scan.Store, j Job) (possible []uint64, err error) {
	if possible, err = heal.Candidates(s, nil, nil); err != nil {
		return nil, err
	}
	id := s.Ident
	if len(possible) == 1 {
		id.StoreID = possible[0]
	}
	id.StoreID, id.ClusterID = cmp.Or(j.StoreID, id.StoreID), cmp.Or(j.ClusterID, id.ClusterID)
	if id.StoreID == 0 || id.ClusterID == 0 {
		return possible, nil
	}
	return possible, s.Identify(id)
}

// ReportFile writes the reports in a file that stands in for a store. It returns false for a
// directory.
var ReportFile = ask.NewOutput("store/report-file", (*agent).reportFile)

func (a *agent) reportFile(_ context.Context, _ ask.None, out io.Writer) (bool, error) {
	st, err := a.fs.Stat(a.dir)
	if err != nil {
		return false, base.IO("open", a.dir, err)
	}
	if st.IsDir() {
		return false, nil
	}
	return true, report.ReadFile(a.fs, a.dir, &copiedLines{out: out})
}

// copiedLines writes the lines of a report. It also reads them, so that an error names its line.
type copiedLines struct {
	plan.Input
	out io.Writer
}

func (l *copiedLines) Add(line []byte) error {
	if err := l.Input.Add(line); err != nil {
		return err
	}
	_, err := l.out.Write(append(slices.Clip(line), '\n'))
	return err
}
