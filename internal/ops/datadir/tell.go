package datadir

import (
	"fmt"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// warnOnce prints a warning that can come from each opening of each store.
func (a *Opener) warnOnce(msg string) {
	if a.isNews(msg) {
		a.Warn("%s", msg)
	}
}

// tellOpened prints the warnings and the damage that opening a store has revealed.
func (a *Opener) tellOpened(s *scan.Store) {
	// Every store may cause the same two warnings. Repeat prints only the first of each kind.
	const limit, asWarning = 1, true
	for _, w := range s.Layout.Warnings {
		if w == s.Layout.MovedWarning() {
			a.Repeat("moved", limit, asWarning, w)
		} else if strings.HasSuffix(w, scan.ClosedWarning) {
			a.Repeat(w, limit, asWarning, w)
		} else {
			a.Warn("%s", w)
		}
	}
	a.sayRunning(s)
	a.tellDamage(s)
	a.tellStrays(s)
	a.Log.Info("store opened", "dir", s.Layout.Dir, "cluster_id", fmt.Sprint(s.Ident.ClusterID),
		"store_id", fmt.Sprint(s.Ident.StoreID))
}

// sayRunning says at which time a store was read, if TiKV runs on it. Only then is s.AsOf set.
func (a *Opener) sayRunning(s *scan.Store) {
	if !s.AsOf.IsZero() {
		a.Say("TiKV runs on %s: this is the store as of %s", s.Layout.Dir,
			s.AsOf.UTC().Format(time.RFC3339))
	}
}

// tellStrays says that rows were found whose region records are lost.
func (a *Opener) tellStrays(s *scan.Store) {
	if !s.Strays() {
		return
	}
	a.Warn("%s: region records are lost. Rows without a region are read, too, if no other "+
		"directory has them: some may belong to regions that had moved to other stores",
		s.Layout.Dir)
}

// tellDamage prints each problem that was met while reading the store, once. Unless the
// problem is known, the run then ends with an error, so that nobody takes its output for complete.
func (a *Opener) tellDamage(s *scan.Store) {
	a.sayDropped(s.DroppedTails())
	for _, p := range a.withFailingDiskAdvice(s.Damage()) {
		j := problem.Describe([]problem.Problem{p})[0]
		if !a.isNews(j.Name + j.Where + j.What) {
			continue
		}
		known := a.known != nil && a.known(p)
		if known { // the command deals with it
			j.Next, j.Advice = "", nil
		}
		a.SayDamage(j)
		a.Log.Error(p.Name()+": "+problem.What(p), "where", p.Where(), "next", problem.Next(p))
		if known || a.isJudged {
			continue
		}
		a.FailWith(&errs.Error{Class: errs.ErrCorrupt, Op: "read", Path: s.Layout.Dir,
			Reason: p.Name() + " in " + p.Where() + ": the output may be incomplete",
			Advice: hint.Say("`check %D`", s.Layout.Dir)})
	}
}

// sayDropped prints each incomplete end of a file that is ignored, once.
func (a *Opener) sayDropped(tails []string) {
	for _, n := range tails {
		if a.isNews(n) {
			const limit, asWarning = 3, false
			a.Repeat("dropped", limit, asWarning, n)
		}
	}
}

// FailingDiskAdvice returns the next step if the disk fails: copy the store, and repair the copy.
// For a store with a fence it suggests undo, because mend refuses an unfinished repair.
func (a *Opener) FailingDiskAdvice() hint.Message {
	for _, h := range a.Rescue.Holes() {
		// The data directory is not known here, so look for a fence in each parent of the file.
		for dir, previous := h.Path, ""; dir != previous; { // the root is its own parent
			if scan.Fenced(a.FS, dir) {
				return commit.CopyAndUndo
			}
			previous, dir = dir, a.FS.PathDir(dir)
		}
	}
	return errs.FailingDisk
}

// withFailingDiskAdvice returns ps with FailingDiskAdvice as their next step, if the disk fails.
func (a *Opener) withFailingDiskAdvice(ps []problem.Problem) []problem.Problem {
	if len(a.Rescue.Holes()) == 0 {
		return ps
	}
	return problem.WithNext(ps, a.FailingDiskAdvice())
}

// SayTime prints a timestamp in both forms, and its distance to the newest commit, if known.
func (a *Opener) SayTime(t, newest mvcc.TS, known bool) {
	switch {
	case !known:
		a.Say("timestamp %s = %s", t, t.RFC3339())
	case newest == 0:
		a.Say("timestamp %s = %s; the store holds no commit", t, t.RFC3339())
	default:
		a.Say("timestamp %s = %s, %s the newest commit %s = %s", t, t.RFC3339(),
			distance(t, newest), newest, newest.RFC3339())
	}
}

// distance says where t is, seen from the newest commit.
func distance(t, newest mvcc.TS) string {
	if t == newest {
		return "the same as"
	}
	ms, side := t.Physical()-newest.Physical(), " after"
	if t < newest {
		ms, side = -ms, " before"
	}
	// A time.Duration ends at 292 years, and a timestamp with a digit too many is further away.
	if years := ms / (365 * 24 * time.Hour).Milliseconds(); years > 1 {
		return fmt.Sprintf("%d years%s", years, side)
	}
	return (time.Duration(ms) * time.Millisecond).String() + side
}

// isNews is true only at the first call with a message.
func (a *Opener) isNews(msg string) bool {
	_, told := a.told.LoadOrStore(msg, true)
	return !told
}
