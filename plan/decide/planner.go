// Package decide is the planner. It chooses the replica that each region keeps, and the changes
// that each store needs for that. docs/planner.md explains the steps.
//
//	act.go                     what changes on each store, and what happens to unapplied entries
//	intact.go, keep.go         which replicas of a damaged store stay; mend.go plans for one store
//	wrong.go, differ.go        wrong raft states and log entries; replicas that differ
//	thinned.go                 replicas that differ at T, if there is no examination
//	ends.go, tears.go          evidence for the consistent T; doubts.go has what may be missing
//	statement.go, damage.go    findings for the loss statement; dropped.go has those of GC
//	jobs.go, ingests.go        DDL jobs, imports and restores around T; counters.go has TiDB's ids
package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/audit"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/loss"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/plan/txn"
)

// planner makes one plan, from facts that it cannot change. It works in this order:
//
//	index         sort the reports into groups, one for each region id
//	examine       choose the best replica of each region, and follow its raft log to the end
//	sweep         give each piece of the key space to the newest replica
//	transactions  decide the locks, and look for torn transactions
//	judge         find the regions that need nothing: a majority of their replicas agrees
//	act           write down what happens to all the others
//
// Each step only reads the results of the steps before it. docs/planner.md explains the rules. The
// steps leave out the regions that stay packed: see packed.go.
type planner struct {
	*cluster.Facts
	in      plan.Input
	opt     plan.Options
	refused map[plan.RegionStore]string // replicas that must not be kept, and why
	winners map[uint64]uint64           // region → the store whose replica the operator wants
	inPart  map[plan.RegionStore]bool   // see plan.Examination.InPart

	alike map[uint64][]plan.Damage // see proofs

	packedCommit mvcc.TS // see withUnsettled
	needs        needs

	// index and examine
	groups []group
	bare   map[uint64][]*plan.PeerReport // region → peers without a range
	splits []*plan.PeerReport            // peers that have yet to apply a split or a merge
	teams  teams

	pieces []piece // sweep

	// transactions
	ev      *answered
	ends    ends
	commits map[string][]plan.LockCommit // by the start key of their piece
	schemas map[mvcc.TS]*plan.Schema     // see schemaAt

	// judge
	pendingReplicas map[uint64]map[uint64]bool // region → stores on which a split will create it
	usedElsewhere   map[*plan.PeerReport]bool  // replicas whose data fill keys outside their region
	leaving         map[*plan.PeerReport]bool  // see leaveMerges

	rests     map[*plan.PeerReport]*rest // replicas whose logs other stores complete
	forgetful map[uint64]bool            // stores whose raft logs have lost entries

	output
}

// output is what act and the steps after it write down.
type output struct {
	actions      map[uint64][]plan.Action // by store
	regions      []plan.RegionPlan
	sourceMerges map[plan.RegionStore]sourceMerge // sources of merges that the plan carries out
	destroyed    map[*plan.PeerReport]bool        // peers that the plan destroys
	ranges       map[uint64]*ranges               // by store: see peersAt
	oldReplicas  map[uint64][]uint64              // store → regions of which it has an old replica
	lacking      map[uint64]bool                  // stores that may have lost data for good
	adopted      map[string][]orphans             // by the start key of their hole
	kept         []plan.KeptReplica               // by mend
	healthy      int
	lastID       uint64 // the last id that the plan gave to a region or peer; 0: none

	// For the loss statement. stale has the pieces of which only an old replica is left, by start
	// key; true: the region went on without it.
	found []loss.Finding
	stale map[string]bool
	// fromLagging are the keys at which a rewind joins the rows of a thinned replica that cannot
	// catch up. joinRows adds them, and safePoint names them if GC has run.
	fromLagging []plan.Span

	txns     []txn.TxnVerdict
	counters *restart.Counters
	reused   []plan.Span // see reusedIDs
	ingested []plan.Span // after T, or maybe so
	ask      map[string]*plan.Question
	optional map[string]bool // ids in ask
	problems []problem.Problem
}

// Make returns the plan for the reports in, and its problems. The result is a pure function of in
// and opt, with the reports in any order. The plan contains the problems, too; apply refuses it if
// Plan.Blocking returns any of them. The plan is nil if the reports do not belong together.
//
// audit.Check tests each plan. If a replica violates an invariant, Make reports the problem
// RefusedCopy and plans again without that replica. So a fault of the planner costs one replica of
// a region, not the whole plan.
func Make(in plan.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	in = in.Sorted()
	p, problems := makeAudited(in, opt)
	if opt.Consistent && opt.ToTS == 0 && p != nil && p.Final && p.Consistency.TS != 0 {
		p, problems = makeAudited(in, opt.At(p.Consistency))
	}
	for _, a := range in.Answers {
		if a.Err != nil {
			return nil, []problem.Problem{
				&problem.ReportMismatch{Store: a.StoreID, Reason: a.Err.Error()}}
		}
	}
	return p, problems
}

func makeAudited(in plan.Input, opt plan.Options) (*plan.Plan, []problem.Problem) {
	in, differences := withDifferences(withNamed(in, opt), opt)
	facts, general := cluster.New(in, opt)
	if facts == nil {
		problem.Sort(general)
		return nil, general
	}
	in, disputes := withoutWrongRecords(facts, in, opt)
	general = slices.Concat(general, differences.problems, disputes.problems)
	in, proofs := withoutFalseGaps(facts, in, opt)
	in, sumsAtT := withThinned(facts, in, opt)
	in = withoutRelocking(in)
	in, packedCommit := withUnsettled(facts, in, opt)
	refused := map[plan.RegionStore]string{}
	for {
		pl := newPlanner(facts, in, opt, maps.Clone(refused))
		pl.alike, pl.packedCommit = proofs.alike, packedCommit
		for _, q := range slices.AppendSeq(sumsAtT, maps.Values(proofs.ask)) {
			pl.ask[q.ID], pl.optional[q.ID] = q, true
		}
		pl.problems = slices.Clone(general)
		pl.found = slices.Concat(differences.choices, disputes.choices)
		p := pl.make()
		if len(pl.needs.regions) > 0 {
			in = in.Unpack(pl.needs.regions)
			continue
		}
		n, found := len(refused), len(pl.found)
		for _, v := range audit.Check(in, p) {
			switch at := (plan.RegionStore{Region: v.Region, Store: v.Store}); {
			case v.Keys != nil:
				pl.lose(*v.Keys, v.Fate, plan.LossUnexplained)
			case v.Lost != nil:
				pl.unnamed(p, v)
			case pl.refused[at] != "" || v.Region == 0:
				// No other replica can be refused: the plan itself is wrong.
				fault := &problem.PlanFault{Fault: problem.Fault{Store: v.Store, Region: v.Region,
					What: v.What}}
				p.Fault(fault)
				return p, append(pl.problems, fault)
			case refused[at] == "":
				refused[at] = v.What
				general = append(general, &problem.RefusedCopy{Store: v.Store, Region: v.Region,
					Reason: v.What})
			}
		}
		if len(refused) > n {
			for at := range refused {
				in = in.Unpack([]uint64{at.Region})
			}
			continue
		}
		if len(pl.found) > found && p.Losses != nil {
			p.Losses = facts.Catalog().OfCluster(pl.found)
			p.Seal()
		}
		return p, pl.problems
	}
}

func newPlanner(f *cluster.Facts, in plan.Input, opt plan.Options,
	refused map[plan.RegionStore]string) *planner {
	inPart := map[plan.RegionStore]bool{}
	for _, at := range opt.Examination.InPart {
		inPart[at] = true
	}
	return &planner{Facts: f, in: in, opt: opt, refused: refused, winners: map[uint64]uint64{},
		inPart:          inPart,
		bare:            map[uint64][]*plan.PeerReport{},
		pendingReplicas: map[uint64]map[uint64]bool{},
		usedElsewhere:   map[*plan.PeerReport]bool{},
		rests:           map[*plan.PeerReport]*rest{},
		forgetful:       map[uint64]bool{},
		schemas:         map[mvcc.TS]*plan.Schema{},
		commits:         map[string][]plan.LockCommit{},
		output: output{healthy: in.Packed.Len(), actions: map[uint64][]plan.Action{},
			oldReplicas:  map[uint64][]uint64{},
			stale:        map[string]bool{},
			adopted:      map[string][]orphans{},
			lacking:      map[uint64]bool{},
			sourceMerges: map[plan.RegionStore]sourceMerge{},
			destroyed:    map[*plan.PeerReport]bool{},
			txns:         []txn.TxnVerdict{}, ask: map[string]*plan.Question{},
			optional: map[string]bool{}}}
}

// completesLogs tells whether replicas take committed entries from the logs of others.
func (pl *planner) completesLogs() bool {
	return !pl.rewind() || pl.heals() || len(pl.opt.Examination.Differences) > 0 ||
		comparesAtT(pl.Facts, pl.opt)
}

// choose finds the replica that serves each key after the repair.
func (pl *planner) choose() {
	if pl.completesLogs() {
		pl.findForgetful()
		pl.completeLogs()
	}
	pl.index()
	pl.overrides()
	pl.examine()
	pl.sweep()
	pl.markPacked()
}

// make returns nil, or a wrong plan, if it needs packed regions.
func (pl *planner) make() *plan.Plan {
	pl.choose()
	if len(pl.needs.regions) > 0 {
		return nil
	}
	var c *plan.Consistency
	if pl.opt.Mend == nil {
		pl.transactions()
		if pl.ends.skewed { // no majority proves anything
			pl.needs.add(pl.in.Packed.In(plan.Span{})...)
		}
		if len(pl.needs.regions) > 0 {
			return nil
		}
		pl.judge()
		pl.act()
		pl.lateRows()
		pl.counters = pl.checkCounters()
		c = pl.consistency()
		pl.jobs(c)
	} else { // transactions span stores that may be running
		pl.mend()
		pl.counters = pl.checkCounters()
	}
	if len(pl.needs.regions) > 0 {
		return nil
	}
	p := pl.finish(c)
	pl.groups, pl.pieces, pl.teams, pl.ends = nil, nil, nil, ends{} // audit.Check needs the memory
	return p
}

func (pl *planner) problem(p problem.Problem) { pl.problems = append(pl.problems, p) }

// rewind tells whether the plan rewinds the stores to a T.
func (pl *planner) rewind() bool { return pl.opt.ToTS != 0 }

// lastTS returns the newest timestamp that the result keeps.
func (pl *planner) lastTS() mvcc.TS { return cmp.Or(pl.opt.ToTS, mvcc.MaxTS) }

// overrides refuses the replicas that the options name, and checks --tombstone and --winner.
func (pl *planner) overrides() {
	for _, t := range pl.opt.Unreadable {
		pl.refused[t] = "values of its rows cannot be read"
	}
	for _, t := range pl.opt.Stuck {
		pl.refused[t] = "it cannot apply its log entries"
	}
	for _, t := range pl.opt.Tombstones {
		if pl.group(t.Region).peerOn(t.Store) == nil {
			pl.problem(&problem.BadOverride{Option: "tombstone", Region: t.Region, Store: t.Store,
				Reason: "there is no live peer of this region on this store"})
			continue
		}
		pl.refused[t] = "--tombstone names it"
	}
	for _, id := range pl.opt.Recreate {
		g := pl.group(id)
		if g == nil || len(g.peers) == 0 {
			pl.problem(&problem.BadOverride{Option: "recreate", Region: id,
				Reason: "no store has a live peer of this region"})
			continue
		}
		for _, p := range g.peers {
			at := plan.RegionStore{Region: id, Store: p.StoreID}
			pl.refused[at] = "--recreate names its region"
		}
	}
	for _, id := range slices.Sorted(maps.Keys(pl.opt.Winners)) {
		s := pl.opt.Winners[id]
		p, why := pl.group(id).peerOn(s), ""
		switch {
		case p == nil:
			why = "there is no live peer of this region on this store"
		case !pl.usable(p):
			why = "this copy cannot be kept: " + pl.whyNot(p)
		default:
			pl.winners[id] = s
			continue
		}
		pl.problem(&problem.BadOverride{Option: "winner", Region: id, Store: s, Reason: why})
	}
}

// newID returns an unused id. It is far above all ids that PD may allocate after its restart. The
// next steps for PD use the same margin.
func (pl *planner) newID() uint64 {
	if pl.lastID == 0 {
		pl.lastID = pl.MaxID() + restart.IDMargin
	}
	pl.lastID++
	return pl.lastID
}

func (g *group) String() string { return fmt.Sprintf("region %d", g.id) }
