package choice

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

var end = mvcc.FromTime(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC), false)

func ago(d time.Duration) mvcc.TS { return recoverypoint.Before(end, d) }

// planned returns a dry run that changes a store, and has this verdict.
func planned(v report.Consistency) DryRun {
	v.Newest = end
	v.Outage = cmp.Or(v.Outage,
		&report.Outage{Stopped: end, Newest: end, ConsistentTS: v.TS,
			LagIsProven: v.PartialCount > 0,
			Consistent:  report.Tradeoff{Cures: int64(v.PartialCount)}})
	return DryRun{Plan: &plan.Plan{Final: true, Consistency: &v,
		Stores: []plan.StorePlan{{Rewind: true}}}}
}

// rewindMeets returns dry runs that end with err, or with the problems that they do not accept.
func rewindMeets(err error, problems ...problem.Problem) func(RecoverFlags) DryRun {
	return func(t RecoverFlags) DryRun {
		r := planned(report.Consistency{TS: ago(2 * time.Second),
			DeletedCommits: &report.DeletedCommits{Commits: 5}})
		r.Err, r.Refusals = err, slices.DeleteFunc(problem.Describe(problems),
			func(p problem.Record) bool { return slices.Contains(t.Forced(), p.Name) })
		return r
	}
}

func commandOf(c Choice) hint.Message {
	return hint.Words(hint.Part{Flags: hint.Args("recover %s", c.Flags())}.String())
}

// screen returns all that check says about the choices.
func screen(all []Choice) string {
	advised := all[len(all)-1]
	said := fmt.Sprint(advised.Purpose(), advised.Warn(len(all) > 1))
	if advised.Deletion != nil { // in the loss summary
		said += advised.Deletion.String()
	}
	for _, c := range all[:len(all)-1] {
		said += fmt.Sprint(c.Offer("otherwise"), c.Detail(commandOf(c)))
	}
	return said
}

// Whatever the rewind meets, both choices are shown, with the partial transactions and the data
// loss.
func TestNoChoiceIsDropped(t *testing.T) {
	const keep, rewind = "recover", "recover --to-ts consistent"
	index := &problem.JobAtT{Resumes: true,
		Jobs: []tidb.Job{{Kind: tidb.JobDDL, ID: 7, Action: "ADD INDEX"}}}
	restore := &problem.JobAtT{Jobs: []tidb.Job{{Kind: tidb.JobRestore}}}
	for name, c := range map[string]struct {
		dryRun              func(RecoverFlags) DryRun
		ifUnsure, ifPartial string
		saysIfUnsure        string
	}{
		"nothing": {rewindMeets(nil), rewind, rewind,
			"undetected partial"},
		"few rows": {rewindMeets(nil, &problem.MostRowsLost{}), rewind, rewind,
			"undetected partial"},
		"a DDL job": {rewindMeets(nil, index), rewind + " --force=job-at-t",
			rewind + " --force=job-at-t", "ADMIN CANCEL DDL JOBS 7"},
		"PD was copied first": {
			rewindMeets(nil, &problem.PDBehindStore{Newest: end, TSOFloor: ago(time.Minute)}),
			rewind + " --force=pd-behind-store", rewind + " --force=pd-behind-store", "shortly"},
		"an old PD": {
			rewindMeets(nil, &problem.PDBehindStore{Newest: end, TSOFloor: ago(time.Hour)}),
			keep, rewind, "without --force=pd-behind-store"},
		"a restore": {rewindMeets(nil, restore), keep, rewind, "without --force=job-at-t"},
		"a raw key": {rewindMeets(nil, &problem.RawData{Beside: true}), keep, rewind,
			"without --force=raw-data"},
		"no PD": {rewindMeets(nil, &problem.UnknownSafePoint{}), rewind, rewind,
			"undetected partial"},
		"a fatal problem": {rewindMeets(nil, &problem.PlanFault{}), keep, keep, "because of"},
		"an error":        {rewindMeets(errors.New("no way")), keep, keep, "would fail: no way"},
	} {
		for partial, want := range []string{c.ifUnsure, c.ifPartial} {
			plain := planned(report.Consistency{TS: ago(2 * time.Second), PartialCount: partial})
			plain.Plan.Verdict().Outage.Unsynced = partial == 0 // or no rewind is recommended
			all := Decide(Facts{Plain: plain}, c.dryRun)
			described := Describe(all, commandOf)
			if len(all) != 2 || described[1].Command != want || described[0].Advised {
				t.Fatalf("%s, %d partial: %+v, want %q last", name, partial, described, want)
			}
			says := []string{c.saysIfUnsure, "1 transaction stays partially committed"}[partial]
			for _, words := range []string{says, "5 commits, the last 2s"} {
				if got := screen(all); !strings.Contains(got, words) {
					t.Errorf("%s, %d partial: want %q in %s", name, partial, words, got)
				}
			}
		}
	}
}

func TestKinds(t *testing.T) {
	sound := planned(report.Consistency{TS: ago(time.Second), PartialCount: 1})
	sound.Plan.Stores = nil
	suspected := planned(report.Consistency{SilentSince: ago(time.Hour)})
	for name, c := range map[string]struct {
		Facts
		want []Kind
	}{
		"no lag":              {Facts{Plain: planned(report.Consistency{})}, []Kind{KeepAll}},
		"no dry run":          {Facts{Plain: UnknownOutcome()}, []Kind{KeepAll}},
		"only torn":           {Facts{Plain: sound}, []Kind{KeepAll, Consistent}},
		"and repaired before": {Facts{Plain: sound, Repaired: true}, []Kind{KeepAll}},
		"an old suspicion":    {Facts{Plain: suspected}, []Kind{Earlier, KeepAll}},
	} {
		var got []Kind
		for _, one := range Decide(c.Facts, rewindMeets(nil)) {
			got = append(got, one.Kind)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
