package cluster

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Local answers the questions of a Cluster about one store, on the host of that store. It applies
// log entries to the view of its scan.Store, so nobody else may use that store between Open and
// Reset.
type Local struct {
	// Gaps is optional. A repair sets it if it has already dealt with the damage of the store.
	// describeReplicas then asks it, and does not look at the damage itself. It returns why a
	// replica may lack records, or "" if the replica is intact. It also returns the affected keys;
	// nil means any key.
	Gaps func(scan.Region) (string, []keyrange.Span)
	// IntactFrom is optional beside Gaps, and returns Replica.IntactFrom.
	IntactFrom func(scan.Region) mvcc.TS
	// Strays is optional. It returns regions of which the store has no record, but may have rows.
	// They become replicas of last resort, and may overlap other replicas.
	Strays func() []raftstate.Region

	store   *scan.Store
	threads int
	// rollBack takes back the entries that were applied in memory. describe sets it, and reset
	// calls and clears it.
	rollBack func() error
	// appliedSeq is the last sequence number before these entries.
	appliedSeq uint64

	// given is set by AttachDescribed, and is the answer of describe.
	given *Info

	// raw is the form of the store's raw data. describe sets it.
	raw scan.RawMode
	// changed has the replicas that entries have changed or created in memory, by id.
	changed map[uint64]scan.Region
	// ownLog reads the store's raft logs. describe sets it. reset clears it, or it would keep the
	// old regions of a reopened store in memory.
	ownLog replay.Source

	// unreadValues is Faults.UnreadValues.
	unreadValues atomic.Int64

	mu sync.Mutex
	// views has one view for each time of a read. resolve and View add them.
	views map[mvcc.TS]*scan.View
	// counted has the transactions of the last countVersions, by start_ts.
	counted map[mvcc.TS]*Transaction
}

// Attach registers and returns the Local that answers for an opened store. threads limits the
// threads that count rows.
func Attach(to *rpc.Local, s *scan.Store, threads int) *Local {
	l := &Local{store: s, threads: max(1, threads), changed: map[uint64]scan.Region{},
		views: map[mvcc.TS]*scan.View{}}
	to.Attach(l)
	return l
}

// AttachDescribed is Attach for an excerpt of a store, which has no region records and no raft
// logs. info and appliedSeq are those that the entire store had.
func AttachDescribed(to *rpc.Local, s *scan.Store, info *Info, appliedSeq uint64) {
	l := Attach(to, s, 1)
	l.given, l.raw, l.appliedSeq = info, info.Raw, appliedSeq
}

// Store returns the store, with the log entries that were applied in memory.
func (l *Local) Store() *scan.Store { return l.store }

// AppliedSeq returns the last sequence number before these entries.
func (l *Local) AppliedSeq() uint64 { return l.appliedSeq }

// dataFamilies are the column families with the rows of clients.
var dataFamilies = []string{scan.CFWrite, scan.CFDefault, scan.CFLock}

// describeQuery is the argument of askDescribe.
type describeQuery struct {
	// ApplyLog makes the store first apply its unapplied log entries in memory.
	ApplyLog bool
	// FindBlank sets Replica.Blank. That can cost a read for each region, and matters only for the
	// choice between stores.
	FindBlank bool
}

// describe returns the store with its replicas. It must be the first question.
func (l *Local) describe(_ context.Context, q describeQuery) (_ *Info, err error) {
	if l.given != nil {
		return l.given, nil
	}
	s := l.store
	l.rollBack, l.appliedSeq = s.Savepoint(), s.DB.LastSeq
	var ahead map[uint64]*replay.Ahead
	if q.ApplyLog && s.Raft != nil {
		undo, restore := l.rollBack, saveApplyStates(s.Regions)
		l.rollBack = func() error { restore(); return undo() }
		if ahead, err = replay.ReadAhead(s); err != nil {
			return nil, err
		}
	}
	l.ownLog = replay.StoreSource(s)
	if l.raw, err = s.RawMode(); err != nil {
		return nil, err
	}
	info := &Info{ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		Raw: l.raw, AsOf: s.AsOf, Files: l.hashSSTList(), Tablets: s.Layout.Tablets,
		Encrypted: s.Layout.Encrypted}
	if info.Replicas, err = l.describeReplicas(ahead, q.FindBlank); err != nil {
		return nil, err
	}
	if l.Strays != nil {
		for _, r := range l.Strays() {
			info.Replicas = append(info.Replicas,
				Replica{Region: r, NoApplyState: true, Gaps: "the store has no record of it"})
		}
	}
	if l.raw == scan.RawNone {
		if info.BareKeys, err = s.BareKeys(); err != nil && !errs.Unreadable(err) {
			return nil, err
		}
	}
	if info.Rewinds, err = scan.Rewinds(s.FS, s.Layout.Dir); err != nil && !errs.Unreadable(err) {
		return nil, err
	}
	info.Newest, err = s.NewestCommit()
	info.NewestHidden = errs.Unreadable(err)
	return info, errs.IgnoreUnreadable(err)
}

// saveApplyStates returns a function that puts back the apply states which ReadAhead replaces.
func saveApplyStates(regions []scan.Region) (restore func()) {
	saved := make([]*raftstate.RaftApplyState, len(regions))
	for i, r := range regions {
		saved[i] = r.Apply
	}
	return func() {
		for i, apply := range saved {
			regions[i].Apply = apply
		}
	}
}

// reset takes back all log entries that were applied in memory. describe must come next.
func (l *Local) reset(context.Context, rpc.Empty) (_ rpc.Empty, err error) {
	if l.rollBack != nil {
		err = l.rollBack()
	}
	l.rollBack, l.counted, l.ownLog = nil, nil, nil
	clear(l.changed)
	clear(l.views)
	return rpc.Empty{}, err
}

// Region returns a live replica, with the log entries that were applied to it in memory.
func (l *Local) Region(id uint64) scan.Region {
	if r, ok := l.changed[id]; ok {
		return r
	}
	if r, _ := l.store.Region(id); r.Live() {
		return r
	}
	return scan.Region{}
}

// hashSSTList returns a hash of the numbers and sizes of all SSTs.
func (l *Local) hashSSTList() uint64 {
	h := fnv.New64a()
	for _, name := range l.store.DB.Names() {
		for _, f := range l.store.DB.CF(name).Files() {
			fmt.Fprintln(h, f.Number, f.Size)
		}
	}
	return h.Sum64()
}

// describeReplicas returns the live replicas, and fills l.changed. ahead has the state of the
// replicas that have applied entries in memory; it may be nil.
//
// If a replica may lack applied records, its Gaps says why, and its GapSpans at which keys. There
// are two causes: an earlier mend has kept the replica although it had lost records, or the files
// are damaged now.
func (l *Local) describeReplicas(ahead map[uint64]*replay.Ahead,
	findBlank bool) (out []Replica, err error) {
	s := l.store
	// The undo files show which replicas an earlier mend has kept with gaps. Ignore an error: the
	// undo files may belong to another user.
	repairs, _ := journal.List(s.FS, s.Layout.Dir)
	mended, err := s.Mended(repairs)
	if err != nil {
		return nil, err
	}
	// damaged has the rows in lost SSTs, and in the damaged blocks that are known so far.
	damaged := l.Damaged(dataFamilies...)
	live := 0
	for _, r := range s.Regions {
		live += replicastate.Btoi(r.Live())
	}
	out = make([]Replica, 0, live) // growing step by step would take twice the memory
	clear(l.changed)
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		a := cmp.Or(ahead[r.ID], &replay.Ahead{State: r.State})
		mendGaps := mended.Gaps[r.ID]
		if ahead[r.ID] != nil {
			r.State = a.State
			l.changed[r.ID] = r
		}
		p := l.describeReplica(r)
		p.Children, p.Gaps = a.Children, mendGaps
		if a.Stopped != nil {
			p.Stopped = a.Stopped.Reason
		}
		// Add the gaps of the present damage. GapSpans stays nil if any key may lack records, which
		// is always so after a mend has kept the replica with gaps.
		switch {
		case l.Gaps != nil && mendGaps == "":
			var keys []keyrange.Span
			p.Gaps, keys = l.Gaps(r)
			if p.Gaps != "" && l.IntactFrom != nil {
				p.IntactFrom = l.IntactFrom(r)
			}
			for _, k := range keyrange.Union(keys) {
				p.GapSpans = append(p.GapSpans, scan.SpanOf(k.Start, k.End))
			}
		case s.DB.Log.Err() != nil:
			p.Gaps = "the write-ahead log is damaged"
		case Overlap(damaged, p.Span()):
			p.Gaps = "an SST is damaged or missing"
			if mendGaps == "" {
				p.GapSpans = keyrange.Overlapping(damaged, p.Span())
			}
		}
		// A recovery may have created an empty region in place of a lost one. If it is still empty,
		// mark it as Blank, so that an old replica with the rows ranks higher. The epoch shows such
		// a region: tikv-ctl recreate-region begins with conf_ver 1. PD's recovery and ours begin
		// with version 1, for which RangeVersion returns Recreated.
		mayBeRecreated := p.Region.Epoch.ConfVer == 1 ||
			report.RangeVersion(&p.Region) == report.Recreated
		if findBlank && mayBeRecreated && r.ID != 0 && len(p.Children) == 0 {
			filled, err := s.HasRecords(r.Bounds())
			if err != nil {
				return nil, err
			}
			p.Blank = !filled
		}
		out = append(out, p)
	}
	return out, nil
}

// describeReplica returns the descriptor and the log positions of a replica, without its gaps. If
// the raft state cannot be read, the positions come from the apply state alone.
func (l *Local) describeReplica(r scan.Region) Replica {
	own, _ := r.State.Region.PeerOn(l.store.Ident.StoreID)
	p := Replica{Region: r.State.Region, State: r.State.State, Witness: own.IsWitness,
		NoApplyState: r.Apply == nil}
	if r.State.Raw != nil {
		p.Record = xxh3.Hash(r.State.Raw)
	}
	if r.Apply == nil {
		return p
	}
	p.Term, p.Index = r.Apply.CommitTerm, r.Apply.AppliedIndex
	p.Committed = max(p.Index, r.Apply.CommitIndex)
	if l.store.Raft == nil {
		return p
	}
	if raft, err := l.store.RaftStateOf(r.ID); err == nil {
		d, terms := raftstate.Derive(raft, r.Apply),
			&raftlog.Terms{Store: l.store.Raft, Region: r.ID}
		if term, ok := d.TermOf(p.Index, terms.Term); ok {
			p.Term = term
		}
		p.Committed, p.Truncated, p.Last = d.Committed, d.Truncated.Index, d.Last
		p.LastTerm = p.Term
		if d.Last > p.Index {
			p.LastTerm, _ = d.TermOf(d.Last, terms.Term)
		}
	}
	return p
}

// Damaged returns the rows that may have records in lost SSTs, or in the damaged blocks that were
// met so far. The spans are sorted and disjoint.
func (l *Local) Damaged(families ...string) []Span {
	var spans []Span
	for _, cf := range families {
		for _, t := range l.store.DB.CF(cf).Lost() {
			spans = append(spans, l.rowsBetween(t.Smallest.User, t.Largest.User))
		}
	}
	for _, g := range l.store.DB.Gaps() {
		if slices.Contains(families, g.CF) {
			spans = append(spans, l.rowsBetween(g.First, g.Last))
		}
	}
	return keyrange.NonEmptyUnion(spans)
}

// rowsBetween returns the span of the rows that have a database key from first to last. It does not
// divide the versions of a row.
func (l *Local) rowsBetween(first, last []byte) Span {
	all := scan.SpanOf(nil, nil)
	if row, ok := l.raw.RowBorder(first); ok {
		first = row
	}
	if row, ok := l.raw.RowBorder(last); ok && l.raw.Versioned() {
		if _, err := mvcc.UserKey(row); err == nil {
			last = mvcc.AppendTS(row, 0) // the oldest version sorts last
		}
	}
	return all.Within(Span{Start: first, End: keySpan(last).End})
}

// describeDamage sums up the damage that the store has found so far.
func (l *Local) describeDamage(context.Context, rpc.Empty) (Damage, error) {
	d := Damage{Any: len(l.store.Damage()) > 0}
	if p := l.store.HidesRows(); p != nil {
		d.HidesRows = errs.Pack(&errs.Error{Class: errs.ErrCorrupt, Op: "read",
			Path:   l.store.Layout.Dir,
			Reason: p.Name() + " in " + p.Where() + ": rows that are not new could look new"})
	}
	return d, nil
}

func (l *Local) readKey(_ context.Context, q describe.KeyQuery) (*describe.KeyReport, error) {
	return describe.Key(l.store, q)
}

func (l *Local) readKeys(_ context.Context, queries []describe.KeyQuery) (out []*describe.KeyReport,
	err error) {
	out = make([]*describe.KeyReport, len(queries))
	for i, q := range queries {
		out[i], err = describe.Key(l.store, q)
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// resolve makes all later reads at a time see the locks of committed transactions as versions.
func (l *Local) resolve(_ context.Context, r Resolution) (rpc.Empty, error) {
	v, err := l.store.NewViewBy(r.T, r.Committed)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.views[r.T] = v
	return rpc.Empty{}, err
}

// View returns the rows at t. Without a call of resolve, it ignores all locks.
func (l *Local) View(t mvcc.TS) (_ *scan.View, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.views[t] == nil {
		l.views[t], err = l.store.NewPlainView(t)
	}
	return l.views[t], err
}
