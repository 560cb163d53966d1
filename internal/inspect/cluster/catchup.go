package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// This file brings lagging replicas to the index of another replica, without changing their files.
// Cluster.CatchUp gets a Lag for each, and fetches the log entries from the other stores. It sends
// them to the lagging store as a Goal. There Local.catchUp applies them, and answers with a
// CaughtUp.
//
// "Gaps" are records that a replica has applied, and may have lost through damage. Replica.Gaps is
// the reason as a text, and "" for an intact replica. Replica.GapSpans limits the gaps to some
// keys; nil means any key.

// Goal asks a store to apply the entries of a region up to an index. Logs are those of the other
// replicas.
type Goal struct {
	Region, Index uint64
	Logs          []Log
	// Uncommitted also applies entries that no replica knows to be committed.
	Uncommitted bool
}

// Shortfall says why a replica has not reached the index of a Goal. It is zero if it has.
type Shortfall struct {
	// Short is the reason in words. The other fields single out three reasons.
	Short string
	// Conflict: two replicas have committed different entries. Short then usually says so.
	Conflict bool
	// Ingest is set if the reason is an entry that the replica has yet to receive, and whose file
	// it has lost.
	Ingest *problem.IngestFile `json:",omitempty"`
	// OutsideRange: the reason is an entry that writes outside the range of the replica.
	OutsideRange bool `json:",omitempty"`
}

// CaughtUp is a replica after a Goal.
type CaughtUp struct {
	Replica Replica
	Shortfall
	// Born are the replicas that its splits have created. Merged are the regions whose replicas its
	// merges have taken in.
	Born   []Replica `json:",omitempty"`
	Merged []uint64  `json:",omitempty"`
}

// Lag is a replica that is to reach the index of another replica of its region.
type Lag struct {
	// The caller sets the fields up to Uncommitted. Replica, on the store On, is to reach Index.
	// Ahead is the store whose log is tried first.
	On      *Member
	Replica *Replica
	Ahead   *Member
	Index   uint64
	// Uncommitted also applies entries that no replica knows to be committed.
	Uncommitted bool
	// CatchUp sets the other fields.
	Shortfall
	// Fork is set if the other replicas have different entries where its own log has none.
	Fork *Fork
	// Born are the replicas that splits have created. Later calls can ask the store about them.
	// Merged tells that merges have made other replicas of the store tombstones.
	Born   []Replica
	Merged bool
}

// CatchUp applies committed entries to lagging replicas, in memory, and updates each Lag and its
// Replica. The entries come from the replica's own log or from that of another replica. It takes
// two round trips for each LogBudget of entries. It does not rank the replicas again.
func (c *Cluster) CatchUp(ctx context.Context, lags []*Lag) error {
	if len(lags) == 0 {
		return nil
	}
	regions := c.byRegion()
	for len(lags) > 0 {
		logs, err := c.fetchLogs(ctx, lags, regions)
		if err != nil {
			return err
		}
		for i, l := range lags[:len(logs)] {
			l.Fork = findFork(logs[i], l.Replica.Last)
		}
		err = c.Each(ctx, func(ctx context.Context, _ int, m *Member) error {
			var goals []Goal
			var mine []*Lag
			for i, l := range lags[:len(logs)] {
				if l.On == m {
					goals = append(goals,
						Goal{l.Replica.Region.ID, l.Index, logs[i], l.Uncommitted})
					mine = append(mine, l)
				}
			}
			if len(goals) == 0 {
				return nil
			}
			results, err := askCatchUp.Of(ctx, m, goals)
			if err != nil {
				return err
			}
			for i, r := range results {
				mine[i].applyAnswer(r, regions)
			}
			return nil
		})
		if err != nil {
			return err
		}
		lags = lags[len(logs):]
	}
	return nil
}

// applyAnswer copies a store's answer into the lag and its replica, and makes merged replicas
// tombstones. The target of a merge inherits the gaps of the source, and the children of a split
// those of their parent.
func (l *Lag) applyAnswer(r CaughtUp, regions map[uint64][]StoreReplica) {
	p, now := l.Replica, r.Replica
	p.Region, p.State, p.Record = now.Region, now.State, now.Record
	if now.Index > p.Index {
		// The replica has advanced. The old reason for its stop no longer holds, and it may have
		// rows now.
		p.Term, p.Index, p.Stopped, p.Blank = now.Term, now.Index, "", false
	}
	p.Children = append(p.Children, now.Children...)
	l.Shortfall, l.Born, l.Merged = r.Shortfall, r.Born, len(r.Merged) > 0
	for _, id := range r.Merged {
		for _, source := range regions[id] {
			if source.On != l.On {
				continue
			}
			source.State = raftstate.Tombstone
			if source.Gaps != "" {
				p.Gaps, p.GapSpans = source.Gaps, nil
			}
		}
	}
	for i := range l.Born {
		b := &l.Born[i]
		b.Gaps, b.GapSpans, b.Parent = p.Gaps, p.GapSpans, cmp.Or(p.Parent, p.Region.ID)
	}
}

// fetchLogs returns the logs of the other replicas for the first lags, at least for one. The log of
// Lag.Ahead comes first.
func (c *Cluster) fetchLogs(ctx context.Context, lags []*Lag,
	regions map[uint64][]StoreReplica) ([][]Log,
	error) {
	// ranges has the questions for each store, and lagIndexes the position in lags of each
	// question.
	ranges, lagIndexes := map[*Member][]LogRange{}, map[*Member][]int{}
	for i, l := range lags {
		// The fetched log must share an entry with the replica's own log. That log can end before
		// the applied index, because a leader may apply entries before it has logged them.
		id, shared := l.Replica.Region.ID, min(l.Replica.Index, l.Replica.Last)
		for _, p := range regions[id] {
			if p.On != l.On {
				ranges[p.On] = append(ranges[p.On],
					LogRange{Region: id, First: shared, Last: l.Index})
				lagIndexes[p.On] = append(lagIndexes[p.On], i)
			}
		}
	}
	answers := make([][]Log, len(c.Members))
	err := c.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		if len(ranges[m]) > 0 {
			answers[i], err = askLogs.Of(ctx, m, ranges[m])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	// Group the answers by lag. A store answers only its first ranges if they exceed LogBudget, so
	// the result ends before the first lag that lacks an answer.
	out, answered := make([][]Log, len(lags)), len(lags)
	for i, m := range c.Members {
		for n, log := range answers[i] {
			at := lagIndexes[m][n]
			log.Dir, log.on = m.Dir(), m
			if m == lags[at].Ahead {
				out[at] = slices.Insert(out[at], 0, log)
			} else {
				out[at] = append(out[at], log)
			}
		}
		if n := len(answers[i]); n < len(lagIndexes[m]) {
			answered = min(answered, lagIndexes[m][n])
		}
	}
	return out[:answered], nil
}

// catchUpBestReplicas gives the best replica of each region the committed entries that only
// replicas with gaps have. A repair does the same.
//
// For example, an intact replica is at index 90, and a replica with a damaged SST at 100. The
// intact one ranks higher, and gets the entries 91 to 100 from the log of the damaged one.
func (c *Cluster) catchUpBestReplicas(ctx context.Context) error {
	var lags []*Lag
	regions := c.byRegion()
	for _, id := range slices.Sorted(maps.Keys(regions)) {
		all := regions[id]
		usable := slices.DeleteFunc(slices.Clone(all), func(p StoreReplica) bool {
			return !p.hasRows() || p.HasUnknownRows()
		})
		if len(usable) < 2 {
			continue
		}
		best := slices.MaxFunc(usable,
			func(a, b StoreReplica) int { return a.rank(all).Compare(b.rank(all)) })
		if p, index := furthestReplica(best, all); p.Gaps != "" && index > best.Index {
			lags = append(lags, &Lag{On: best.On, Replica: best.Replica, Ahead: p.On, Index: index})
		}
	}
	return c.CatchUp(ctx, lags)
}

// furthestReplica tells whether a region has come further than its best replica. It returns the
// replica that knows of the highest index, and that index. Usually that is a commit index. If no
// replica knows of an entry after best.Index, it returns best and best.Index.
func furthestReplica(best StoreReplica, all []StoreReplica) (StoreReplica, uint64) {
	out, most := best, best.Index
	for _, p := range all {
		index := p.Committed
		// A replica with gaps may rank below best although its log is newer. So all entries that it
		// has applied in memory count, unless they end in an older term.
		if p.Gaps != "" && p.Term >= best.Term {
			index = max(index, p.Index)
		}
		// Skip a replica with another history than best. An earlier repair has continued the region
		// without it (Abandoned), or one log cannot have made both descriptors.
		if index > most && !p.rank(all).Abandoned &&
			report.ConflictOf(&p.Region, &best.Region) == report.NoConflict {
			out, most = p, index
		}
	}
	return out, most
}

// readLogs returns log entries for other replicas. If they are large, it answers only the first
// ranges.
func (l *Local) readLogs(_ context.Context, ranges []LogRange) (out []Log, err error) {
	if l.store.Raft != nil {
		if ranges, err = l.keepFirst(ranges); err != nil {
			return nil, err
		}
	}
	for _, r := range ranges {
		log := Log{Absent: "the raft log cannot be read"}
		if l.store.Raft != nil {
			log, err = ReadLog(l.ownLog, r)
			if errs.Unreadable(err) {
				log.Absent, log.Entries = errs.Reason(err), nil
			} else if err != nil {
				return append(out, log), err
			}
		}
		out = append(out, log)
	}
	return out, nil
}

// keepFirst reads the first ranges in one pass, until they exceed LogBudget, and returns them.
func (l *Local) keepFirst(ranges []LogRange) ([]LogRange, error) {
	var kept []raftlog.Range
	for bytes := 0; len(kept) < len(ranges) && bytes <= LogBudget; {
		r := ranges[len(kept)]
		to := raftlog.After(r.Last)
		size, err := raftlog.SizeOf(l.store.Raft, r.Region, r.First, to)
		if err != nil && !errs.Unreadable(err) {
			return nil, err
		}
		bytes += int(size.Bytes)
		kept = append(kept, raftlog.Range{Region: r.Region, From: r.First, To: to})
	}
	return ranges[:len(kept)], l.store.KeepEntries(kept)
}

// catchUpAll applies committed log entries to lagging replicas, in memory.
func (l *Local) catchUpAll(_ context.Context, goals []Goal) (out []CaughtUp, err error) {
	ph := progress.Begin(l.store.FS, "applying log entries").Items(len(goals), "regions")
	defer ph.End()
	var own []raftlog.Range
	for _, g := range goals {
		applied := raftstate.Derive(nil, l.Region(g.Region).Apply).Applied
		own = append(own, raftlog.Range{Region: g.Region, From: applied, To: math.MaxUint64})
	}
	if err := l.store.KeepEntries(own); err != nil {
		return nil, err
	}
	for _, g := range goals {
		var c CaughtUp
		children, err := l.catchUp(g, &c)
		if errs.Unreadable(err) {
			c.Short, err = err.Error(), nil
		}
		progressErr := ph.Did(1)
		if err := cmp.Or(err, progressErr); err != nil {
			return nil, err
		}
		c.Replica = l.describeReplica(l.Region(g.Region))
		c.Replica.Children, c.Born = children, l.createSplitReplicas(children)
		out = append(out, c)
	}
	return out, nil
}

// createSplitReplicas creates the replicas that splits have cut off, unless the store has records
// of them.
func (l *Local) createSplitReplicas(children []raftstate.Region) (out []Replica) {
	for _, d := range children {
		if _, recorded := l.store.Region(d.ID); !recorded {
			r := scan.Region{ID: d.ID, State: raftstate.RegionLocalState{Region: d},
				Apply: new(raftstate.InitialApplyState())}
			l.changed[d.ID], out = r, append(out, l.describeReplica(r))
		}
	}
	return out
}

// catchUp applies the entries of a goal to one replica, in memory. It returns the regions that the
// entries have split off. If the replica cannot reach the goal, that is no error: out.Short then
// has the reason.
func (l *Local) catchUp(g Goal, out *CaughtUp) (children []raftstate.Region, err error) {
	s, r := l.store, l.Region(g.Region)
	if s.Raft == nil {
		out.Short = "its raft log cannot be read"
		return nil, nil
	}
	raft, err := s.RaftStateOf(r.ID)
	unreadable := errs.Unreadable(err)
	if err != nil && !unreadable {
		return nil, err
	}
	// To follow another log, the replica must know the term of its last applied entry. Without a
	// raft state, that holds in two cases: the replica is new, or that entry is the commit index of
	// its apply state.
	a := r.Apply
	isNew := !unreadable && raftstate.Derive(nil, a).Applied == raftstate.InitLogIndex
	knowsTerm := a != nil && a.CommitIndex == a.AppliedIndex // of its last applied entry
	if raft == nil || unreadable {
		if !isNew && !knowsTerm {
			out.Short = "its raft state cannot be read"
			return nil, nil
		}
		raft = new(raftstate.InitialRaftState()) // as TiKV does for a new replica
	}
	// The own log ends before the applied index, so it cannot be continued.
	if knowsTerm && a.AppliedIndex > raft.LastIndex {
		if r.Apply, raft, err = withEmptyLog(*a, *raft); err != nil {
			return nil, err
		}
	}
	goal := replay.Goal{To: g.Index, Proven: !g.Uncommitted}
	// Collect the logs of the other replicas, and put the own unapplied entries into them. The
	// apply state on disk counts here, because an earlier goal may have applied entries in memory.
	onDisk := r.Apply
	if stored, ok := s.Region(r.ID); ok && stored.Apply != nil {
		onDisk = stored.Apply
	}
	goal.Sources, out.Conflict, err = l.receivedLogs(g, raftstate.Derive(raft, onDisk))
	if err != nil {
		return nil, err
	}
	// Find the steps: the entries that change the region, such as splits and merges. Each log
	// continues where the one before it has ended. If the first log begins too late, the own log
	// bridges the gap.
	course := replay.NewCourse(r)
	first := goal.Sources[:min(1, len(goal.Sources))]
	for _, from := range slices.Concat(first, []replay.Source{l.ownLog}, goal.Sources) {
		err := from.Entries(r.ID, course.End+1, g.Index+1, course.Take)
		if err != nil && !errs.Unreadable(err) {
			return nil, err
		}
	}
	// Without steps, BringTo stops at the first entry that changes the region, and says why.
	if steps := course.Steps(); course.End == g.Index && len(steps) > 0 {
		var sourcesReady bool // the source regions of the merges among the steps
		if out.Merged, sourcesReady, err = course.ApplySources(s, l.changed); err != nil {
			return nil, err
		}
		if sourcesReady {
			goal.Steps = steps
		}
	}
	rp := replay.RegionPlan{Region: r, Raft: raft, Derived: raftstate.Derive(raft, r.Apply)}
	// The batch has what a repair would write to the raft log. Nobody writes it here.
	done, problems, err := replay.BringTo(s, new(raftlog.Batch), &rp, goal)
	if goal.Steps != nil && err == nil {
		rp.Region.State, children = course.At(done.To)
	}
	l.changed[r.ID] = rp.Region
	if err != nil || done.To == g.Index {
		return children, err
	}
	// The replica has not reached the goal. Say why.
	out.Short = whyShort(done.To, problems)
	out.OutsideRange = done.Stopped != nil && done.Stopped.OutsideRegion
	// stop.Lost is a file to ingest that is missing or damaged. Name it only if the entry is beyond
	// the replica's own log.
	if stop := done.Stopped; stop != nil && stop.Lost != nil && stop.Index > raft.LastIndex {
		out.Ingest = &problem.IngestFile{Store: s.Ident.StoreID, Region: r.ID, Index: stop.Index,
			Committed: !g.Uncommitted, File: raftstate.UUIDText(stop.Lost.UUID) + "_….sst",
			Reason: "the file is missing or damaged, and the replica has yet to receive the entry"}
	}
	out.Conflict = out.Conflict || slices.ContainsFunc(problems, func(p problem.Problem) bool {
		_, conflict := p.(*problem.LogConflict)
		return conflict
	})
	return children, nil
}

// withEmptyLog returns the states of a replica after its raft log is emptied and truncated at the
// applied index. Another replica's log can continue from there. A repair does the same if a log has
// lost applied entries. apply.CommitTerm must be the term of the last applied entry.
func withEmptyLog(apply raftstate.RaftApplyState, raft raftstate.RaftLocalState) (
	*raftstate.RaftApplyState, *raftstate.RaftLocalState, error) {
	at := raftstate.TruncatedState{Index: apply.AppliedIndex, Term: apply.CommitTerm}
	apply, err := apply.WithTruncated(at)
	if err != nil {
		return nil, nil, err
	}
	hard := raft.HardState
	hard.Commit = at.Index
	raft, err = raft.With(hard, at.Index)
	return &apply, &raft, err
}

// whyShort says why BringTo has ended at an index.
func whyShort(index uint64, problems []problem.Problem) string {
	for _, p := range slices.Backward(problems) {
		switch p := p.(type) {
		case *problem.ApplyStops:
			return fmt.Sprintf("log entry %d cannot be applied offline: %s", p.Index, p.Reason)
		case *problem.NeedsSnapshot:
			return fmt.Sprintf("its log ends with entry %d, and that of %s begins with entry %d",
				max(p.Applied, p.Last), p.Source, p.First)
		case *problem.LogConflict:
			return fmt.Sprintf("its committed log entry %d differs from that of %s", p.Index,
				p.Source)
		}
	}
	return fmt.Sprintf("no store shows that log entry %d is committed", index+1)
}
