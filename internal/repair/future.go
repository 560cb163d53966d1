package repair

import (
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A rewind to a time in the future deletes nothing, so such a T is a mistake: mostly a local time
// with the zone Z. The planner has no clock, so its callers refuse that T.
//
// The timestamps of a cluster can be ahead of this host's clock. The clock may be wrong, or PD may
// have continued above a timestamp from the future. The newest timestamp then takes the place of
// the clock.

const (
	// usualSkew is how far the timestamps of any cluster may be after a reading of the clock: it
	// serves while its stores are read, and PD's window ends after PD's clock.
	usualSkew = time.Minute
	// idleSlack is how far T may be after the newest timestamp of a cluster that is further ahead.
	// That cluster may have been idle since. The smallest mistake of zone is larger.
	idleSlack = 10 * time.Minute
)

func isAhead(ts mvcc.TS, now time.Time) bool { return ts.Time().After(now.Add(usualSkew)) }

// RefuseFutureT returns an error if t is in the future for the clock and for the cluster. A zero
// now stands for a caller without a clock.
func RefuseFutureT(t mvcc.TS, now time.Time, in *report.Input) error {
	var newest mvcc.TS
	for _, s := range in.Stores {
		newest = max(newest, s.NewestCommit, s.MaxTS)
	}
	if pd := plan.JoinPDSummaries(in.PD); pd != nil {
		newest = max(newest, pd.Window.Value)
	}
	switch {
	case now.IsZero() || !t.Time().After(now) || t <= newest:
	case !isAhead(newest, now):
		return futureError(t, now, "this host's clock")
	case t.Time().After(newest.Time().Add(idleSlack)):
		return futureError(t, newest.Time(), "the newest timestamp of the cluster")
	}
	return nil
}

// RefuseFutureTOn is RefuseFutureT for one store. If that store is ahead of the clock, or the
// store shows no commit, the other stores may have commits after any T.
func RefuseFutureTOn(s *scan.Store, t mvcc.TS, now time.Time, pds []*report.PDReport) error {
	if !t.Time().After(now) {
		return nil
	}
	newest, err := s.NewestCommit()
	if err != nil || newest == 0 || isAhead(newest, now) {
		return errs.IgnoreUnreadable(err)
	}
	return RefuseFutureT(t, now,
		&report.Input{Stores: []*report.StoreReport{{NewestCommit: newest}}, PD: pds})
}

func futureError(t mvcc.TS, present time.Time, source string) error {
	const widestZone, zoneStep = 14 * time.Hour, 30 * time.Minute
	ahead := t.Time().Sub(present)
	reason := fmt.Sprintf("T, %s, is in the future: %s says %s", t.RFC3339(), source,
		present.UTC().Format(time.RFC3339))
	next := "check the date of T, or copy its TSO again"
	if ahead <= widestZone {
		// The operator means a time in the past, so the offset is at least the distance.
		offset := (ahead - time.Second).Truncate(zoneStep) + zoneStep
		reason += fmt.Sprintf(", which is %s earlier", max(ahead.Round(time.Second), time.Second))
		next = fmt.Sprintf("T may be a local time with the wrong zone, such as a time of "+
			"UTC+%02d:%02d with a Z. Write it with the offset of its zone", int(offset.Hours()),
			int(offset.Minutes())%60)
	}
	return &errs.Error{Class: errs.ErrUsage, Op: "--to-ts", Reason: reason,
		Advice: hint.Words(next + "; if T is right, correct this host's clock")}
}
