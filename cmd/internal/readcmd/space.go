package readcmd

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/diskusage"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// printSpace shows how to get disk space back, and deletes nothing. For each store it lists the
// files that can be deleted now, the undo files of repairs, and estimates of what TiKV frees later.
//
// dirs may include directories of PD. They give the GC safe point, and show whether GC has stalled.
// Their disks are listed after those of the stores.
func (a *App) printSpace(dirs []string) error {
	stores, pdDirs := a.splitPD(dirs)
	if err := a.OneStore(stores); err != nil {
		return err
	}
	var safePoint mvcc.TS
	found, err := a.findPD(a.Root.Context(), readStores{dirs: stores}, pdDirs)
	if err != nil {
		return err
	}
	pdReport := found.Evidence
	isKnown := pdReport != nil && pdReport.SafePointKnown
	if isKnown {
		safePoint = pdReport.SafePoint.TS
	}
	reports, err := datadir.AskSpace.All(a.Root.Context(), a.AtAll(a.TryReach(stores)), safePoint,
		nil)
	if err != nil {
		return err
	}
	var stalled []problem.Record
	if pdReport != nil {
		if p := check.StalledGC(pdReport); p != nil {
			stalled = problem.Describe([]problem.Problem{p})
		}
	}
	var d term.Doc
	var total int64
	showStalledGC := false
	for _, r := range reports {
		total += r.Bytes
		d.Append(SpaceDoc(r))
		if r.Bytes > 0 && !r.Running {
			d.Next("To delete these files: `clean --space %D`", r.Dir)
		}
		for _, undoFiles := range r.UndoFiles {
			neededBy := "nothing"
			if undoFiles.State == "done" {
				neededBy = "undo"
			}
			d.Line("%s: undo files that %s needs. To delete them: %s",
				humanize.Bytes(uint64(undoFiles.Bytes)),
				neededBy, undoFiles.Advice)
		}
		addRaftLog(&d, r.RaftLog)
		addEstimates(&d, r, pdReport != nil, isKnown)
		// A stalled GC is worth a word only if a store has versions that GC could delete.
		if c := r.Compaction; c != nil && c.Versioned && stalled != nil {
			showStalledGC, r.GC = true, &stalled[0]
			d.Line("Estimate: if the GC safe point advances, GC frees about %s more.",
				humanize.Bytes(uint64(c.Kept)))
		}
	}
	for _, r := range a.findSpaceOfPD(pdDirs) {
		reports = append(reports, r)
		d.Append(SpaceDoc(r))
	}
	if showStalledGC {
		d.Problems(stalled)
	}
	d.Result(term.Unmarked, "Result: %s can be deleted without harm.",
		humanize.Bytes(uint64(total)))
	return a.OutputDoc(diskusage.Reports(reports), &d)
}

// addRaftLog names the regions that fill the raft log. log may be nil.
func addRaftLog(d *term.Doc, log *diskusage.RaftLog) {
	if log == nil || log.Regions == 0 {
		return
	}
	d.Line("The raft log has %s of entries before compression, in %s. The largest logs:",
		humanize.Bytes(log.Bytes), humanize.Count(log.Regions, "region", "regions"))
	t := d.Indent().Table()
	for _, r := range log.Largest {
		t.Add(humanize.Bytes(r.Bytes), fmt.Sprintf("region %d", r.Region),
			humanize.Plural(r.Entries, "entry", "entries"),
			humanize.Bytes(r.Unapplied)+" unapplied")
	}
}

// addEstimates says how much of a store's data TiKV frees by itself. hasPD tells that PD was
// read, and knowsSafePoint that it has the GC safe point, which is 0 if GC has never run.
func addEstimates(d *term.Doc, r *diskusage.Report, hasPD, knowsSafePoint bool) {
	c := r.Compaction
	if c == nil {
		return
	}
	when := "when TiKV runs again, "
	if r.Running {
		when = ""
		d.Line("The database has %s, without Titan's blob files.", humanize.Bytes(uint64(c.Total)))
	}
	if c.Deleted+c.Old > 0 {
		d.Line("Estimate: %scompactions free about %s.", when,
			humanize.Bytes(uint64(c.Deleted+c.Old)))
		d.Line("To start them: tikv-ctl --host HOST:PORT compact --bottommost force " +
			"-c write, and then -c default.")
	}
	switch {
	case hasPD && !r.Running:
	case c.SafePoint != 0:
		d.Line("Estimate: old versions after the GC safe point, %s, take about %s.",
			c.SafePoint.RFC3339(), humanize.Bytes(uint64(c.Kept)))
	case knowsSafePoint: // the problem gc-stalled comes with that estimate
	case r.Running:
		d.Line("Estimate: old versions take about %s. The GC safe point is unknown.",
			humanize.Bytes(uint64(c.Kept)))
	default:
		d.Line("To estimate the space of old versions, pass the directory of PD, too.")
	}
}

// findSpaceOfPD returns the disks of some members. The entire cluster of a deployment has no
// arguments for them, because PD may run.
func (a *App) findSpaceOfPD(dirs []string) (reports []*diskusage.Report) {
	if t := a.Nodes.Cluster; t != nil && t.IsEntire() {
		dirs = a.Nodes.PDs
	}
	for _, o := range datadir.AskDisksOfPD.Try(a.Root.Context(), a.AtAll(a.TryReach(dirs)),
		rpc.Empty{}) {
		if o.Err != nil {
			a.Warn("the free space of %s is unknown: %v", o.Dir(), o.Err)
			continue
		}
		r := &diskusage.Report{Dir: o.Dir(), Disks: []*diskusage.Disk{},
			Groups:    []*diskusage.Group{},
			UndoFiles: []diskusage.UndoFiles{}}
		for _, disk := range o.Answer {
			r.Disks = append(r.Disks, &diskusage.Disk{Dir: disk.Dir, Free: disk.Free})
		}
		reports = append(reports, r)
	}
	return reports
}

// SpaceDoc lists the files that can be deleted.
func SpaceDoc(r *diskusage.Report) *term.Doc {
	d := new(term.Doc)
	for _, disk := range r.Disks {
		d.Line("file system of %s: %s free; %s can be deleted without harm", disk.Dir,
			humanize.Bytes(disk.Free), humanize.Bytes(uint64(disk.Bytes)))
	}
	t := d.Indent().Table()
	for _, g := range r.Groups {
		t.Add(humanize.Bytes(uint64(g.Bytes)), g.What(), g.Where())
	}
	if len(r.Kept) > 0 {
		d.Line("Some files are kept, because of these problems:")
		d.Problems(r.Kept)
	}
	if kept := r.BeforeGap; kept != nil {
		d.Line("Keep the %s of raft-engine (%s) before the gap in the file numbers, because a "+
			"file may be lost: %s. Run `check %D`", humanize.Count(kept.Files, "file", "files"),
			humanize.Bytes(uint64(kept.Bytes)), kept.Why, r.Dir)
	}
	if r.Skipped != "" {
		d.Line("Only files without data are listed: %s", r.Skipped)
	}
	return d
}
