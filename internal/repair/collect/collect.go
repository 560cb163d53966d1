// Package collect tells the planner what one stopped store holds: first in a report, then in
// answers to the questions of a plan.
package collect

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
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
	// EachLockBelow, if set, selects the locks of the transactions that began before it. Each of
	// them gets a line, even a pessimistic one.
	EachLockBelow mvcc.TS
	// SafePoint is the GC safe point that the operator gave; 0: none.
	SafePoint mvcc.TS
	// If PlanID is set, Collect writes only the answers to Questions. The planner has put them into
	// that plan, because it needs more facts than the first report has.
	Questions []report.Request
	PlanID    string
	// AfterPlan answers a question of the driver about the store as it would be after the plan.
	AfterPlan func(report.Request) (json.RawMessage, error) `json:"-"`
	// Recall has the identity or region records that the store has lost, as PD and other stores
	// know them; nil: none.
	Recall *report.Recall
	// Harm returns a region's losses from damaged files. It is set if the repair heals these files,
	// and so drops their unreadable parts. If it is nil, Collect itself looks for unreadable data.
	Harm func(scan.Region) Harm `json:"-"`
	// OnlyValuesMissing is for the field of that name in report.StoreReport.
	OnlyValuesMissing bool `json:"-"`
	// LostRecords has the ids of the regions whose region records are lost by damage, if Harm is
	// set.
	LostRecords []uint64 `json:"-"`
	Now         time.Time
	Tool        string // version
	Host        string
	// Name is HOST:DIR, if the operator has named the store so.
	Name string
	// Logs saves later reports of the store from reading its raft logs again. It may be nil.
	Logs *LogCache `json:"-"`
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
	c := &collector{store: s, out: out, options: o, end: report.EndReport{StoreID: s.Ident.StoreID},
		active: map[uint64]*activity{}, locks: lockLines{ownLines: map[mvcc.TS]int{},
			byGroup: map[lockGroup]*report.LockReport{}}}
	c.unapplied = sync.OnceValues(c.readUnapplied)
	return c.run(ctx)
}

// WriteLine writes one line of a report.
func WriteLine(out io.Writer, line any) error {
	b, err := report.MarshalLine(line)
	if err != nil {
		return err
	}
	_, err = out.Write(b)
	return errs.IO("write", "the report", err)
}

// collector is the state of one call of Collect.
type collector struct {
	store   *scan.Store
	out     io.Writer
	options Options
	// head is the first line of the report; fillHead and run fill it. end is the last line, and
	// counts the lines as they are written.
	head report.StoreReport
	end  report.EndReport

	// finder maps keys to regions. fillHead sets the fields from here to overlaps, and addHarm adds
	// to gaps. The maps are by region id.
	finder      scan.RegionFinder
	bytes       map[uint64]uint64                   // the estimated size of its data
	lost        map[uint64]error                    // the error of an SST that may hold its data
	gaps        map[uint64]replicaGaps              // why and where it may lack records
	mendDetails map[uint64]replicastate.KeptReplica // nil if the store has changed since the mend
	overlaps    map[uint64]uint64                   // an overlapping region with a higher version
	// regions is the number of regions, for the progress display. run sets it.
	regions int

	// locks has the lines of locks. The pass over the raft logs begins them for writeLocks.
	locks lockLines
	// active has the replicas whose activity is gathered, by region. watch and addWaitingImports
	// add them. A value is nil until it is needed.
	active map[uint64]*activity
	// logged collects the committed transactions of the raft logs, for writeTxns.
	logged recoverypoint.Logged
	// repaired: addEarlierRepairs has found a repair that has changed the store.
	repaired bool

	// evidence looks up the records of transactions. It is open while writeAnswers runs.
	evidence *scan.Evidence
	// unapplied calls readUnapplied once, for the first answer that needs it.
	unapplied func() (*unappliedFacts, error)
}

func (c *collector) writeLine(v any) error { return WriteLine(c.out, v) }

// run writes all lines: the answers if the options name a plan, and otherwise the report.
func (c *collector) run(ctx context.Context) error {
	if err := c.fillHead(); err != nil {
		return err
	}
	c.head.Answers = c.options.PlanID
	if c.options.PlanID != "" {
		if err := c.writeLine(&c.head); err != nil {
			return err
		}
		if err := c.writeAnswers(ctx); err != nil {
			return err
		}
		return c.writeLine(&c.end)
	}
	if err := c.options.Logs.Fill(c.store); err != nil {
		return err
	}
	// The head is the first line, but it needs numbers from all raft logs. To hold no region in
	// memory, Collect reads the regions twice.
	m, err := c.store.Maxima()
	if err != nil && !errs.Unreadable(err) { // the report names damaged SSTs, logs and regions
		return err
	}
	c.head.NewestCommit, c.head.NewestTime = m.Newest, m.Newest.RFC3339()
	c.regions, c.head.MaxID, c.head.MaxTS = m.Regions, m.ID, m.TS
	if err := c.noteLogsWithoutRecord(); err != nil {
		return err
	}
	if err := c.writeLine(&c.head); err != nil {
		return err
	}
	ph := progress.Begin(c.store.FS, "collecting the regions").Items(c.regions, "regions")
	defer ph.End()
	// The callback runs on several threads. The functions that it passes to then run one at a time,
	// in the order of the regions. Only they may change shared state.
	err = c.store.ForRegions(func(r scan.Region, then fsys.Then) error {
		if err := step(ctx, ph); err != nil {
			return err
		}
		p, err := c.describePeer(ctx, r, then)
		if err != nil {
			return err
		}
		b, err := report.MarshalLine(p)
		if err != nil {
			return err
		}
		then(func() error {
			c.end.Regions++
			_, err := c.out.Write(b)
			return errs.IO("write", "the report", err)
		})
		return nil
	})
	if err != nil {
		return err
	}
	if c.options.Regions != nil {
		*c.options.Regions = c.end.Regions
	}
	if err := c.writeSchema(ctx); err != nil {
		return err
	}
	for _, lines := range []func() error{c.writeLocks, c.writeActivity, c.writeTxns} {
		if err := lines(); err != nil {
			return err
		}
	}
	return c.writeLine(&c.end)
}

// noteLogsWithoutRecord sets Logs and LogCommits of the head. A log counts only if it is readable,
// and begins with the first entry of a new region.
func (c *collector) noteLogsWithoutRecord() error {
	ids, err := c.store.Raft.Regions()
	if err != nil {
		return err
	}
	isRecorded := map[uint64]bool{}
	if err := c.store.EachRegion(func(r scan.Region) error {
		isRecorded[r.ID] = true
		return nil
	}); err != nil {
		return err
	}
	c.head.Logs, c.head.LogCommits = map[uint64]uint64{}, map[uint64]uint64{}
	for _, id := range ids {
		if isRecorded[id] {
			continue
		}
		first, last, ok, err := c.store.Raft.Bounds(id)
		if err == nil && ok && first == raftstate.InitLogIndex+1 {
			c.head.Logs[id] = last
			var state *raftstate.RaftLocalState
			if state, err = c.store.RaftStateOf(id); err == nil && state != nil {
				c.head.LogCommits[id] = min(state.HardState.Commit, last)
			}
		}
		if err != nil && !errs.Unreadable(err) {
			return err
		}
	}
	return nil
}

// fillHead fills the head, except for the numbers that need a pass over the regions. It also finds
// the size, the gaps and the lost SSTs of each region.
func (c *collector) fillHead() error {
	s := c.store
	fingerprint, err := Fingerprint(s)
	if err != nil {
		return err
	}
	// raw is not nil if the store has RawKV data of API V1, which cannot be rewound.
	raw, err := RawProblem(s)
	if err != nil {
		return err
	}
	c.head = report.StoreReport{
		Tool: c.options.Tool, ClusterID: s.Ident.ClusterID, StoreID: s.Ident.StoreID,
		APIVersion: s.Ident.APIVersion.String(), Engine: engineName(s.Layout),
		RaftStore: raftStoreName(s.Layout), TiKV: s.Line().TiKV, RawData: raw != nil,
		RawBeside: raw != nil && raw.Beside,
		Salvaged:  s.DB.Salvaged && c.options.Harm == nil, Damaged: c.options.Harm != nil,
		RegionsLost: !s.Layout.Tablets && s.RegionsLost(), Unrecorded: Unrecorded(s),
		LostRecords: c.options.LostRecords, LogCut: s.LogCut(), Quick: c.options.Quick,
		Fingerprint: fingerprint, SafePoint: c.options.SafePoint, ToTS: c.options.ToTS,
		Consistent: c.options.Consistent, OnlyValuesMissing: c.options.OnlyValuesMissing,
		UnknownRecords: s.UnknownRecords,
		Collected:      c.options.Now.Format(time.RFC3339),
		DataDir:        cmp.Or(c.options.Name, s.Layout.Dir),
		Host:           c.options.Host, Recall: c.options.Recall, Disk: disk(s),
	}
	if s.Layout.StaleConfig() {
		c.head.MovedFrom = s.Layout.MovedFrom
	}
	fence, err := engine.ReadFence(s.FS, s.Layout.Dir)
	if err != nil {
		return err
	}
	if fence != nil && fence.Ours {
		c.head.Fenced = fence.PlanID
	}
	repairs, err := journal.List(s.FS, s.Layout.Dir)
	if err != nil {
		return err
	}
	if err := c.addEarlierRepairs(repairs); err != nil {
		return err
	}
	if c.finder, err = s.LeanFinder(); err != nil {
		return err
	}
	c.bytes, c.overlaps = dataBytes(s, c.finder), c.finder.Overlapped()
	if err := c.loadMendGaps(repairs); err != nil {
		return err
	}
	if c.options.Harm == nil {
		c.findUnreadableRegions()
		if err := c.findLostSSTs(); err != nil {
			return err
		}
	}
	// The planner adds the problems that depend on T: it has the safe points of all stores.
	c.head.Problems = append(c.head.Problems, problem.Describe(StoreProblems(s))...)
	return nil
}

// findLostSSTs finds the regions whose data may be in an SST that is missing or does not open.
func (c *collector) findLostSSTs() error {
	c.lost = map[uint64]error{}
	for _, name := range rowrestore.Families {
		heads, err := c.store.DB.CF(name).Heads()
		if heads == nil { // otherwise err is about the SSTs in heads.Lost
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
		return report.EngineV2
	}
	return report.EngineV1
}

func raftStoreName(l *engine.Layout) string {
	if l.Raft == engine.RaftEngine {
		return "raft-engine"
	}
	return "raftdb"
}

// dataBytes estimates the size of the data of each region. If an SST or a blob file touches several
// regions, each of them gets an equal part of its size.
func dataBytes(s *scan.Store, finder scan.RegionFinder) map[uint64]uint64 {
	out := map[uint64]uint64{}
	add := func(size uint64, smallest, largest ikey.Key) {
		ids := finder.Touching(smallest, largest)
		for _, id := range ids {
			out[id] += size / uint64(len(ids))
		}
	}
	for _, name := range rowrestore.Families {
		for _, f := range s.DB.CF(name).Files() {
			add(uint64(f.Size), f.Smallest, f.Largest)
		}
	}
	if s.Titan == nil {
		return out
	}
	for _, f := range s.Titan.Manifest().Files {
		if !f.HasMeta { // an old Titan has not noted its keys
			f.Smallest, f.Largest = scan.Bounds(keyrange.Span{})
		}
		add(f.Size, ikey.Key{User: f.Smallest}, ikey.Key{User: f.Largest})
	}
	return out
}

// step counts one item of a phase. It returns an error if the run was interrupted.
func step(ctx context.Context, ph *progress.Phase) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return ph.Did(1)
}
