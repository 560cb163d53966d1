package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// txnStore is a store of a story about the transaction that began at 10. A key is a letter: small
// ones are in region 1, capitals in region 2, or in region 3, which a split has made of it.
type txnStore struct {
	store   uint64
	applied map[uint64]uint64 // by region; a region that is not there is not on the store
	commits map[string]mvcc.TS
	rolled  map[string]bool
	locks   map[string]mvcc.Lock
	logged  []loggedLock
	pending map[string]mvcc.TS // commits in an unapplied entry; 0: a rollback
}

type loggedLock struct {
	txn.LockAt
	applied bool
}

func (s *txnStore) id() uint64 { return cmp.Or(s.store, 1) }

func (s *txnStore) regionOf(key string) uint64 {
	for id := range s.applied {
		if (id == 1) == (key >= "a") {
			return id
		}
	}
	return 0
}

func (s *txnStore) lockLines() (lines []*report.LockReport) {
	add := func(key string, l mvcc.Lock, index uint64) {
		line := &report.LockReport{StoreID: s.id(), RegionID: s.regionOf(key), Key: []byte(key),
			Index: index, Type: string(rune(l.Type)), Primary: l.Primary, StartTS: l.StartTS,
			MinCommitTS: l.MinCommitTS, AsyncCommit: l.AsyncCommit}
		for _, k := range l.Secondaries {
			line.Secondaries = append(line.Secondaries, k)
		}
		lines = append(lines, line)
	}
	for key, l := range s.locks {
		add(key, l, 0)
	}
	for _, l := range s.logged {
		if !l.applied {
			add(string(l.UserKey), l.Lock, s.applied[1]+1)
		}
	}
	return lines
}

func (s *txnStore) answer(q report.Request) any {
	if report.AskCommits.Is(q) {
		found := new(report.FoundCommits)
		for _, commit := range s.commits {
			found.Commits = []report.FoundCommit{{StartTS: 10, CommitTS: commit}}
		}
		return found
	}
	at, _ := report.AskKey.Argument(q)
	key := string(at.Key)
	a := &report.KeyFacts{RegionID: s.regionOf(key), Here: s.regionOf(key) != 0}
	addOutcome := func(commit mvcc.TS, index uint64) {
		f := report.KeyFact{Index: index, Rollback: commit == 0}
		if commit != 0 {
			f.Commit = &report.CommitFact{CommitTS: commit, Type: "P"}
		}
		if at.StartTS == 10 {
			a.Facts = append(a.Facts, f, report.KeyFact{Index: index, Unlock: true})
		}
	}
	if commit, ok := s.commits[key]; ok || s.rolled[key] {
		addOutcome(commit, 0)
	}
	for _, l := range s.lockLines() {
		if string(l.Key) == key && l.StartTS == at.StartTS {
			a.Facts = append(a.Facts, report.KeyFact{Index: l.Index, Lock: l})
		}
	}
	if commit, ok := s.pending[key]; ok {
		addOutcome(commit, s.applied[1]+1)
	}
	return a
}

// listUnfinished answers the questions of decide.ListUnfinished. One round must be enough.
func listUnfinished(t *testing.T, q report.UnfinishedQuery,
	stores ...*txnStore) []report.UnfinishedTxn {
	t.Helper()
	var story strings.Builder
	for _, s := range stores {
		fmt.Fprintf(&story, "store %d\n", s.id())
		for id, a := range s.applied {
			last := a
			if id == 1 && len(s.pending)+len(s.logged) > 0 {
				last++
			}
			keys := map[uint64]string{1: "[a,) 5:3", 2: "[,a) 5:3", 3: "[A,a) 5:4"}[id]
			fmt.Fprintf(&story, "region %d %s %[1]d1@1,%[1]d2@2 | | a=%[3]d c=%d | 6-%[3]dw", id,
				keys, a, last)
			if last > a {
				fmt.Fprintf(&story, " %dw", last)
			}
			story.WriteString("\n")
		}
	}
	in, _, err := parseStory(&datadriven.TestData{Input: story.String()})
	if err != nil {
		t.Fatal(err)
	}
	for i, s := range stores {
		in.Stores[i].Format, in.Locks = report.ReportFormat, append(in.Locks, s.lockLines()...)
		for _, l := range s.logged {
			if l.applied {
				q.Prewrites = append(q.Prewrites, l.LockAt)
			}
		}
	}
	if q.PD != nil {
		q.PD.ClusterID = 1
	}
	_, first := decide.ListUnfinished(in, q)
	for _, question := range first.ListQuestions() {
		for i, s := range stores {
			if slices.Contains(question.Stores, s.id()) {
				in.Answers = append(in.Answers, &report.Answer{StoreID: s.id(),
					Question: question.ID, Fingerprint: in.Stores[i].Fingerprint,
					Value: s.answer(question)})
			}
		}
	}
	list, notes := decide.ListUnfinished(in, q)
	if list == nil || len(notes.Questions) > 0 {
		t.Fatalf("%+v", notes)
	}
	return list
}

// put is a prewrite of the transaction of the stories, which began at 10; its primary is p.
func put(async bool, secondaries ...string) mvcc.Lock {
	l := mvcc.Lock{Type: mvcc.LockPut, Primary: []byte("p"), StartTS: 10}
	if async {
		l.AsyncCommit, l.MinCommitTS = true, 12
	}
	for _, s := range secondaries {
		l.Secondaries = append(l.Secondaries, []byte(s))
	}
	return l
}

func waiting() mvcc.Lock {
	return mvcc.Lock{Type: mvcc.LockPessimistic, Primary: []byte("p"), StartTS: 10}
}

func logs(key string, l mvcc.Lock, applied bool) loggedLock {
	return loggedLock{txn.LockAt{UserKey: []byte(key), Lock: l}, applied}
}

var both = map[uint64]uint64{1: 9, 2: 9}

// What stores say together about one transaction. Keys: p, its primary, and q in region 1, S in
// region 2.
func TestUnfinishedTxns(t *testing.T) {
	type locks = map[string]mvcc.Lock
	type commits = map[string]mvcc.TS
	for _, c := range []struct {
		what   string
		stores []*txnStore
		pd     *report.PDReport
		state  report.TxnState
		commit mvcc.TS
		keys   string // states in key order
	}{
		{"nothing was decided", []*txnStore{{applied: both,
			locks: locks{"p": put(false), "S": put(false)}}}, nil, report.TxnPending, 0,
			"S locked, p locked"},
		{"the primary has committed", []*txnStore{
			{applied: both, commits: commits{"p": 12}, locks: locks{"S": put(false)}}}, nil,
			report.TxnCommitted, 12, "S locked, p committed"},
		{"the primary was rolled back", []*txnStore{
			{applied: both, rolled: map[string]bool{"p": true}, locks: locks{"S": put(false)}}},
			nil, report.TxnRolledBack, 0, "S locked, p rolled-back"},
		{"the primary has nothing", []*txnStore{{applied: both, locks: locks{"S": put(false)}}},
			nil,
			report.TxnIncomplete, 0, "S locked, p missing"},
		{"the primary's region is elsewhere",
			[]*txnStore{{applied: map[uint64]uint64{2: 9}, locks: locks{"S": put(false)}}}, nil,
			report.TxnUnknown, 0, "S locked, p elsewhere"},
		{"the primary's region is elsewhere, and another key has committed, as the log knows",
			[]*txnStore{{applied: map[uint64]uint64{2: 9}, commits: commits{"S": 12},
				locks:  locks{"T": put(false)},
				logged: []loggedLock{logs("S", put(false), true)}}}, nil, report.TxnCommitted, 12,
			"S committed, T locked, p elsewhere"},
		{"async commit, all keys prewritten",
			[]*txnStore{{applied: both, locks: locks{"p": put(true, "S"), "S": put(true)}}}, nil,
			report.TxnCommitted, 12, "S locked, p locked"},
		{"async commit, a key is missing", []*txnStore{
			{applied: both, locks: locks{"p": put(true, "S")}}}, nil, report.TxnIncomplete, 0,
			"S missing, p locked"},
		{"async commit, a key is elsewhere",
			[]*txnStore{{applied: map[uint64]uint64{1: 9}, locks: locks{"p": put(true, "S")}}}, nil,
			report.TxnUnknown, 0, "S elsewhere, p locked"},
		{"async commit, one key has committed, one is missing",
			[]*txnStore{{applied: both, commits: commits{"q": 12},
				locks: locks{"p": put(true, "S", "q")}}}, nil, report.TxnPartial, 12,
			"S missing, p locked, q committed"},
		{"committed, and what the log names is missing",
			[]*txnStore{{applied: both, commits: commits{"p": 12},
				logged: []loggedLock{logs("p", put(true, "S"), true)}}}, nil, report.TxnPartial, 12,
			"S missing, p committed"},
		{"the same, of a primary", []*txnStore{
			{applied: both, commits: commits{"S": 12},
				logged: []loggedLock{logs("S", put(false), true)}}}, nil, report.TxnPartial, 12,
			"S committed, p missing"},
		{"the same, but garbage collection has been there",
			[]*txnStore{{applied: both, commits: commits{"p": 12},
				logged: []loggedLock{logs("p", put(true, "S"), true)}}},
			&report.PDReport{SafePoint: 12},
			"", 0, ""},
		{"the same, just above the safe point",
			[]*txnStore{{applied: both, commits: commits{"p": 12},
				logged: []loggedLock{logs("p", put(true, "S"), true)}}},
			&report.PDReport{SafePoint: 11},
			report.TxnPartial, 12, "S missing, p committed"},
		{"committed here, rolled back there",
			[]*txnStore{{applied: both, commits: commits{"p": 12},
				rolled: map[string]bool{"S": true},
				logged: []loggedLock{logs("S", put(false), true)}}}, nil, report.TxnPartial, 12,
			"S rolled-back, p committed"},
		{"only the log names it, and it is finished",
			[]*txnStore{{applied: both, commits: commits{"p": 12, "S": 12},
				logged: []loggedLock{logs("p", put(true, "S"), true)}}}, nil, "", 0, ""},
		{"a pessimistic lock alone", []*txnStore{{applied: both, locks: locks{"S": waiting()}}},
			nil,
			report.TxnPessimistic, 0, "S pessimistic"},
		{"a pessimistic lock that was lifted, of a transaction that went on",
			[]*txnStore{{store: 1, applied: both, commits: commits{"p": 12}},
				{store: 2, applied: map[uint64]uint64{1: 8, 2: 8},
					locks: locks{"p": put(false), "S": waiting()}}},
			nil, report.TxnBehind, 12,
			"S missing (1 missing, 2 pessimistic), p committed (1 committed, 2 locked)"},
		{"a replica behind", []*txnStore{{store: 1, applied: both, commits: commits{"p": 12}},
			{store: 2, applied: map[uint64]uint64{1: 8}, locks: locks{"p": put(false)}}}, nil,
			report.TxnBehind, 12, "p committed (1 committed, 2 locked)"},
		{"a replica behind, and only it is left of another region",
			[]*txnStore{{store: 1, applied: map[uint64]uint64{1: 9}, commits: commits{"p": 12}},
				{store: 2, applied: map[uint64]uint64{1: 8, 2: 8},
					locks: locks{"p": put(true, "S")}}},
			nil, report.TxnPartial, 12, "S missing, p committed (1 committed, 2 locked)"},
		{"the commit waits in the log", []*txnStore{
			{applied: both, locks: locks{"p": put(false)},
				pending: commits{"p": 12}}}, nil, report.TxnBehind, 12,
			"p committed-in-log"},
		{"the rollback waits in the log", []*txnStore{
			{applied: both, locks: locks{"p": put(false), "S": put(false)},
				pending: commits{"p": 0}}}, nil, report.TxnRolledBack, 0,
			"S locked, p rolled-back-in-log"},
		{"the prewrite waits in the log", []*txnStore{
			{applied: both, logged: []loggedLock{logs("p", put(false), false)}}}, nil,
			report.TxnPending,
			0, "p locked-in-log"},
		{"the primary's commit waits in the log",
			[]*txnStore{{applied: both, locks: locks{"S": put(false)},
				pending: commits{"p": 12}}}, nil, report.TxnCommitted, 12,
			"S locked, p committed-in-log"},
		{"a store still shows the region from before a split",
			[]*txnStore{{store: 1, applied: map[uint64]uint64{1: 9, 3: 6},
				commits: commits{"p": 12}, locks: locks{"S": put(false)}},
				{store: 2, applied: map[uint64]uint64{1: 9, 2: 7}, commits: commits{"p": 12}}},
			nil, report.TxnCommitted, 12,
			"S locked, p committed (1 committed, 2 committed)"},
		{"the other store shows it", []*txnStore{{store: 1, applied: map[uint64]uint64{1: 9, 2: 7},
			commits: commits{"p": 12}}, {store: 2, applied: map[uint64]uint64{1: 9, 3: 6},
			commits: commits{"p": 12}, locks: locks{"S": put(false)}}},
			nil, report.TxnCommitted, 12,
			"S locked, p committed (1 committed, 2 committed)"},
	} {
		list := listUnfinished(t, report.UnfinishedQuery{PD: c.pd}, c.stores...)
		if len(list) != min(len(c.state), 1) {
			t.Errorf("%s: %+v", c.what, list)
			continue
		}
		for _, x := range list {
			if x.State != c.state || x.CommitTS != c.commit || x.Reason == "" ||
				(x.CommitTime == "") != (x.CommitTS == 0) || keysText(x.Keys) != c.keys {
				t.Errorf("%s: %s at %d (%s), keys %s\nwant %s at %d, keys %s", c.what, x.State,
					x.CommitTS, x.Reason, keysText(x.Keys), c.state, c.commit, c.keys)
			}
		}
	}
}

func keysText(ks []report.TxnKeyAt) string {
	var parts []string
	for _, k := range ks {
		s := string(k.Key) + " " + string(k.State)
		var on []string
		for _, r := range k.Replicas {
			on = append(on, fmt.Sprintf("%d %s", r.StoreID, r.State))
		}
		if len(on) > 0 {
			s += " (" + strings.Join(on, ", ") + ")"
		}
		parts = append(parts, s)
	}
	return strings.Join(parts, ", ")
}

// A running store may have been read just before it got the other key of a new commit.
func TestRecentCommitOfRunningStoresIsNotPartial(t *testing.T) {
	s := &txnStore{applied: both, commits: map[string]mvcc.TS{"p": 12},
		logged: []loggedLock{logs("p", put(true, "Q"), true)}}
	for settled, want := range map[mvcc.TS]int{11: 0, 12: 1} {
		list := listUnfinished(t, report.UnfinishedQuery{Settled: settled}, s)
		if len(list) != want {
			t.Errorf("settled at %d: %+v", settled, list)
		}
	}
}

func TestWorstUnfinishedTxnIsFirst(t *testing.T) {
	s := &txnStore{applied: both, commits: map[string]mvcc.TS{"p": 12},
		logged: []loggedLock{logs("p", put(true, "Q"), true)}, locks: map[string]mvcc.Lock{
			"a": {Type: mvcc.LockPut, Primary: []byte("a"), StartTS: 20},
			"b": {Type: mvcc.LockPut, Primary: []byte("b"), StartTS: 19},
			"S": {Type: mvcc.LockPut, Primary: []byte("z"), StartTS: 18}}}
	var got []string
	for _, x := range listUnfinished(t, report.UnfinishedQuery{}, s) {
		got = append(got, fmt.Sprintf("%s %d", x.State, x.Txn.StartTS))
	}
	if want := "torn 10, incomplete 18, pending 19, pending 20"; strings.Join(got, ", ") != want {
		t.Errorf("%v, want %s", got, want)
	}
}
