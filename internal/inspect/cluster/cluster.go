package cluster

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Cluster knows which store has the best replica of each range. Nothing that it returns depends on
// the order in which the stores were given.
type Cluster struct {
	// ID is the cluster id; 0 if no store knows it.
	ID uint64
	// Members are the stores, by id.
	Members []*Member
	// Raw is the form of the raw data.
	Raw scan.RawMode

	// perHost is how many stores of one host are asked at the same time.
	perHost int
	// avoided are the replicas that Avoiding has ranked down.
	avoided []report.RegionStore
	// damaged are the stores for Options.AvoidDamaged.
	damaged []*Member
	// readTS is the argument of ForReaderAt; 0: all gaps count.
	readTS mvcc.TS
	lags   lagLists
	// unconfirmed are the flaws of Options.Unconfirmed.
	unconfirmed []Flaw
	unread      []Span // of the Options
	// rankReplicas sets regions, ranges and layers. regions returns all replicas by region id. Few
	// callers need that map, so the first one makes it.
	regions func() map[uint64][]StoreReplica
	// ranges divides the key space, in key order, and has the replicas of each range.
	ranges []RankedRange
	// layers[0] gives each key to its best replica, layers[1] to the second best, and so on.
	layers [][]servedRange
}

// bestLayer is the index in Cluster.layers of the best replicas.
const bestLayer = 0

// Member is a store of a Cluster.
type Member struct {
	rpc.Client
	*Info
}

// StoreReplica is a replica with the store that has it. It can serve the keys of its region, and
// those that splits have cut off in memory.
type StoreReplica struct {
	*Replica
	On *Member
}

// RankedRange is a range with the replicas that have its rows.
type RankedRange struct {
	Span
	// replicas has at most one replica of each store, the best one first.
	replicas []StoreReplica
	// Holders begins with replicas, and adds the other ones of last resort. Nobody may read rows
	// from these, but each committed version that they have is a true one.
	Holders []StoreReplica
}

// Readable returns the replicas from which rows may be read, the best one first.
func (r RankedRange) Readable() []StoreReplica { return r.replicas }

// Ranges divides the key space, in key order.
func (c *Cluster) Ranges() []RankedRange { return c.ranges }

// servedRange is a range with the store that serves it; nil: there is none.
type servedRange struct {
	Span
	on *Member
}

// Options of Open.
type Options struct {
	// Applied reads only the entries that the replicas had applied when they stopped.
	Applied bool
	// InTurn asks the stores of a host one after the other.
	InTurn bool
	// AvoidDamaged reads a range from a damaged store only if the others cannot prove its rows.
	AvoidDamaged bool `json:"-"`
	// Suspects are replicas whose rows differ from those of other replicas. They count as replicas
	// with gaps.
	Suspects map[report.RegionStore]Suspect `json:"-"`
	// Lags has the ranges that the planner suspects of missing the writes after their Since. A read
	// at a later time has the flaw Unreached there, and nowhere else. If Lags is nil, because there
	// is no plan, only a read after the newest commit of a minority has that flaw.
	Lags *plan.Losses `json:"-"`
	// Unproven is for a reader that promises all rows. It has the ranges that the planner cannot
	// prove complete after their Since. If it is set and Lags is nil, each range without a majority
	// of its voters is unproven.
	Unproven *plan.Losses `json:"-"`
	// Unconfirmed are the rows in which replicas differ, and whose winning value may be wrong.
	Unconfirmed []plan.LossRange `json:"-"`
	// Unread are sorted keys that the caller does not expect to read. Their locks are not judged,
	// so they have the flaw Unproven.
	Unread []Span `json:"-"`
}

// Suspect says why the rows of a replica may be wrong.
type Suspect struct {
	Why string
	// Outvoted: the majority contradicts it, so any other replica is better.
	Outvoted bool
}

// Open ranks the replicas of the stores, which must stay open. By default, each replica first
// applies its entire log in memory, as a repair does with the replica that it keeps.
func Open(ctx context.Context, stores []rpc.Client, o Options) (*Cluster, error) {
	c := &Cluster{perHost: len(stores), lags: lagLists{isPlanned: o.Lags != nil,
		suspected: flawsOfLags(o.Lags, Unreached), unproven: flawsOfLags(o.Unproven, Unproven),
		wantsProof: o.Unproven != nil},
		unconfirmed: flawsOfLags(&plan.Losses{Ranges: o.Unconfirmed}, Unconfirmed),
		unread:      o.Unread}
	if o.InTurn {
		c.perHost = rpc.InTurn
	}
	for _, s := range stores {
		c.Members = append(c.Members, &Member{Client: s})
	}
	err := c.Each(ctx, func(ctx context.Context, _ int, m *Member) (err error) {
		q := describeQuery{ApplyLog: !o.Applied, FindBlank: len(stores) > 1}
		if m.Info, err = askDescribe.Of(ctx, m, q); err != nil {
			return err
		}
		// A replica that the caller suspects counts as having gaps at any key.
		for i := range m.Replicas {
			p := &m.Replicas[i]
			if s, ok := o.Suspects[report.RegionStore{Region: p.Region.ID, Store: m.StoreID}]; ok {
				p.Gaps, p.GapSpans, p.outvoted = s.Why, nil, s.Outvoted
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(c.Members, func(a, b *Member) int {
		return cmp.Or(cmp.Compare(a.StoreID, b.StoreID), cmp.Compare(a.Dir(), b.Dir()))
	})
	// All stores must belong to one cluster. A damaged store may not know its cluster id.
	var known *Member
	for _, m := range c.Members {
		c.Raw = max(c.Raw, m.Raw)
		if m.ClusterID == 0 {
			continue
		}
		known = cmp.Or(known, m)
		if known.ClusterID != m.ClusterID {
			return nil, &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: fmt.Sprintf("%s and %s belong to different clusters", known.Dir(), m.Dir()),
				Advice: hint.Words("specify the directories of one cluster")}
		}
		c.ID = m.ClusterID
	}
	if !o.Applied {
		if err := c.catchUpBestReplicas(ctx); err != nil {
			return nil, err
		}
	}
	if o.AvoidDamaged && len(stores) > 1 {
		if _, c.damaged, err = c.askAllFaults(ctx); err != nil {
			return nil, err
		}
	}
	c.rankReplicas()
	return c, nil
}

// Avoiding returns a view of the cluster that reads some replicas only if there is no other one.
func (c *Cluster) Avoiding(replicas []report.RegionStore) *Cluster {
	if len(replicas) == 0 {
		return c
	}
	view := &Cluster{ID: c.ID, Members: c.Members, Raw: c.Raw, perHost: c.perHost,
		avoided: replicas, damaged: c.damaged, lags: c.lags, unconfirmed: c.unconfirmed}
	view.rankReplicas()
	return view
}

// ForReaderAt returns a view of the cluster without the gaps that a reader at t cannot meet.
// Otherwise an outdated replica would rank above a current one in which GC is half done.
func (c *Cluster) ForReaderAt(t mvcc.TS) *Cluster {
	view := &Cluster{ID: c.ID, Members: c.Members, Raw: c.Raw, perHost: c.perHost,
		avoided: c.avoided, damaged: c.damaged, readTS: t, lags: c.lags, unconfirmed: c.unconfirmed}
	for _, m := range c.Members {
		if slices.ContainsFunc(m.Replicas, view.ignoresGapsOf) {
			view.rankReplicas()
			return view
		}
	}
	return c
}

// ignoresGapsOf is false once a merge has added the gaps of another region, and cleared GapSpans.
func (c *Cluster) ignoresGapsOf(p Replica) bool {
	return p.IntactFrom != 0 && p.IntactFrom <= c.readTS && p.GapSpans != nil
}

// Reset takes back all that was applied to some stores in memory, so that they can be opened again.
// It goes on if ctx is cancelled: a repair must never write these entries.
func Reset(ctx context.Context, stores []rpc.Client) error {
	for _, o := range askReset.Try(context.WithoutCancel(ctx), stores, rpc.Empty{}) {
		if o.Err != nil {
			return o.Err
		}
	}
	return nil
}

// Each is rpc.Each for the members. i is the place of m in Members.
func (c *Cluster) Each(ctx context.Context,
	do func(ctx context.Context, i int, m *Member) error) error {
	return rpc.Each(ctx, c.Members, c.perHost, do)
}

// byRegion returns all replicas by region id, in the order of Members.
func (c *Cluster) byRegion() map[uint64][]StoreReplica {
	atLeast := 0
	for _, m := range c.Members {
		atLeast = max(atLeast, len(m.Replicas))
	}
	out := make(map[uint64][]StoreReplica, atLeast)
	for _, m := range c.Members {
		for i := range m.Replicas {
			if p := &m.Replicas[i]; p.Region.ID != 0 {
				out[p.Region.ID] = append(out[p.Region.ID], StoreReplica{p, m})
			}
		}
	}
	return out
}

// hasRows tells whether a replica has any rows that clients could read.
func (r *Replica) hasRows() bool { return !r.Witness && r.State != raftstate.Unavailable }

// HasUnknownRows tells whether nobody knows which rows a replica has. TiKV deletes the old rows
// before it applies a snapshot.
func (r *Replica) HasUnknownRows() bool { return r.State == raftstate.Applying || r.NoApplyState }

// rank returns the facts by which package report compares p with other replicas. all are the
// replicas of its region.
//
// A replica is a last resort if its rows are unknown, or if a recovery may have created it empty
// (Blank). It is abandoned if another replica shows that an earlier repair has continued the region
// without it.
func (p StoreReplica) rank(all []StoreReplica) report.Rank {
	lastResort := p.HasUnknownRows() || p.Blank
	abandoned := slices.ContainsFunc(all, func(o StoreReplica) bool {
		return report.Outlived(&p.Region, &o.Region)
	})
	return report.Rank{StoreID: p.On.StoreID, Region: &p.Region, LastResort: lastResort,
		Gaps: p.Gaps != "", Outvoted: p.outvoted, Term: p.Term, Index: p.Index,
		Abandoned: abandoned}
}

// rankReplicas orders the replicas of each range with report.RankSpans, and sets regions, ranges
// and layers. A replica of last resort is used only if it is the best one of its range.
func (c *Cluster) rankReplicas() {
	regions := c.byRegion()
	ranks, replicas := make([]report.Rank, 0, len(regions)), make([]StoreReplica, 0, len(regions))
	for _, m := range c.Members {
		for i := range m.Replicas {
			p := StoreReplica{&m.Replicas[i], m}
			if !p.hasRows() {
				continue
			}
			if c.ignoresGapsOf(*p.Replica) {
				p.Replica = new(*p.Replica)
				p.Gaps, p.GapSpans = "", nil
			}
			r := p.rank(regions[p.Region.ID])
			if slices.Contains(c.avoided, report.RegionStore{Region: p.Region.ID,
				Store: m.StoreID}) {
				// Rank an avoided replica like one that is damaged and contradicts the majority.
				r.Gaps, r.Outvoted = true, true
			}
			ranks, replicas = append(ranks, r), append(replicas, p)
			// The replica also has the rows of the regions that it has split off in memory. They
			// compete for their ranges with the id and the rank of their parent.
			for _, child := range p.Children {
				child.ID = p.Region.ID
				r.Region, r.Unsplit = &child, true
				ranks, replicas = append(ranks, r), append(replicas, p)
			}
		}
	}
	// List the replicas of each range, the best first, and at most one of each store.
	depth, spans := 1, report.RankSpans(ranks)
	c.regions, c.ranges = sync.OnceValue(c.byRegion), make([]RankedRange, 0, len(spans))
	for _, s := range spans {
		r := RankedRange{Span: scan.SpanOf(s.Start, s.End)}
		usable := 0
		for n, i := range s.Replicas {
			onSameStore := func(o StoreReplica) bool { return o.On == replicas[i].On }
			if !slices.ContainsFunc(r.Holders, onSameStore) {
				r.Holders = append(r.Holders, replicas[i])
				usable += replicastate.Btoi(n == 0 || !ranks[i].LastResort)
			}
		}
		r.replicas = r.Holders[:usable:usable] // those of last resort rank last
		c.preferIntactStore(r)
		c.ranges, depth = append(c.ranges, r), max(depth, len(r.replicas))
	}
	// Layer 0 has the store with the best replica of each range, layer 1 that with the second best,
	// and so on. Neighbouring ranges on the same store become one part.
	c.layers = make([][]servedRange, depth)
	for layer := range c.layers {
		var parts []servedRange
		for _, r := range c.ranges {
			p := servedRange{Span: r.Span}
			if layer < len(r.replicas) {
				p.on = r.replicas[layer].On
			}
			if n := len(parts) - 1; n >= 0 && parts[n].on == p.on {
				parts[n].End = p.End
			} else {
				parts = append(parts, p)
			}
		}
		c.layers[layer] = parts
	}
}

// Chunk is a part of a span that one store serves.
type Chunk struct {
	Span
	// Of is the place of that span in the list from which the chunk was made.
	Of int
	// Size is that of the SSTs that end in the chunk. Only Cut sets it.
	Size int64

	on *Member
}

// chunks divides spans by the stores that serve them in a layer. Layer 0 has the best replicas. It
// leaves out the keys for which the layer has no replica.
func (c *Cluster) chunks(layer int, spans ...Span) (out []Chunk) {
	for i, s := range spans {
		for _, p := range keyrange.Overlapping(c.layers[layer], s) {
			if p.on != nil {
				out = append(out, Chunk{Span: p.Within(s), Of: i, on: p.on})
			}
		}
	}
	return out
}

// spansOn returns the spans of the chunks that a store serves, and their places in chunks.
func spansOn(m *Member, chunks []Chunk) (spans []Span, places []int) {
	for i, k := range chunks {
		if k.on == m {
			spans, places = append(spans, k.Span), append(places, i)
		}
	}
	return spans, places
}

// scatter asks each store once about all its chunks, and returns one answer for each chunk.
func scatter[A any](ctx context.Context, c *Cluster, chunks []Chunk,
	question func(context.Context, *Member, []Span) ([]A, error)) ([]A, error) {
	out := make([]A, len(chunks))
	err := c.Each(ctx, func(ctx context.Context, _ int, m *Member) error {
		spans, places := spansOn(m, chunks)
		if len(spans) == 0 {
			return nil
		}
		answers, err := question(ctx, m, spans)
		if err != nil {
			return err
		}
		for i, a := range answers {
			out[places[i]] = a
		}
		return nil
	})
	return out, err
}

// Newest returns the newest commit of all stores. ok is false if damage may hide a newer one.
func (c *Cluster) Newest() (t mvcc.TS, ok bool) {
	ok = true
	for _, m := range c.Members {
		t, ok = max(t, m.Newest), ok && !m.NewestHidden
	}
	return t, ok
}

// Source returns a hash of the files from which the ranges are read.
func (c *Cluster) Source() uint64 {
	h := fnv.New64a()
	for _, k := range c.chunks(bestLayer, scan.SpanOf(nil, nil)) {
		fmt.Fprintf(h, "%x %x %d %d\n", []byte(k.Start), []byte(k.End), k.on.StoreID, k.on.Files)
	}
	for _, m := range c.Members {
		fmt.Fprintln(h, m.StoreID, m.Files)
	}
	return h.Sum64()
}

// Damage returns the damage that all stores have met so far.
func (c *Cluster) Damage(ctx context.Context) (all Damage, err error) {
	each := make([]Damage, len(c.Members))
	err = c.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		each[i], err = askDamage.Of(ctx, m, rpc.Empty{})
		return err
	})
	for _, d := range each {
		all.Any, all.HidesRows = all.Any || d.Any, cmp.Or(all.HidesRows, d.HidesRows)
	}
	return all, err
}
