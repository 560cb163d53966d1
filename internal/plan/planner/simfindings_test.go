package planner

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/findings"
)

// The kinds of the simulator's findings.
var (
	writeLost     = findings.Kind{Name: "a lost write is not named", HarmsRow: true}
	newerWrite    = findings.Kind{Name: "a write after T stays", HarmsRow: true}
	writesDiffer  = findings.Kind{Name: "replicas have different writes", HarmsRow: true}
	lateLoss      = findings.Kind{Name: "only the check of the plan finds a loss"}
	noPlan        = findings.Kind{Name: "there is no final plan"}
	badPlan       = findings.Kind{Name: "the plan breaks its own rules"}
	needlessPlan  = findings.Kind{Name: "a plan changes a cluster that needs nothing"}
	notCarriedOut = findings.Kind{Name: "the plan cannot be carried out"}
	checkObjects  = findings.Kind{Name: "check rejects sound or repaired stores"}
	notServing    = findings.Kind{Name: "the repaired cluster does not serve"}
	modelBroken   = findings.Kind{Name: "the model is wrong"}
	simPanic      = findings.Kind{Name: "a panic"}
)

// simFinding is an error with its kind.
type simFinding struct {
	kind findings.Kind
	error
}

func simFound(kind findings.Kind, format string, args ...any) error {
	return simFinding{kind, fmt.Errorf(format, args...)}
}

// simFailures has the failures of a test, by their cause.
type simFailures map[string][]*simFailure

// add ignores nil.
func (all simFailures) add(f *simFailure) {
	if f != nil {
		all[f.cause()] = append(all[f.cause()], f)
	}
}

// report lists each failure. Of each cause, it tells the story of the cluster that smallest picks.
func (all simFailures) report(t *testing.T, clusters int,
	smallest func([]*simFailure) *simFailure) {
	list := findings.NewList(t)
	for _, fs := range slices.SortedFunc(maps.Values(all), func(a, b []*simFailure) int {
		return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a[0].seed, b[0].seed))
	}) {
		told := smallest(fs)
		for _, f := range fs {
			details := f.err.Error()
			if f.seed == told.seed {
				f = told
				details = fmt.Sprintf("%d of %d clusters. The smallest:\n%v\n%s", len(fs), clusters,
					f.err, f.story)
			}
			found, ok := errors.AsType[simFinding](f.err)
			if !ok {
				t.Fatalf("seed %d has a finding without a kind: %v", f.seed, f.err)
			}
			list.Add(found.kind, details, f.replay(t.Name()))
		}
	}
}

// replay returns the command that lets a test fail in the same way.
func (f *simFailure) replay(test string) string {
	flags := fmt.Sprint("-sim-seed ", f.seed)
	if f.steps != 0 {
		flags += fmt.Sprint(" -sim-steps ", f.steps)
	}
	return fmt.Sprintf("make test PACKAGES='./internal/plan/planner %s' RUN='^%s$'", flags, test)
}

func bySizeOfStory(a, b *simFailure) int { return cmp.Compare(len(a.story), len(b.story)) }
