package look

import (
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/clean"
	"github.com/tikv-repair/tikv-repair/scan/check"
	"github.com/tikv-repair/tikv-repair/scan/space"
)

var askSpace = ask.New("space", Job.findSpace).Checked(ask.NotNil)

func (j Job) findSpace(_ context.Context, safePoint mvcc.TS) (*space.Report, error) {
	return clean.FindSpace(j.FS, j.Dir,
		space.Options{Open: j.ScanOptions(), Estimate: true, SafePoint: safePoint})
}

// printSpace shows what can be deleted. With a directory of PD, it knows the GC safe point.
func (a *App) printSpace(dirs []string) error {
	stores, pdDirs, err := a.storesAndPD(dirs, "--space")
	if err != nil {
		return err
	}
	var safePoint mvcc.TS
	known, err := a.ReadPD(pdDirs)
	if err != nil {
		return err
	}
	if known != nil && known.SafePointKnown {
		safePoint = known.SafePoint.TS
	}
	all, err := askSpace.All(a.Root.Context(), a.AtAll(a.TryReach(stores)), safePoint, nil)
	if err != nil {
		return err
	}
	var stalled []problem.JSON
	if known != nil {
		if p := check.StalledGC(known); p != nil {
			stalled = problem.Describe([]problem.Problem{p})
		}
	}
	var d console.Doc
	var total int64
	versioned := false
	for _, r := range all {
		total += r.Bytes
		d.Append(SpaceDoc(r))
		if r.Bytes > 0 {
			d.Next("To delete these files: `clean --space %D`", r.Dir)
		}
		for _, k := range r.Backups {
			user := "nothing"
			if k.State == "done" {
				user = "undo"
			}
			d.Line("%s: a backup that %s needs. To delete it: %s", console.Bytes(uint64(k.Bytes)),
				user, k.Advice)
		}
		if c := r.Compaction; c != nil && c.Deleted+c.Old > 0 {
			d.Line("Estimate: when TiKV runs again, compactions free about %s.",
				console.Bytes(uint64(c.Deleted+c.Old)))
		}
		if r.Compaction != nil && len(pdDirs) == 0 {
			d.Line("To estimate the space of old versions, give the directory of PD, too.")
		}
		// A stalled GC is worth a word only if a store has versions that GC could delete.
		if c := r.Compaction; c != nil && c.Versioned && stalled != nil {
			versioned, r.GC = true, &stalled[0]
			d.Line("Estimate: if the GC safe point advances, GC frees about %s more.",
				console.Bytes(uint64(c.Kept)))
		}
	}
	if versioned {
		d.Problems(stalled, nil)
	}
	d.Result(console.Unmarked, "Result: %s can be deleted without harm.",
		console.Bytes(uint64(total)))
	return a.OutputDoc(space.Reports(all), &d)
}

// SpaceDoc lists the files that can be deleted.
func SpaceDoc(r *space.Report) *console.Doc {
	d := new(console.Doc)
	for _, disk := range r.Disks {
		d.Line("file system of %s: %s free; %s can be deleted without harm", disk.Dir,
			console.Bytes(disk.Free), console.Bytes(uint64(disk.Bytes)))
	}
	t := d.Indent().Table()
	for _, g := range r.Groups {
		t.Add(console.Bytes(uint64(g.Bytes)), g.What(), g.Where())
	}
	if len(r.Kept) > 0 {
		d.Line("Some files are kept, because of these problems:")
		d.Problems(r.Kept, nil)
	}
	if r.Skipped != "" {
		file, _, _ := strings.Cut(r.Skipped, " at offset ") // the parser's words follow
		d.Brief().Line("Only files without data are listed: %s", file)
		d.Verbose().Line("Only files without data are listed: %s", r.Skipped)
	}
	return d
}
