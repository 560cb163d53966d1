package readcmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file reads the old data that a quick repair has skipped, and notes what has passed.

// longReadInService is the time from which resume leaves the readings to the operator.
const longReadInService = 5 * time.Minute

// ReadOldData does the open readings of a quick repair, unless they take long. It fails only if it
// finds a fault, or is interrupted. After any other error, the reading stays open.
func (a *App) ReadOldData(ctx context.Context, u undo.Unread) error {
	open := a.ClosingNotes().ListRereads(u)
	if len(open) == 0 {
		return nil
	}
	stores := a.AtAll(a.TryReach(u.Dirs))
	takes := timeToRead(ctx, stores) * time.Duration(len(open))
	closeLocal(stores)
	if takes >= cmp.Or(a.LongRead, longReadInService) {
		return nil
	}
	for _, r := range open {
		a.Say("doing: %s", r.Step().What)
		read := a.checkOldData
		if r.Command == restart.RereadReplicas {
			read = a.compareOldData
		}
		fault, err := read(ctx, r.Dirs)
		switch {
		case errors.Is(err, errs.ErrInterrupted):
			return err
		case err != nil:
			a.Warn("resume leaves this step to you: %s", errs.Reason(err))
		case fault != "":
			return &errs.Error{Class: errs.ErrProblems, Op: "resume",
				Reason: "TiKV is serving, but the old data has a fault: " + fault,
				Advice: hint.Say("for the keys and their repair: %s", r.Step().Run)}
		}
	}
	return nil
}

// checkOldData is a silent check --checksums. fault is "" if it passes.
func (a *App) checkOldData(ctx context.Context, dirs []string) (fault string, _ error) {
	c := a.prepareCheck(dirs, datadir.CheckArgs{Checksums: true})
	defer closeLocal(c.stores)
	c.silent = true
	v, err := a.judge(ctx, c)
	if err = cmp.Or(err, c.failures.firstErr); err != nil {
		return "", err
	}
	for _, s := range v.Stores {
		for _, p := range s.Problems {
			if p.Severity() >= problem.Error {
				return p.Name() + ", " + p.Where() + ": " + problem.What(p), nil
			}
		}
	}
	a.noteReadings(c, v)
	return "", nil
}

// compareOldData is a silent compare. fault is "" if no replicas differ.
func (a *App) compareOldData(ctx context.Context, dirs []string) (fault string, err error) {
	err = a.withCluster(ctx, dirs, datadir.OpenMode{Applied: true}, func(c *cluster.Cluster) error {
		found, _, err := a.compareAndNote(ctx, c, optionsOfCompare)
		if err == nil && len(found.Differences) > 0 {
			fault = countDiffering(found)
		}
		return err
	})
	return fault, err
}

func countDiffering(found *compare.Examination) string {
	return humanize.Plural(len(found.Differences), "region has replicas that differ",
		"regions have replicas that differ")
}

// compareAndNote compares the replicas. It notes the result if all regions were looked at, and none
// differs. isDamaged: a store has met a damaged file.
func (a *App) compareAndNote(ctx context.Context, c *cluster.Cluster,
	o compare.Options) (found *compare.Examination, isDamaged bool, err error) {
	o.Threads, o.Now = a.Threads, a.Now()
	if found, err = compare.Examine(ctx, c, o); err != nil {
		return nil, false, err
	}
	damage, err := c.Damage(ctx)
	if err != nil {
		return nil, false, err
	}
	if len(found.Differences)+len(o.Regions) == 0 && !damage.Any {
		var dirs []string
		for _, m := range c.Members {
			dirs = append(dirs, m.Dir())
		}
		a.warnIfUnnoted(
			a.ClosingNotes().NoteCompared(a.findUnread(dirs), dirs, found.ListUncompared()))
	}
	return found, damage.Any, nil
}

// noteReadings notes the readings that a check has done without an error.
func (a *App) noteReadings(c *checkRun, v *recommend.Verdict) {
	dirs, notes := a.names(c.StoreDirs), a.ClosingNotes()
	for _, command := range v.Rereads {
		if u := a.findUnread(dirs); command == restart.RereadReplicas {
			a.warnIfUnnoted(notes.NoteCompared(u, dirs, c.uncompared))
		} else {
			a.warnIfUnnoted(notes.NoteChecked(u, dirs))
		}
	}
}

func (a *App) findUnread(dirs []string) undo.Unread {
	return a.State(a.Root.Context(), a.TryReach(dirs)).Unread
}

func (a *App) warnIfUnnoted(err error) {
	if err != nil {
		a.Warn("%v. status will still list this step", err)
	}
}
