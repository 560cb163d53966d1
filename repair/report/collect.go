// Package report tells the planner what one stopped store holds: first in a report, then in answers
// to the questions of a plan.
package report

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// Options of Collect.
type Options struct {
	// ToTS is T; 0: there is none. Consistent: the planner has to find it.
	ToTS       mvcc.TS
	Consistent bool
	// Quick: the operator has chosen to skip old data.
	Quick bool
	// NoLocks leaves the locks out: a store that is rewound alone decides them itself.
	NoLocks bool
	// SafePoint is the GC safe point that the operator gave; 0: none.
	SafePoint mvcc.TS
	// Questions are those of the plan PlanID, which is not final. A report with answers contains
	// nothing else.
	Questions []plan.Question
	PlanID    string
	// AfterPlan answers a question of the driver, in the view that the plan gives the store.
	AfterPlan func(plan.Question) (json.RawMessage, error) `json:"-"`
	// Recall has the lost records that the store was given; nil: none.
	Recall *plan.Recall
	// Harm says what damaged files have taken from a region. The repair takes the unreadable parts
	// out. Nil: no file is damaged.
	Harm func(scan.Region) Harm `json:"-"`
	// LostRecords is that of plan.StoreReport, if Harm is set.
	LostRecords []uint64 `json:"-"`
	Now         time.Time
	Tool        string // version
	Host        string
	// Name is HOST:DIR, if the operator has named the store so.
	Name string
	// Regions is set to the number of regions in the report; nil is fine.
	Regions *uint64
}

// Collect writes the report of one opened store to out, as lines of package plan: the head, one
// line for each region, the names of tables, locks, recent activity, the end. It writes nothing to
// the store.
//
// If the store was opened with NoRegions, Collect holds only the range and id of each region in
// memory. To answer questions, the store must be opened without NoRegions.
func Collect(ctx context.Context, s *scan.Store, out io.Writer, o Options) error {
	c := &collector{s: s, out: out, o: o, end: plan.EndReport{StoreID: s.Ident.StoreID},
		active: map[uint64]*activity{}, named: map[regionTxn]bool{}}
	c.unapplied = sync.OnceValues(c.readUnapplied)
	return c.run(ctx)
}

// WritePD writes the report of a PD to out, as a line of package plan.
func WritePD(out io.Writer, p *plan.PDReport) error {
	b, err := plan.MarshalLine(p)
	if err != nil {
		return err
	}
	_, err = out.Write(b)
	return base.IO("write", "the report", err)
}

type collector struct {
	s    *scan.Store
	out  io.Writer
	o    Options
	head plan.StoreReport
	end  plan.EndReport

	finder   scan.RegionFinder
	bytes    map[uint64]uint64 // by region
	lost     map[uint64]error  // by region: the error of an SST that may hold its data
	gaps     map[uint64]string // by region: why records may be missing in its data
	gapKeys  map[uint64][]plan.Gap
	mendGaps map[uint64]string // the part of gaps that mend has left
	kept     map[uint64]plan.KeptReplica
	overlaps map[uint64]uint64 // see scan.RegionFinder.Overlapped
	regions  int               // number of regions

	unappliedLocks []plan.LockReport    // that unapplied entries would write
	named          map[regionTxn]bool   // see reports
	active         map[uint64]*activity // by region
	logged         consistent.Logged
	repaired       bool // an earlier repair has changed the store

	// For the answers.
	evidence  *scan.Evidence
	unapplied func() (*unapplied, error)
}

func (c *collector) line(v any) error {
	b, err := plan.MarshalLine(v)
	if err != nil {
		return err
	}
	return c.write(b)
}

func (c *collector) write(line []byte) error {
	_, err := c.out.Write(line)
	return base.IO("write", "the report", err)
}

func (c *collector) run(ctx context.Context) error {
	if err := c.store(); err != nil {
		return err
	}
	c.head.Answers = c.o.PlanID
	if c.o.PlanID != "" {
		if err := c.line(&c.head); err != nil {
			return err
		}
		if err := c.answers(ctx); err != nil {
			return err
		}
		return c.line(&c.end)
	}
	// The head is the first line, but it needs numbers from all raft logs. To hold no region in
	// memory, Collect reads the regions twice.
	m, err := c.s.Maxima()
	if err != nil && !base.Unreadable(err) { // the report names damaged SSTs, logs and regions
		return err
	}
	c.head.NewestCommit, c.head.NewestTime = m.Newest, m.Newest.RFC3339()
	c.regions, c.head.MaxID, c.head.MaxTS = m.Regions, m.ID, m.TS
	if c.head.Logs, err = c.logs(); err != nil {
		return err
	}
	if err := c.line(&c.head); err != nil {
		return err
	}
	ph := progress.Begin(c.s.FS, "collecting the regions").Items(c.regions, "regions")
	defer ph.End()
	err = c.s.ForRegions(func(r scan.Region, then base.Then) error {
		if err := step(ctx, ph); err != nil {
			return err
		}
		p, err := c.peer(ctx, r, then)
		if err != nil {
			return err
		}
		b, err := plan.MarshalLine(p)
		if err == nil {
			then(func() error {
				c.end.Regions++
				return c.write(b)
			})
		}
		return err
	})
	if err != nil {
		return err
	}
	if c.o.Regions != nil {
		*c.o.Regions = c.end.Regions
	}
	if err := c.schema(ctx); err != nil {
		return err
	}
	for _, lines := range []func() error{c.locks, c.activityLines, c.txnLines} {
		if err := lines(); err != nil {
			return err
		}
	}
	return c.line(&c.end)
}

// logs returns the last log entry of each region that has a complete log and no record.
func (c *collector) logs() (map[uint64]uint64, error) {
	ids, err := c.s.Raft.Regions()
	if err != nil {
		return nil, err
	}
	out := map[uint64]uint64{}
	for _, id := range ids {
		out[id] = 0
	}
	if err := c.s.EachRegion(func(r scan.Region) error {
		delete(out, r.ID)
		return nil
	}); err != nil {
		return nil, err
	}
	for id := range out {
		first, last, ok, err := c.s.Raft.Bounds(id)
		if err != nil && !base.Unreadable(err) {
			return nil, err
		}
		out[id] = last
		if !ok || err != nil || first != raftstate.InitLogIndex+1 {
			delete(out, id)
		}
	}
	return out, nil
}

// store fills the head.
func (c *collector) store() error {
	s := c.s
	print, err := Fingerprint(s)
	if err != nil {
		return err
	}
	raw, err := RawProblem(s)
	if err != nil {
		return err
	}
	c.head = plan.StoreReport{
		Tool: c.o.Tool, ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		APIVersion: s.Ident.APIVersion.String(), Engine: engineName(s.Layout),
		RaftStore: raftStoreName(s.Layout), TiKV: s.Line().TiKV, RawData: raw != nil,
		RawBeside: raw != nil && raw.Beside,
		Salvaged:  s.DB.Salvaged && c.o.Harm == nil, Damaged: c.o.Harm != nil,
		RegionsLost: !s.Layout.Tablets && s.RegionsLost(), Unrecorded: Unrecorded(s),
		LostRecords: c.o.LostRecords, LogCut: s.LogCut(), Quick: c.o.Quick,
		Fingerprint: print, SafePoint: c.o.SafePoint, ToTS: c.o.ToTS, Consistent: c.o.Consistent,
		Collected: c.o.Now.Format(time.RFC3339), DataDir: cmp.Or(c.o.Name, s.Layout.Dir),
		Host: c.o.Host, Recall: c.o.Recall, Disk: disk(s),
	}
	if s.Layout.StaleConfig() {
		c.head.MovedFrom = s.Layout.MovedFrom
	}
	if f, err := engine.ReadFence(s.FS, s.Layout.Dir); err != nil {
		return err
	} else if f != nil && f.Ours {
		c.head.Fenced = f.PlanID
	}
	repairs, err := edit.List(s.FS, s.Layout.Dir)
	if err != nil {
		return err
	}
	if err := c.earlier(repairs); err != nil {
		return err
	}
	if c.finder, err = s.LeanFinder(); err != nil {
		return err
	}
	c.bytes, c.overlaps = dataBytes(s, c.finder), c.finder.Overlapped()
	if err := c.mended(repairs); err != nil {
		return err
	}
	if c.o.Harm == nil {
		c.unreadable()
		if err := c.lostSSTs(); err != nil {
			return err
		}
	}
	// The planner adds the problems that depend on T: it has the safe points of all stores.
	c.head.Problems = append(c.head.Problems, problem.Describe(StoreProblems(s))...)
	return nil
}

// lostSSTs finds the regions whose data may be in an SST that is missing or does not open.
func (c *collector) lostSSTs() error {
	c.lost = map[uint64]error{}
	for _, name := range dataFamilies {
		heads, err := c.s.DB.CF(name).Heads()
		if heads == nil {
			return err
		}
		for _, t := range heads.Lost {
			for _, id := range c.finder.Touching(t.Smallest, t.Largest) {
				c.lost[id] = t.Err
			}
		}
	}
	return nil
}

func engineName(l *engine.Layout) string {
	if l.Tablets {
		return plan.EngineV2
	}
	return plan.EngineV1
}

func raftStoreName(l *engine.Layout) string {
	if l.Raft == engine.RaftEngine {
		return "raft-engine"
	}
	return "raftdb"
}

// peer returns the line of one region. It is an item of scan.Store.InOrder.
func (c *collector) peer(ctx context.Context, r scan.Region, then base.Then) (*plan.PeerReport,
	error) {
	s := c.s
	p := &plan.PeerReport{StoreID: s.Ident.StoreID, Bytes: c.bytes[r.ID],
		PeerRecords: &plan.PeerRecords{RegionID: r.ID, State: r.State.State,
			Region: &r.State.Region, MergeState: r.State.MergeState}}
	raft, raw, bad := c.raftState(r.ID)
	if bad != nil && !base.Unreadable(bad) {
		return nil, bad
	}
	first, last, _, err := s.Raft.Bounds(r.ID)
	if err != nil && !base.Unreadable(err) {
		return nil, err
	}
	p.Fingerprint = PeerFingerprint(r, raw, first, last)
	p.NoRaft, p.NoApply = raft == nil, r.Apply == nil
	if r.State.State == raftstate.Tombstone {
		p.Reason = plan.IsTombstone
		return p, nil
	}
	if !r.State.Region.Initialized() {
		p.Reason = "it has no range yet, because it has received no snapshot"
		return p, nil
	}
	p.Overlaps = c.overlaps[r.ID]
	if err := c.numbers(p, r, raft); err != nil {
		return nil, err
	}
	if err := c.startRules(p, r, raft, bad); err != nil {
		return nil, err
	}
	p.OnlyLog = r.Apply != nil
	if c.o.Harm != nil {
		c.harm(p, r)
	}
	if err := c.usable(ctx, p, r, raft); err != nil {
		return nil, err
	}
	err = c.log(p, r, first, then)
	p.OnlyLog = p.OnlyLog && p.Usable && p.Gaps == "" && p.Stops() != ""
	p.PastCut = c.head.LogCut && c.s.LogAfterDamage(r.ID, min(p.Applied+1, p.Last))
	return p, err
}

// raftState returns the raft state of a region; nil if there is none. If the raft state cannot be
// read, it is nil, and err gives the reason. The region then lacks its log, but not its data.
func (c *collector) raftState(region uint64) (st *raftstate.RaftLocalState, raw []byte, err error) {
	raw, ok, err := c.s.Raft.RaftState(region)
	if err != nil || !ok {
		return nil, nil, err
	}
	parsed, err := raftstate.ParseRaftLocalState(raw)
	if err != nil {
		return nil, raw, &base.Error{Class: base.ErrCorrupt, Op: "read raft state",
			Path: c.s.Layout.RaftDir, Region: region, Err: err}
	}
	return &parsed, raw, nil
}

// numbers sets the indexes and terms of a region.
func (c *collector) numbers(p *plan.PeerReport, r scan.Region,
	raft *raftstate.RaftLocalState) error {
	d := raftstate.Derive(raft, r.Apply)
	terms := &raftlog.Terms{Store: c.s.Raft, Region: r.ID}
	p.Truncated, p.Applied, p.Last, p.Commit, p.CommitTerm, p.HardTerm = d.Truncated, d.Applied,
		d.Last, d.Commit, d.CommitTerm, d.Term
	p.AppliedTerm, _ = d.TermOf(d.Applied, terms.Term)
	if a := r.Apply; p.AppliedTerm == 0 && a != nil && a.CommitIndex >= d.Applied {
		// Terms never decrease along a log. So the term of a later entry is right, or too high.
		p.AppliedTerm = a.CommitTerm
	}
	p.AppliedTerm = cmp.Or(p.AppliedTerm, d.Term)
	p.LastTerm, _ = d.TermOf(d.Last, terms.Term)
	hard := raftstate.InitialRaftState().HardState // TiKV assumes it if there is no raft state
	if raft != nil {
		hard = raft.HardState
	}
	p.Vote, p.HardCommit = hard.Vote, hard.Commit
	if terms.Err != nil && !base.Unreadable(terms.Err) {
		return terms.Err
	}
	return nil
}

// startRules lists the start rules of TiKV that the region breaks. An unreadable log entry counts
// only if TiKV needs the entry. badRaft is the error of a raft state that exists but cannot be
// read.
func (c *collector) startRules(p *plan.PeerReport, r scan.Region, raft *raftstate.RaftLocalState,
	badRaft error) error {
	vs, err := c.s.StartCheck(r, raft)
	if err != nil && !base.Unreadable(err) {
		return err
	}
	if badRaft != nil {
		same := func(v raftstate.Violation) bool { return v.Rule == raftstate.RuleMissingRaft }
		vs = append(slices.DeleteFunc(vs, same),
			raftstate.Violation{Rule: raftstate.RuleMissingRaft,
				Consequence: raftstate.StopsStart, Message: badRaft.Error()})
	}
	for _, v := range vs {
		p.StartRules = append(p.StartRules, plan.StartRule{Rule: int(v.Rule),
			Consequence: v.Consequence.String(), Message: v.Message})
	}
	return nil
}

// usable tells the planner whether it may use the data of this replica. The data must be complete,
// and their applied index must be known. The raft state and the log may be missing.
func (c *collector) usable(ctx context.Context, p *plan.PeerReport, r scan.Region,
	raft *raftstate.RaftLocalState) error {
	own, here := r.State.Region.PeerOn(c.s.Ident.StoreID)
	switch {
	case !here:
		p.Reason = "its own store is not among its peers"
	case own.IsWitness:
		p.Reason = "it is a witness and holds no data"
	case r.State.State == raftstate.Applying:
		p.Reason = "it waits for a snapshot to be applied"
		return c.snapshot(ctx, p, r)
	case r.State.State != raftstate.Normal && r.State.State != raftstate.Merging:
		p.Reason = "its state is " + r.State.State.String()
	case c.lost[r.ID] != nil:
		p.Reason = "a table that may hold its data is lost: " + c.lost[r.ID].Error()
	case r.ApplyErr != nil:
		p.Reason = "its apply state cannot be read: " + r.ApplyErr.Error()
	case r.Apply == nil && (raft == nil || raft.LastIndex > raftstate.InitLogIndex):
		p.Reason = "it has no apply state"
	default:
		if p.Usable, p.Gaps = true, c.gaps[r.ID]; p.Gaps != "" {
			p.GapKeys = c.gapKeys[r.ID]
			c.keptByMend(p)
		}
	}
	return nil
}

// dataFamilies are the column families that hold the data of regions.
var dataFamilies = []string{scan.CFDefault, scan.CFLock, scan.CFWrite}

// dataBytes estimates the size of the data of each region. If an SST touches several regions, each
// of them gets an equal part of its size.
func dataBytes(s *scan.Store, at scan.RegionFinder) map[uint64]uint64 {
	out := map[uint64]uint64{}
	for _, name := range dataFamilies {
		for _, f := range s.DB.CF(name).Files() {
			ids := at.Touching(f.Smallest, f.Largest)
			for _, id := range ids {
				out[id] += uint64(f.Size) / uint64(len(ids))
			}
		}
	}
	return out
}

// snapshot reports whether the store has the complete snapshot that an Applying peer waits for.
func (c *collector) snapshot(ctx context.Context, p *plan.PeerReport, r scan.Region) error {
	key := raftstate.AppliedSnapshot(r.ID, r.Apply)
	p.Snapshot = &plan.SnapshotReport{Index: key.Index, Term: key.Term,
		Reason: "all its files are missing"}
	all, err := pending.Snapshots(c.s)
	if err != nil {
		return err
	}
	for _, sn := range all {
		if !sn.Received || sn.Key != key {
			continue
		}
		if p.Snapshot.Reason, err = sn.Incomplete(ctx, true, func(int64) {}); err != nil {
			return err
		}
		p.Snapshot.Complete = p.Snapshot.Reason == ""
	}
	return nil
}

// step counts one item of a phase. It returns an error if the run was interrupted.
func step(ctx context.Context, ph *progress.Phase) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return ph.Did(1)
}
