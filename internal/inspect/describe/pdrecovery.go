package describe

import (
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// explainRecovery tells from PD's last state of DR Auto-Sync whether one surviving site has all
// data, or at which timestamp it is consistent (docs/internals/formats/pd-data.md section 10.3).
func explainRecovery(e *pd.Evidence) PDRecovery {
	say := func(verdict string, words ...string) PDRecovery {
		return PDRecovery{Verdict: verdict, Words: words}
	}
	// e.DR is the newest state of DR Auto-Sync that PD has saved. e.DRMode is the configured mode.
	switch {
	case e.DR == nil && e.DRMode == "dr-auto-sync":
		return say(PDUnknown, "the mode is dr-auto-sync, but PD's directory has no state of it")
	case e.DR == nil:
		return say(PDNoDR, "DR Auto-Sync was never on: a commit needs a majority of a region's "+
			"voters, wherever these are")
	}
	// whyNotLast says why PD may have had a later state than e.DR; "" if e.DR is the last one.
	whyNotLast := e.Reserve()
	var r PDRecovery
	switch {
	case e.DRMode != "dr-auto-sync":
		return say(PDNoDR, fmt.Sprintf("the mode is %s; the state of DR Auto-Sync is an old one",
			orUnknown(e.DRMode, "majority")))
	case e.DR.State == pd.DRSync:
		r = say(PDComplete, "sync: every commit was on both sites; a surviving site is complete")
		if whyNotLast != "" {
			r = say(PDUnknown, "sync: every commit was on both sites, so a surviving site "+
				"was complete as long as this was the state", whyNotLast)
			// ConsistentTS is the latest time at which one site alone is proven to be consistent.
			if t := e.ConsistentTS; t != nil {
				// PD saved this timestamp while the state was still sync. A later switch, of which
				// these directories know nothing, cannot affect the data up to it.
				r.Words = append(r.Words, fmt.Sprintf("even if the state changed later, the data "+
					"is known to be consistent at min-resolved-ts = %s (%s)%s", t.TS, t.Time,
					ageText(e, t.TS)))
				r.Next = recoverLine(e)
			}
		}
		return r
	case e.DR.State == pd.DRAsyncWait:
		r = say(PDConsistentAt, "async_wait: PD had begun to switch to async. Commits still "+
			"needed both sites by design, but nothing proves that no store had switched")
	case e.DR.State == pd.DRAsync:
		r = say(PDConsistentAt, "async: commits did not wait for the other site. What was "+
			"committed after the switch may be on one site only")
	default:
		r = say(PDConsistentAt, "sync_recover: the other site was catching up, region by region; "+
			"which regions had caught up was never written to disk")
	}
	// In these three states one site may lack commits, so it is consistent only at an earlier time.
	if whyNotLast != "" {
		r.Words = append(r.Words, whyNotLast)
	}
	r.Next = recoverLine(e)
	t := e.ConsistentTS
	if t == nil {
		r.Verdict = PDUnknown
		r.Words = append(r.Words,
			"a surviving site alone is not proven complete at any timestamp: "+e.ConsistentWhy)
		return r
	}
	r.Words = append(r.Words,
		fmt.Sprintf("on a surviving site alone the data is known to be consistent at "+
			"min-resolved-ts = %s (%s)%s", t.TS, t.Time, ageText(e, t.TS)),
		"this is "+e.ConsistentWhy)
	return r
}

// recoverLine returns the command to type next.
func recoverLine(e *pd.Evidence) string {
	var flags []string
	for _, dir := range e.Dirs {
		flags = append(flags, "--pd", dir)
	}
	return hint.Say("`recover --failed-stores IDS --to-ts consistent %s DIR…`   (IDS: "+
		"the lost stores; DIR…: the data directories of all other stores)", flags).String()
}

// ageText returns how long before the newest timestamp of PD a timestamp lies, as the end of a
// sentence.
func ageText(e *pd.Evidence, ts mvcc.TS) string {
	if e.TSOFloor == 0 || ts == 0 {
		return ""
	}
	d := time.Duration(e.TSOFloor.Physical()-ts.Physical()) * time.Millisecond
	return fmt.Sprintf(", at most %s before the last timestamp that PD allocated", d)
}
