// Package findings lists what a judge has found in the seeds of one test, and decides whether the
// test fails.
//
// Fixed seeds are a gate, so each finding fails them. New seeds find something in most runs. A
// search therefore fails only for a lost or wrong row, and lists the rest.
package findings

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Kind is one way to break the demands of a judge.
type Kind struct {
	Name string
	// HarmsRow: a row is lost or wrong.
	HarmsRow bool
}

// List has the findings of a test. Several goroutines may add to it.
type List struct {
	t        testing.TB
	isSearch bool

	mu      sync.Mutex
	replays map[Kind][]string
}

// NewList returns a list that is logged when the test ends. TIKV_REPAIR_SEARCH=1 makes the test a
// search.
func NewList(t testing.TB) *List {
	l := &List{t: t, isSearch: os.Getenv("TIKV_REPAIR_SEARCH") == "1", replays: map[Kind][]string{}}
	t.Cleanup(func() { t.Log(l) })
	return l
}

// Add notes a finding, with the command that shows it again.
func (l *List) Add(kind Kind, details, replay string) {
	l.t.Helper()
	tell := l.t.Errorf
	if l.isSearch && !kind.HarmsRow {
		tell = l.t.Logf
	}
	tell("%s: %s\nreplay: %s", kind.Name, details, replay)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replays[kind] = append(l.replays[kind], replay)
}

// String has the commands of each kind. The kinds that harm a row come first.
func (l *List) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.replays) == 0 {
		return "no findings"
	}
	kinds := slices.SortedFunc(maps.Keys(l.replays),
		func(a, b Kind) int { return cmp.Compare(a.Name, b.Name) })
	var rows, others strings.Builder
	for _, kind := range kinds {
		b, mark := &others, ""
		if kind.HarmsRow {
			b, mark = &rows, "LOST OR WRONG ROW: "
		}
		fmt.Fprintf(b, "\n%s%s (%d)", mark, kind.Name, len(l.replays[kind]))
		for _, replay := range slices.Sorted(slices.Values(l.replays[kind])) {
			fmt.Fprintf(b, "\n    %s", replay)
		}
	}
	return "findings by kind:" + rows.String() + others.String()
}
