package replay

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The newest writes of a stopped store may be only in its raft logs. ReadAhead makes them visible
// to readers, and changes none of the store's files. It goes through each log twice. First a Course
// finds the splits, merges and conf changes, and how far the log can be followed. Then the writes
// are applied to the store's view, those of a merge's source before those of its target.

// Course follows the descriptor of a region through the log entries after its applied index.
//
// The descriptor is the region's range, epoch and peers. Pass the entries to Take in order; that
// changes no data. At then gives the descriptor at any index up to End.
type Course struct {
	// End is the last entry that Take has accepted.
	End uint64
	// Stop says why Take has refused the next entry; "" if it has refused none.
	Stop string

	// start is the replica at its applied index.
	start scan.Region
	log   *raftstate.Follower
	// changes are the entries that change the descriptor, in index order. Take appends them.
	changes []regionChange
}

// regionChange is an entry that changes the descriptor.
type regionChange struct {
	replicastate.RegionStep
	// state is the peer state after the entry. children are the regions that it splits off.
	state    raftstate.PeerState
	children []raftstate.Region
	// merge and entry are set only for a CommitMerge: its command, and the encoded entry.
	merge *raftstate.Admin
	entry []byte
}

// NewCourse begins at the applied index of a replica.
func NewCourse(r scan.Region) *Course {
	applied := raftstate.Derive(nil, r.Apply).Applied
	return &Course{start: r, End: applied, log: raftstate.NewFollower(r.State, applied)}
}

// Take advances the course if e is the entry End+1, and ignores all other entries. If it does not
// understand e, it sets Stop. It always returns nil; the result lets it serve as a callback.
func (c *Course) Take(e raftstate.Entry) error {
	if e.Index != c.End+1 || c.Stop != "" {
		return nil
	}
	cmd, err := c.log.Next(e)
	switch {
	case err != nil:
		c.Stop = fmt.Sprintf("it does not decode: %v", err)
		return nil
	case !cmd.Understood():
		c.Stop = cmd.WhyNotUnderstood()
		return nil
	case !cmd.Changes():
		// The entry leaves the descriptor and the peer state as they are.
		c.End++
		return nil
	}
	// Without an admin command, the entry is the conf change by which raft leaves a joint
	// configuration.
	change := regionChange{Index: e.Index, Type: raftstate.AdminChangePeerV2}
	if cmd.Admin != nil {
		change.Type = cmd.Admin.Type
	}
	if change.Type == raftstate.AdminCommitMerge {
		change.merge, change.entry = cmd.Admin, slices.Clone(e.Raw)
	}
	change.Region, change.state, change.children = c.log.Region, c.log.State, cmd.Children
	c.changes, c.End = append(c.changes, change), e.Index
	return nil
}

// At returns the state of the region after the entry at index, and the regions that splits have cut
// off until then. The state has no Raw if an entry has changed it.
func (c *Course) At(index uint64) (state raftstate.RegionLocalState, children []raftstate.Region) {
	state = c.start.State
	for _, change := range c.changes {
		if change.Index <= index {
			state = raftstate.RegionLocalState{State: change.state, Region: change.Region}
			children = append(children, change.children...)
		}
	}
	return state, children
}

// Steps returns the entries that change the descriptor, by index.
func (c *Course) Steps() map[uint64]replicastate.RegionStep {
	steps := map[uint64]replicastate.RegionStep{}
	for _, change := range c.changes {
		steps[change.Index] = change.RegionStep
	}
	return steps
}

// Ahead is a replica to which ReadAhead has applied log entries.
type Ahead struct {
	// State and Children are those of Course.At, after the last applied entry.
	State    raftstate.RegionLocalState
	Children []raftstate.Region
	// Stopped is the first entry that is left out; nil if the log is applied to its end.
	Stopped *Stop
}

// ReadAhead applies the unapplied log entries of all live regions on top of the store's view, as a
// repair does with the replica that it keeps. It moves the apply states in s.Regions, and leaves
// the descriptors there alone. The result has the replicas with unapplied entries, by region id.
func ReadAhead(s *scan.Store) (map[uint64]*Ahead, error) {
	ph := progress.Begin(s.FS, "applying log entries").Items(len(s.Regions), "regions")
	defer ph.End()
	a := readAhead{s: s, logs: map[uint64]*unappliedLog{}, idle: map[uint64]idleReplica{},
		done: map[uint64]*Ahead{}}
	var ids []uint64
	// Read the log of each replica that has all its data, but apply nothing yet.
	for i := range s.Regions {
		r := &s.Regions[i]
		st := r.State.State
		own, _ := r.State.Region.PeerOn(s.Ident.StoreID)
		hasAllData := st == raftstate.Normal || st == raftstate.Merging
		if !r.Live() || r.ApplyErr != nil || own.IsWitness || !hasAllData {
			continue
		}
		raft, err := s.RaftStateOf(r.ID)
		if errs.Unreadable(err) { // that costs only the unapplied entries of this replica
			s.Met(err)
			a.done[r.ID] = &Ahead{State: r.State, Stopped: &Stop{
				Index:  raftstate.Derive(nil, r.Apply).Applied + 1,
				Reason: "the raft state is damaged"}}
			continue
		} else if err != nil {
			return nil, err
		}
		ids = append(ids, r.ID)
		if d := raftstate.Derive(raft, r.Apply); d.Last <= d.Applied {
			a.idle[r.ID] = idleReplica{r, raft}
			continue
		}
		l := newUnappliedLog(s, r, raft)
		if err := l.follow(l.plan.Derived.Last); err != nil {
			return nil, err
		}
		a.logs[r.ID] = l
	}
	// A merge can change the end of its source's log, so complete all logs before any is applied.
	for _, id := range ids {
		if l := a.logs[id]; l != nil {
			if err := a.addMergeEntries(l); err != nil {
				return nil, err
			}
		}
	}
	for _, id := range ids {
		if l := a.logs[id]; l != nil {
			if err := a.apply(l); err != nil {
				return nil, err
			}
		}
		if err := ph.Did(1); err != nil {
			return nil, err
		}
	}
	return a.done, nil
}

// readAhead is one call of ReadAhead. Its maps are by region id.
type readAhead struct {
	s *scan.Store
	// logs has the replicas with unapplied entries, and the sources of merges.
	logs map[uint64]*unappliedLog
	// idle has the replicas that have applied their own logs: nearly all of a large store. An
	// unappliedLog takes over a kilobyte, so they get one only if a merge needs it.
	idle map[uint64]idleReplica
	// done is the result. apply adds a replica when it begins, so that no log is applied twice.
	done map[uint64]*Ahead
}

type idleReplica struct {
	region *scan.Region
	raft   *raftstate.RaftLocalState
}

// unappliedLog holds the unapplied entries of one replica.
type unappliedLog struct {
	region *scan.Region
	// plan.Derived has the applied, commit and last index. applyLog advances the applied one.
	plan RegionPlan
	// view reads the entries: the replica's own, and after endWith also those of a merge.
	view logView
	// follow sets last and course. last is the index to reach. course ends earlier if an entry is
	// missing or not understood.
	last   uint64
	course *Course
}

// newUnappliedLog returns the log of a replica. It has no entries before follow or endWith.
func newUnappliedLog(s *scan.Store, r *scan.Region, raft *raftstate.RaftLocalState) *unappliedLog {
	return &unappliedLog{region: r, view: ownLog(s, r.ID),
		plan: RegionPlan{Region: *r, Raft: raft, Derived: raftstate.Derive(raft, r.Apply)}}
}

// follow reads the entries up to last into a new course, without applying them. Entries that cannot
// be read become damage of the store.
func (l *unappliedLog) follow(last uint64) error {
	l.last, l.course = last, NewCourse(*l.region)
	if last <= l.course.End {
		return nil
	}
	err := l.view.eachEntry(l.course.End+1, last+1, l.course.Take)
	if errs.Unreadable(err) {
		l.view.store.Met(err)
		err = nil
	}
	if l.course.End < last && l.course.Stop == "" {
		l.course.Stop = "the entry is missing"
	}
	return err
}

// addMergeEntries completes the logs of the regions that are merged into target, the "sources". A
// CommitMerge entry carries the last entries of its source. If the merge is committed, they replace
// the end of the source's own log. That log may end too early, or have other entries there.
func (a *readAhead) addMergeEntries(target *unappliedLog) error {
	for _, change := range target.course.changes {
		source := a.sourceOf(target, change)
		if source == nil {
			continue
		}
		if err := source.endWith(&replicastate.MergeEntries{Entry: change.entry},
			change.merge.Commit); err != nil {
			return err
		}
	}
	return nil
}

// endWith follows the log up to last, with the entries that a merge carries.
func (l *unappliedLog) endWith(merge *replicastate.MergeEntries, last uint64) error {
	list, err := mergeEntries(l.view.store, l.region.ID, merge)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		// Read the own log up to lastShared, and the list after it.
		l.view.src, l.view.lastShared = &ListSource{Region: l.region.ID, List: list},
			list[0].Index-1
	}
	return l.follow(last)
}

// sourceOf returns the log of the region that an entry merges in. It returns nil if the entry is no
// merge, if it may be uncommitted, or if the store has no data of that region.
func (a *readAhead) sourceOf(target *unappliedLog, change regionChange) *unappliedLog {
	if change.merge == nil || change.merge.Source == nil {
		return nil
	}
	committed := change.Index <= target.plan.Derived.Committed || a.s.OnlyVoterHere(*target.region)
	if !committed {
		return nil
	}
	id := change.merge.Source.ID
	if idle, ok := a.idle[id]; ok && a.logs[id] == nil {
		a.logs[id] = newUnappliedLog(a.s, idle.region, idle.raft)
	}
	return a.logs[id]
}

// apply applies a log, after the logs of the regions that it merges in.
func (a *readAhead) apply(l *unappliedLog) error {
	if a.done[l.region.ID] != nil || l.last <= l.plan.Derived.Applied {
		return nil
	}
	out := &Ahead{}
	a.done[l.region.ID] = out
	// Stop before the first merge whose source cannot reach the commit index of that merge.
	limit, why := l.course.End, l.course.Stop
	for _, change := range l.course.changes {
		if change.merge == nil {
			continue
		}
		source := a.sourceOf(l, change)
		if source != nil {
			if err := a.apply(source); err != nil {
				return err
			}
		}
		if source == nil || source.plan.Derived.Applied < change.merge.Commit {
			limit = change.Index - 1
			// The merge itself changes no row. So the stop is reported only if entries follow it.
			if change.Index < l.last {
				why = "it is a merge that this store cannot finish alone"
			}
			break
		}
	}
	l.view.steps = l.course.Steps()
	applied, err := applyLog(a.s, &l.plan, l.view, limit)
	out.Stopped = applied.Stopped
	if out.Stopped == nil && why != "" {
		out.Stopped = &Stop{Index: limit + 1, Reason: why}
	}
	l.region.Apply = l.plan.Region.Apply
	out.State, out.Children = l.course.At(applied.To)
	return err
}
