package look

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan/check"
	"github.com/tikv-repair/tikv-repair/scan/show"
)

// checkedPD is the JSON form of the result for one member of PD.
type checkedPD struct {
	*check.PDResult
	Worst    string         `json:"worst_severity,omitempty"` // absent without a problem
	Findings []problem.JSON `json:"findings"`
}

// splitPD separates the data directories of stores from those of PD.
func (a *App) splitPD(dirs []string) (stores, pds []string) {
	for _, dir := range dirs {
		if show.IsPD(a.FS, dir) {
			pds = append(pds, dir)
		} else {
			stores = append(stores, dir)
		}
	}
	return stores, pds
}

// checkPD checks the directory of one member.
func (a *App) checkPD(dir string) (checkedPD, error) {
	r, err := check.PD(a.FS, dir)
	if err != nil {
		return checkedPD{}, err
	}
	c := checkedPD{PDResult: r, Findings: problem.Describe(r.Problems)}
	if len(r.Problems) > 0 {
		c.Worst = r.Problems[0].Severity().String()
	}
	a.Page.Problems(c.Findings)
	return c, nil
}

func (c checkedPD) text(follows bool) string {
	var b strings.Builder
	if follows {
		b.WriteByte('\n')
	}
	if c.ClusterID == 0 {
		fmt.Fprintf(&b, "%s: PD; the id of the cluster cannot be read\n", c.Dir)
	} else {
		fmt.Fprintf(&b, "%s: PD of cluster %d\n", c.Dir, c.ClusterID)
	}
	b.WriteString(ProblemsText(c.Problems))
	found := "this member cannot start"
	if c.Starts {
		found = conclusion(len(c.Problems), problem.Warning)
	}
	fmt.Fprintf(&b, "looked at etcd's log, snapshots and database, region-meta and hot-region: "+
		"%s\n", found)
	return b.String()
}

// ProblemsText prints problems with their next steps.
func ProblemsText(problems []problem.Problem) string {
	var b strings.Builder
	problemsText(&b, problems, nil, nil)
	return b.String()
}

// PDNext returns what to do about the errors of PD; "" if there is none. dirs are all directories
// of PD and of the stores.
func PDNext(problems []problem.Problem, dirs []string) string {
	var commands []string
	for _, p := range problems {
		switch p := p.(type) {
		case *problem.PDStart:
			commands = append(commands, p.Command.String())
		case *problem.PDNew, *problem.PDIDs:
			commands = append(commands, "")
		}
	}
	if slices.Contains(commands, "") {
		return "tikv-repair inspect --pd-steps " + strings.Join(dirs, " ") +
			"; name all members of PD and all stores that are left"
	}
	return strings.Join(slices.Compact(commands), " && ")
}
