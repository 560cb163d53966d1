package recoverypoint_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The model has three regions, with the keys a…, b… and c…. Each transaction has a key of its own
// in each region that it writes. One step of a client takes one tick.
const (
	regions = 3
	tick    = 400 * time.Millisecond
	// underWay is how long the prewrite of an async commit takes: longer than a tick, so that it
	// can commit below the entry before it.
	underWay = 450 * time.Millisecond
	// longStep is how long a large transaction takes between two keys of one region.
	longStep = 90 * time.Second
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func stamp(d time.Duration) mvcc.TS { return mvcc.FromTime(epoch.Add(d), false) }

type protocol struct {
	name                              string
	pessimistic, async, single, large bool
}

var protocols = []protocol{{name: "2PC"}, {name: "async", async: true},
	{name: "1PC", async: true, single: true}, {name: "pessimistic", pessimistic: true},
	{name: "pessimistic async", pessimistic: true, async: true},
	{name: "large", large: true}}

// client runs one transaction. Its first key is the primary.
type client struct {
	protocol
	keys                     []string
	start, forUpdate, commit mvcc.TS
}

// entry is a log entry: it puts a lock, or commits a key. Without a client, it ingests a file.
type entry struct {
	c    *client
	key  string
	lock *mvcc.Lock
}

func (e entry) stamps() []mvcc.TS {
	if e.c == nil {
		return nil
	} else if e.lock != nil {
		return []mvcc.TS{e.lock.StartTS, e.lock.ForUpdateTS}
	}
	return []mvcc.TS{e.c.start, e.c.commit}
}

// history has the logs of all regions, as their leaders wrote them.
type history struct {
	clients []*client
	logs    [regions][]entry
	now     time.Duration
	// ingestAt is when a file was ingested; 0: never. All replicas have it in import/ before.
	ingestAt mvcc.TS
}

func regionOf(key string) int { return int(key[0] - 'a') }

func (h *history) log(e entry) { h.logs[regionOf(e.key)] = append(h.logs[regionOf(e.key)], e) }

// steps returns the steps of a client. If reversed, it sends the requests of a phase in the other
// order, as far as the protocol allows.
func (h *history) steps(c *client, reversed bool) []func() {
	out := []func(){func() { c.start = stamp(h.now) }}
	each := func(keys []string, f func(key string)) {
		keys = slices.Clone(keys)
		if reversed {
			slices.Reverse(keys)
		}
		for _, key := range keys {
			out = append(out, func() { f(key) })
		}
	}
	lock := func(kind byte) *mvcc.Lock {
		return &mvcc.Lock{Type: kind, Primary: []byte(c.keys[0]), StartTS: c.start,
			ForUpdateTS: c.forUpdate}
	}
	minCommit := func() mvcc.TS { return max(c.start, c.forUpdate, stamp(h.now-underWay)) + 1 }
	commit := func(key string) { h.log(entry{c: c, key: key}) }
	if c.single {
		return append(out, func() { c.commit = minCommit(); commit(c.keys[0]) })
	}
	if c.pessimistic {
		out = append(out, func() {
			c.forUpdate = stamp(h.now)
			for _, key := range c.keys {
				h.log(entry{c, key, lock(mvcc.LockPessimistic)})
			}
		})
	}
	each(c.keys, func(key string) {
		if c.large && key == "b3" {
			h.now += longStep
		}
		l := lock(mvcc.LockPut)
		l.AsyncCommit = c.async
		if c.async {
			l.MinCommitTS = minCommit()
			c.commit = max(c.commit, l.MinCommitTS)
		}
		for _, other := range c.keys[1:] {
			if c.async && key == c.keys[0] {
				l.Secondaries = append(l.Secondaries, []byte(other))
			}
		}
		h.log(entry{c, key, l})
	})
	if c.async {
		each(c.keys, commit)
		return out
	}
	out = append(out, func() { c.commit = stamp(h.now) }, func() { commit(c.keys[0]) })
	each(c.keys[1:], commit)
	return out
}

// run lets two clients take turns, after the first one has taken ahead steps alone. When that
// one is done, nothing happens for the time between.
func run(first, second protocol, ahead int, between time.Duration, reversed bool) *history {
	h := &history{clients: []*client{{protocol: first, keys: []string{"a1", "b1", "c1"}},
		{protocol: second, keys: []string{"b2", "a2"}}}}
	var steps [2][]func()
	for i, c := range h.clients {
		if c.single {
			c.keys = c.keys[:1]
		} else if c.large {
			c.keys = []string{"a1", "b1", "b3"}
		}
		steps[i] = h.steps(c, reversed)
	}
	for n := 0; len(steps[0])+len(steps[1]) > 0; n++ {
		i := (n - ahead + 1) % 2
		if n < ahead || len(steps[1]) == 0 {
			i = 0
		}
		if len(steps[i]) == 0 {
			i = 1
		}
		h.now += tick
		if len(steps[0]) == 0 {
			h.now, between = h.now+between, 0
		}
		steps[i][0]()
		steps[i] = steps[i][1:]
	}
	// The last region has a later entry, so that it does not always end first.
	later := &client{start: stamp(h.now + time.Second)}
	h.log(entry{later, "c3", &mvcc.Lock{Type: mvcc.LockPessimistic, StartTS: later.start}})
	return h
}

// ingest lets the log of the second region end with an ingest.
func (h *history) ingest() *history {
	h.ingestAt = stamp(h.now)
	h.logs[1] = append(h.logs[1], entry{key: "b9"})
	return h
}

// rhythm is the time between two writes to each region before the history; 0: they were idle.
type rhythm = time.Duration

const idle, busy, slow rhythm = 0, tick, time.Minute

// survivor is the only store that is left: it has a prefix of each log.
type survivor struct {
	*history
	cut     [regions]int
	rhythm  rhythm
	logged  bool // the applied entries are still in the raft logs
	locks   map[string]*mvcc.Lock
	commits map[string]*client
}

func (h *history) survivor(cut [regions]int, before rhythm, logged bool) *survivor {
	s := &survivor{h, cut, before, logged, map[string]*mvcc.Lock{}, map[string]*client{}}
	for r, log := range h.logs {
		for _, e := range log[:cut[r]] {
			if e.c == nil {
				continue
			}
			s.locks[e.key] = e.lock
			if e.lock == nil {
				delete(s.locks, e.key)
				s.commits[e.key] = e.c
			}
		}
	}
	return s
}

func (s *survivor) String() string {
	return fmt.Sprintf("%s and %s, cut at %v, rhythm %s, logged %t", s.clients[0].name,
		s.clients[1].name, s.cut, s.rhythm, s.logged)
}

func (s *survivor) prewritten(key string) bool {
	return s.locks[key] != nil && !s.locks[key].Pessimistic()
}

// onDisk tells whether the survivor has all that is needed to commit a transaction.
func (s *survivor) onDisk(c *client) bool {
	return (c.async || s.hasCommit(c)) && !slices.ContainsFunc(c.keys, func(key string) bool {
		return s.commits[key] == nil && !s.prewritten(key)
	})
}

func (s *survivor) hasCommit(c *client) bool {
	return slices.ContainsFunc(c.keys, func(key string) bool { return s.commits[key] != nil })
}

// trueT returns the newest time at which no commit is missing.
func (s *survivor) trueT() mvcc.TS {
	t := mvcc.MaxTS
	for _, c := range s.clients {
		if !s.onDisk(c) {
			t = min(t, c.commit-1)
		}
	}
	return t
}

func border(r int) raftstate.Key {
	if r == 0 || r == regions {
		return nil
	}
	return mvcc.EncodeBytes(nil, []byte{byte('a' + r)})
}

func (s *survivor) lockReport(key string) *report.LockReport {
	l := s.locks[key]
	out := &report.LockReport{StoreID: 1, RegionID: uint64(10 + regionOf(key)),
		Key: raftstate.Key(key), Type: string(rune(l.Type)), Primary: l.Primary, StartTS: l.StartTS,
		ForUpdateTS: l.ForUpdateTS, MinCommitTS: l.MinCommitTS, AsyncCommit: l.AsyncCommit}
	for _, k := range l.Secondaries {
		out.Secondaries = append(out.Secondaries, k)
	}
	return out
}

// report returns the report of the survivor for a T; 0: for none.
func (s *survivor) report(t mvcc.TS) report.Input {
	head := &report.StoreReport{Format: report.ReportFormat, ClusterID: 1, StoreID: 1,
		Engine: report.EngineV1, ToTS: t, NewestCommit: stamp(0), MaxTS: stamp(0)}
	in := report.Input{Stores: []*report.StoreReport{head}}
	var logged recoverypoint.Logged
	for r := range regions {
		id, last := uint64(10+r), uint64(6+s.cut[r])
		region := &raftstate.Region{ID: id, StartKey: border(r), EndKey: border(r + 1),
			Epoch: raftstate.Epoch{ConfVer: 3, Version: 3}}
		for store := uint64(1); store <= 3; store++ {
			region.Peers = append(region.Peers, raftstate.Peer{ID: 10*id + store, StoreID: store})
		}
		in.AddPeer(&report.PeerReport{StoreID: 1, PeerRecords: &report.PeerRecords{RegionID: id,
			Region: region, Usable: true,
			RaftNumbers: report.RaftNumbers{Truncated: raftstate.TruncatedState{Index: 5, Term: 5},
				Applied: last, Last: last, Commit: last, HardCommit: last,
				AppliedTerm: 6, LastTerm: 6, CommitTerm: 6, HardTerm: 6},
			Log: []report.LogGroup{{First: 6, Last: last, Term: 6, Kind: report.GroupWrite,
				Epoch: region.Epoch, Write: &raftstate.WriteSum{Records: 1}}}}})
		var recent recoverypoint.Recent
		for i := 0; i == 0 || s.rhythm != idle && i < 40; i++ {
			recent.Add(stamp(-time.Duration(i) * s.rhythm))
		}
		for _, e := range s.logs[r][:s.cut[r]] {
			for _, ts := range e.stamps() {
				recent.Add(ts)
			}
			if e.c == nil {
				continue
			} else if e.lock == nil {
				head.NewestCommit = max(head.NewestCommit, e.c.commit)
				logged.Commit(id, nil, e.c.start, e.c.commit, false)
			} else if s.logged {
				logged.Prewrite(region, *e.lock)
			}
		}
		head.MaxTS = max(head.MaxTS, recent.Mark())
		in.Activity = append(in.Activity, &report.Activity{RegionID: id, StoreID: 1,
			Mark: recent.Mark(), Bound: recent.Mark(), Busy: recent.Busy(),
			PauseMS: recent.Pause().Milliseconds() * int64(replicastate.Btoi(recent.Regular())),
			Tables: []report.TableActivity{{Last: recent.Mark(),
				PauseMS:   recent.Pause().Milliseconds(),
				Importing: r == 1 && s.ingestAt != 0}}})
	}
	for _, x := range logged.Txns() {
		in.Logged = append(in.Logged, &x.LoggedTxn)
	}
	for _, key := range slices.Sorted(maps.Keys(s.locks)) {
		if s.prewritten(key) && (t == 0 || s.locks[key].StartTS <= t) {
			in.Locks = append(in.Locks, s.lockReport(key))
		}
	}
	if err := in.Close(); err != nil {
		panic(err)
	}
	return in
}

func (s *survivor) answer(q report.Request) *report.Answer {
	a := &report.Answer{StoreID: 1, Question: q.ID}
	switch {
	case report.AskKey.Is(q):
		arg, _ := report.AskKey.Argument(q)
		key := string(arg.Key)
		at := &report.KeyFacts{Here: true, RegionID: uint64(10 + regionOf(key))}
		if c := s.commits[key]; c != nil {
			at.Facts = []report.KeyFact{{Commit: &report.CommitFact{CommitTS: c.commit, Type: "P"}}}
		} else if s.locks[key] != nil {
			at.Facts = []report.KeyFact{{Lock: s.lockReport(key)}}
		}
		a.Value = at
	case report.AskCommits.Is(q):
		arg, _ := report.AskCommits.Argument(q)
		var found []report.FoundCommit
		for _, c := range s.clients {
			if s.hasCommit(c) && slices.Contains(arg.Starts, c.start) && c.commit <= arg.Until {
				found = append(found, report.FoundCommit{StartTS: c.start, CommitTS: c.commit})
			}
		}
		a.Value = &report.FoundCommits{Commits: found}
	case report.AskNewer.Is(q):
		arg, _ := report.AskNewer.Argument(q)
		newer := new(txn.Sample)
		for _, c := range s.clients {
			if s.hasCommit(c) && c.commit > arg.At {
				newer.Add(c.start)
			}
		}
		a.Value = &report.NewerTxns{Sample: newer}
	default:
		a.Value = json.RawMessage("{}")
	}
	return a
}

// rewound returns how many keys of a transaction have its write after a rewind.
func (s *survivor) rewound(p *plan.Plan, c *client) (n int) {
	committed := slices.ContainsFunc(p.Txns, func(v txn.TxnVerdict) bool {
		return v.Txn.StartTS == c.start && v.Outcome == txn.OutcomeCommitted && v.CommitTS <= p.ToTS
	})
	for _, key := range c.keys {
		n += replicastate.Btoi(s.commits[key] != nil && c.commit <= p.ToTS ||
			s.prewritten(key) && committed)
	}
	return n
}

// resolved returns how many keys of a transaction have its write after a repair without T, and
// after a client has resolved its locks as client-go does. stuck: the client fails.
func (s *survivor) resolved(p *plan.Plan, c *client) (n int, stuck bool) {
	record, written := map[string]bool{}, map[string]bool{}
	for _, key := range c.keys {
		record[key], written[key] = s.commits[key] != nil, s.commits[key] != nil
	}
	for _, a := range p.Stores[0].Actions {
		for _, x := range a.Commits {
			if key := string(x.Key); x.StartTS == c.start && x.CommitTS == c.commit {
				record[key], written[key] = true, written[key] || s.prewritten(key)
			}
		}
	}
	commit := record[c.keys[0]]
	if !commit && c.async && s.prewritten(c.keys[0]) {
		missing := slices.ContainsFunc(c.keys, func(key string) bool {
			return !record[key] && !s.prewritten(key)
		})
		commit, stuck = !missing, missing && s.hasCommit(c)
	}
	for _, key := range c.keys {
		n += replicastate.Btoi(written[key] || commit && s.prewritten(key))
	}
	return n, stuck
}
