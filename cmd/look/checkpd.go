package look

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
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

var askIsPD = ask.New("is-pd", func(j Job, _ context.Context, _ ask.None) (bool, error) {
	return show.IsPD(j.FS, j.Dir), nil
})

// splitPD separates the data directories of stores from those of PD. One that cannot be reached
// counts as a store, and fails when it is read.
func (a *App) splitPD(dirs []string) (stores, pds []string) {
	for _, o := range askIsPD.Try(a.Root.Context(), a.AtAll(a.TryReach(dirs)), ask.None{}) {
		if o.Answer {
			pds = append(pds, o.Dir())
		} else {
			stores = append(stores, o.Dir())
		}
	}
	return stores, pds
}

// checkPD checks the directory of one member.
func (a *App) checkPD(dir console.Store) (checkedPD, error) {
	member, readErr := show.AskPDMember(a.Root.Context(), a.At(dir))
	r, err := check.OfPD(dir.Name, member, readErr) // OfPD decides whether readErr fails the check
	if err != nil {
		return checkedPD{}, err
	}
	c := checkedPD{PDResult: r, Findings: problem.Describe(r.Problems)}
	if len(r.Problems) > 0 {
		c.Worst = r.Problems[0].Severity().String()
	}
	return c, nil
}

// refuseTiFlash moves the stores that PD knows as TiFlash from c.Stores to the failed directories.
// KnowTiFlash returns an error for these. In all other results it notes the ids of TiFlash, so that
// they do not count as missing stores.
func (a *App) refuseTiFlash(c *checkRun, members []*check.PDResult) {
	c.Stores = slices.DeleteFunc(c.Stores, func(s checkedStore) bool {
		err := s.KnowTiFlash(members)
		if err != nil {
			a.noteFailure(c, s.Dir, err)
		}
		return err != nil
	})
}

// PDNext returns the advice for the errors of PD among problems; nil if there are none. dirs are
// all directories of PD and of the stores.
//
// If each error has one command that cures it, the advice joins these commands with &&. Otherwise
// it suggests inspect --pd-steps, which prints a longer procedure. Three errors need that:
//   - A member cannot start (PDStart), and no single command cures it.
//   - PD knows no cluster (PDNew).
//   - PD would give out ids that the stores use (PDIDs).
func PDNext(problems []problem.Problem, dirs []string) advice.Text {
	var next advice.Text
	seen := map[string]bool{}
	for _, p := range problems {
		start, _ := p.(*problem.PDStart)
		switch {
		case start != nil && len(start.Command) == 0,
			hasType[*problem.PDNew](p), hasType[*problem.PDIDs](p):
			return advice.Say("`inspect --pd-steps %D`; name all members of PD and all stores "+
				"that are left", dirs)
		case start != nil && !seen[start.Command.String()]:
			seen[start.Command.String()] = true
			if next != nil {
				next = advice.Say("%s && ", next)
			}
			next = advice.Say("%s%s", next, problem.Advice(p))
		}
	}
	return next
}
