package findings

import "testing"

var (
	alarm = Kind{Name: "a false alarm"}
	gone  = Kind{Name: "rows are gone", HarmsRow: true}
)

// watched notes a failure, and does not pass it on.
type watched struct {
	testing.TB
	hasFailed bool
}

func (w *watched) Errorf(string, ...any) { w.hasFailed = true }

func TestOnlyASearchLetsFindingsPass(t *testing.T) {
	for _, c := range []struct {
		search string
		kind   Kind
		fails  bool
	}{{"", alarm, true}, {"", gone, true}, {"1", alarm, false}, {"1", gone, true}} {
		t.Setenv("TIKV_REPAIR_SEARCH", c.search)
		w := &watched{TB: t}
		NewList(w).Add(c.kind, "details", "make it")
		if w.hasFailed != c.fails {
			t.Errorf("%+v: the test has failed: %t", c, w.hasFailed)
		}
	}
}

func TestListHasEachReplayByKind(t *testing.T) {
	l := NewList(&watched{TB: t})
	l.Add(alarm, "", "play 3")
	l.Add(gone, "", "play 2")
	l.Add(alarm, "", "play 1")
	const want = `findings by kind:
LOST OR WRONG ROW: rows are gone (1)
    play 2
a false alarm (2)
    play 1
    play 3`
	if got := l.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
