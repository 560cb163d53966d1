package datadir

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// CleanArgs are the arguments of AskClean and AskCleanSpace.
//
// Another host cannot prompt the operator, so with remote directories clean takes two rounds. In
// the first, Yes is false, and each directory only returns its preview. After the operator has
// confirmed, the second round cleans.
type CleanArgs struct {
	// Seen has the answers of all directories to AskSee, if there are several.
	Seen                     []clean.Seen
	DryRun, Yes, OnlyDamaged bool
}

// CleanOptions returns the options of clean that follow from the flags of the run.
func (a *Opener) CleanOptions(dryRun bool) clean.Options {
	o := a.ScanOptions()
	return clean.Options{Overrides: o.Overrides, Memory: o.Memory, TempDir: o.TempDir,
		Config: a.Keys.Config, DryRun: dryRun, Now: a.Now(), Version: a.Version, Say: a.Say}
}

var (
	AskSee        = rpc.New("clean/see", surveyForClean)
	AskClean      = rpc.New("clean", cleanOne).Checked(rpc.NotNil)
	AskCleanSpace = rpc.New("clean/space", cleanSpace).Checked(rpc.NotNil)
)

func surveyForClean(j job, _ context.Context, _ rpc.Empty) (clean.Seen, error) {
	const dryRun = false
	s, err := clean.See(j.FS, j.Dir, j.CleanOptions(dryRun))
	s.Dir = j.Name
	return s, err
}

func cleanOne(j job, _ context.Context, c CleanArgs) (res *clean.Result, err error) {
	o := j.CleanOptions(c.DryRun)
	o.OnlyDamaged = c.OnlyDamaged
	o.Elsewhere = slices.DeleteFunc(slices.Clone(c.Seen),
		func(s clean.Seen) bool { return s.Dir == j.Name })
	// Take the result from the preview, because the first round ends with ErrDeclined.
	o.Preview = func(r *clean.Result) { res = r }
	o.Confirm = func() (bool, error) { return c.Yes, nil }
	_, err = clean.Run(j.FS, []string{j.Dir}, o)
	if err != nil && !errors.Is(err, errs.ErrDeclined) {
		return nil, err
	}
	res.Dirs[0].Dir = j.Name
	return res, nil
}

func cleanSpace(j job, _ context.Context, c CleanArgs) (*clean.SpaceResult, error) {
	return clean.Space(j.FS, []string{j.Dir},
		clean.SpaceOptions{Open: j.ScanOptions(), DryRun: !c.Yes})
}
