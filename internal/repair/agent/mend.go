package agent

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the parts of the command mend that run beside the data. A mend repairs one store
// while the others may run. The operator can give those other stores as report files.

// CommandMend is the name of the repair that may write one store: see plan.Mend.
const CommandMend = "mend"

// describeMend copies the facts of a plan for one store into its result. That result is all that
// the command prints, and later reports read it.
func (sc *storeChange) describeMend() {
	r, m := sc.Result, sc.plan.Mend
	r.Command = CommandMend
	r.Losses = sc.plan.Losses
	r.MayLack = sc.plan.Summary.Data // names the tables with losses
	r.Gaps = m.Kept                  // the replicas that stay in spite of their gaps
	r.Kept = len(m.Kept) > 0
	r.Unseen = m.Unseen // stores whose replicas the mend relies on without having read them
	r.Counters = sc.plan.Counters
	for _, p := range sc.plan.Problems {
		const noStore = 0 // At turns the JSON form into a problem, and can add a store to its place
		sc.Problems = append(slices.Clip(sc.Problems), p.At(noStore))
	}
	r.Problems = problem.Describe(sc.Problems)
}

// finishMend describes the action on each region for the operator. It then completes the healing,
// and adds the records that the mend deletes to the result.
func (sc *storeChange) finishMend() error {
	deleted := map[uint64]bool{}
	for i := range sc.Result.Lines {
		switch line := &sc.Result.Lines[i]; line.Kind {
		case plan.ActionTombstone:
			r, _ := sc.Store.Region(line.Region)
			line.Action, line.Replaced = "delete this replica, because "+line.Reason, true
			line.Before, line.After = r.State.State.String(), raftstate.Tombstone.String()
			deleted[line.Region] = true
		case plan.ActionRewrite:
			line.Action = "start from the applied state, because " + line.Reason
		}
	}
	if sc.heal == nil {
		return nil
	}
	// Delete the unusable records of the replicas that stay. lost only informs the operator, but
	// problems can make the mend refuse.
	lost, problems, err := sc.heal.FinishMend(deleted)
	sc.Problems = append(sc.Problems, problems...)
	sc.Result.Lost, sc.Result.Locks = append(sc.Result.Lost, problem.Describe(lost)...),
		sc.heal.Locks
	sc.Result.Resolved = sc.heal.Resolved
	return err
}

// identifyAsTold gives a store that has lost its identity the ids that the operator has stated in
// j. If j has no store id, and only one fits the store's regions, it takes that one. If the store
// id or the cluster id remains unknown, it leaves s unchanged, without an error. It returns all
// store ids that fit.
func identifyAsTold(s *scan.Store, j Job) (possible []uint64, err error) {
	// The two nils mean that PD and the other stores give no hints.
	if possible, err = salvage.Candidates(s, nil, nil); err != nil {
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

// ReportFile fetches a report file that the operator has given in place of a data directory. It
// writes the lines of the file to its output, and returns true. For a directory it returns false.
var ReportFile = rpc.NewOutput("store/report-file", (*agent).reportFile)

func (a *agent) reportFile(_ context.Context, _ rpc.Empty, out io.Writer) (bool, error) {
	st, err := a.fs.Stat(a.dir)
	if err != nil {
		return false, errs.IO("open", a.dir, err)
	}
	if st.IsDir() {
		return false, nil
	}
	return true, collect.ReadFile(a.fs, a.dir, &copiedLines{out: out})
}

// copiedLines writes the lines of a report. It also reads them, so that an error names its line.
type copiedLines struct {
	report.Input
	out io.Writer
}

func (l *copiedLines) Add(line []byte) error {
	if err := l.Input.Add(line); err != nil {
		return err
	}
	_, err := l.out.Write(append(slices.Clip(line), '\n'))
	return err
}
