package faults

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// This file is a model of TiKV's start. It uses the decoders of the product, and none of its
// decisions. Each region elects the worst leader that raft allows, and its replicas catch up.

// slot is the place of a record. The key has no data prefix.
type slot struct{ cf, key string }

func (s slot) String() string { return fmt.Sprintf("%s %X", s.cf, s.key) }

func (s slot) in(r raftstate.Region) bool {
	return s.key >= string(r.StartKey) && (len(r.EndKey) == 0 || s.key < string(r.EndKey))
}

// node is a store in memory.
type node struct {
	*scan.Store
	id       uint64
	records  map[slot]string
	replicas map[uint64]*replica
	logs     map[uint64]*raftLog // also of regions that a split has yet to create
	tombs    map[uint64]bool
}

type replica struct {
	raftstate.Region
	applied uint64
}

type raftLog struct {
	entries                map[uint64]raftstate.Entry
	last, lastTerm, commit uint64
}

func newLog() *raftLog {
	return &raftLog{last: raftstate.InitLogIndex, lastTerm: raftstate.InitLogTerm}
}

func (l *raftLog) compare(o *raftLog) int {
	return cmp.Or(cmp.Compare(l.lastTerm, o.lastTerm), cmp.Compare(l.last, o.last))
}

// load reads a store. It fails where TiKV would stop.
func load(fs fsys.FS, dir string) (_ *node, err error) {
	s, err := scan.Open(fs, dir, scan.Options{})
	if err != nil {
		return nil, err
	}
	n := &node{Store: s, id: s.Ident.StoreID, records: map[slot]string{},
		replicas: map[uint64]*replica{}, logs: map[uint64]*raftLog{}, tombs: map[uint64]bool{}}
	err = cmp.Or(n.loadRecords(), n.loadLogs(), n.loadRegions())
	if damage := s.Damage(); err == nil && len(damage) > 0 {
		err = fmt.Errorf("%s: %+v", damage[0].Name(), damage[0])
	}
	if err == nil && s.Layout.HasPanicMark {
		err = errors.New("it is fenced")
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return n, nil
}

func (n *node) loadRecords() error {
	for _, cf := range dataFamilies {
		v, err := n.DB.CF(cf).NewStream([]byte("z"), nil, nil)
		if err != nil {
			return err
		}
		for ok := v.First(); ok && err == nil; ok = v.Next() {
			var value []byte
			value, err = n.Value(cf, v.Kind(), v.User(), v.Value())
			n.records[slot{cf, string(v.User()[1:])}] = string(value)
		}
		if err := errors.Join(err, v.Err(), v.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) loadLogs() error {
	ids, err := n.Raft.Regions()
	if err != nil {
		return err
	}
	for _, id := range ids {
		st, err := n.RaftStateOf(id)
		if err != nil {
			return err
		}
		if st == nil || st.LastIndex == 0 {
			continue
		}
		l := newLog()
		l.entries = map[uint64]raftstate.Entry{}
		l.last, l.commit = st.LastIndex, st.HardState.Commit
		first := uint64(0) // TiKV reads no entry that it has truncated
		if r, ok := n.Region(id); ok && r.Live() && r.Apply != nil {
			first = raftstate.Derive(st, r.Apply).Truncated.Index + 1
		}
		if err := n.Raft.Entries(id, first, l.last+1, func(e raftstate.Entry) (err error) {
			l.lastTerm = e.Term
			l.entries[e.Index], err = raftstate.ParseEntry(bytes.Clone(e.Raw))
			return err
		}); err != nil {
			return err
		}
		n.logs[id] = l
	}
	return nil
}

func (n *node) loadRegions() error {
	for _, r := range n.Regions {
		n.tombs[r.ID] = r.State.State == raftstate.Tombstone
		if !r.Live() {
			continue
		}
		raft, err := n.RaftStateOf(r.ID)
		if err != nil {
			return err
		}
		broken, err := n.StartCheck(r, raft)
		for _, v := range broken {
			if v.Consequence != raftstate.StopsOldLines {
				err = v
			}
		}
		if err != nil {
			return err
		}
		d := raftstate.Derive(raft, r.Apply)
		n.replicas[r.ID] = &replica{r.State.Region, d.Applied}
		l := n.log(r.ID)
		if r.State.State == raftstate.Applying {
			if err := n.takeSnapshot(r); err != nil {
				return err
			}
			// TiKV keeps a log that has gone on from the snapshot (recover_from_applying_state).
			if raft == nil || raft.HardState.Commit < d.Applied {
				*l = raftLog{last: d.Applied}
			}
		}
		// TiKV takes applied entries that are missing at the start of a log for compacted.
		compacted := d.Truncated.Index
		for len(l.entries) > 0 && compacted < d.Applied && l.entries[compacted+1].Index == 0 {
			compacted++
		}
		l.commit = min(d.Commit, l.last)
		if l.last <= d.Truncated.Index {
			l.lastTerm = d.Truncated.Term
		} else if uint64(len(l.entries)) != l.last-compacted {
			return fmt.Errorf("the log of region %d has a hole", r.ID)
		}
	}
	return nil
}

// takeSnapshot verifies the files of a snapshot. The rows are in the store already: see
// receiveSnapshot.
func (n *node) takeSnapshot(r scan.Region) error {
	all, err := pending.Snapshots(n.Store)
	why := "it is missing"
	for _, sn := range all {
		if sn.Received && sn.Key == raftstate.AppliedSnapshot(r.ID, r.Apply) {
			why, err = sn.Incomplete(context.Background(), true, func(int64) {})
		}
	}
	if err == nil && why != "" {
		err = fmt.Errorf("the snapshot of region %d: %s", r.ID, why)
	}
	return err
}

func (n *node) log(region uint64) *raftLog {
	if n.logs[region] == nil {
		n.logs[region] = newLog()
	}
	return n.logs[region]
}

// world is a cluster that runs.
type world struct {
	nodes   []*node
	leaders map[uint64]*node
}

// start lets all replicas apply all that they can.
func start(fs fsys.FS, dirs []string) (*world, error) {
	w := &world{leaders: map[uint64]*node{}}
	for _, dir := range dirs {
		n, err := load(fs, dir)
		if err != nil {
			return nil, fmt.Errorf("%s does not start: %w", dir, err)
		}
		defer n.Close()
		w.nodes = append(w.nodes, n)
	}
	// A replica stands for no election while it has committed conf changes to apply.
	for _, next := range []entrySource{w.nextCommitted, w.next} {
		if err := w.applyAll(next); err != nil {
			return nil, err
		}
	}
	return w, nil
}

// entrySource returns the entry that a replica applies next; false if there is none.
type entrySource func(*node, *replica) (raftstate.Entry, bool)

// applyAll lets the replicas apply entries until none has any left.
func (w *world) applyAll(next entrySource) error {
	for moved := true; moved; {
		moved = false
		for _, n := range w.nodes {
			for _, id := range slices.Sorted(maps.Keys(n.replicas)) {
				for n.replicas[id] != nil {
					e, ok := next(n, n.replicas[id])
					if !ok {
						break
					}
					if err := w.apply(n, n.replicas[id], e); err != nil {
						return fmt.Errorf("store %d stops at entry %d of region %d: %w", n.id,
							e.Index, id, err)
					}
					moved = true
				}
			}
		}
	}
	return nil
}

// leader returns the voter with the shortest log that a majority elects; nil if there is none. A
// store without a replica and without a tombstone creates an empty replica, which votes.
func (w *world) leader(region uint64) *node {
	if n := w.leaders[region]; n != nil {
		return n
	}
	var worst *node
	for _, n := range w.nodes {
		r := n.replicas[region]
		if r == nil {
			continue
		}
		voters, votes, candidate := 0, 0, false
		for _, p := range r.Peers {
			if p.Role == raftstate.Learner {
				continue
			}
			voters, candidate = voters+1, candidate || p.StoreID == n.id
			for _, o := range w.nodes {
				if o.id == p.StoreID && !o.tombs[region] && o.listens(n, r) &&
					o.log(region).compare(n.log(region)) <= 0 {
					votes++
				}
			}
		}
		if candidate && 2*votes > voters &&
			(worst == nil || n.log(region).compare(worst.log(region)) < 0) {
			worst = n
		}
	}
	w.leaders[region] = worst
	return worst
}

// listens tells whether a store takes messages of the replica r of another store.
func (n *node) listens(from *node, r *replica) bool {
	own := n.replicas[r.ID]
	if own == nil || own.Epoch.ConfVer <= r.Epoch.ConfVer {
		return true
	}
	_, listed := own.PeerOn(from.id)
	return listed
}

// follows tells whether the leader of a region has a replica among its peers.
func (w *world) follows(n *node, r *replica) bool {
	leader := w.leader(r.ID)
	if leader == nil {
		return false
	}
	if leader.replicas[r.ID] == nil { // it has merged the region
		return true
	}
	own, _ := r.PeerOn(n.id)
	listed, _ := leader.replicas[r.ID].PeerOn(n.id)
	return own.ID == listed.ID
}

// nextCommitted is the entrySource of a replica without a leader.
func (w *world) nextCommitted(n *node, r *replica) (raftstate.Entry, bool) {
	own, has := n.log(r.ID).entries[r.applied+1]
	return own, has && own.Index <= n.log(r.ID).commit
}

// next is the entrySource of a cluster that runs. Raft takes an entry from the replica's own log if
// it is committed there, or if the leader's entry has the same term.
func (w *world) next(n *node, r *replica) (raftstate.Entry, bool) {
	if own, committed := w.nextCommitted(n, r); committed {
		return own, true
	}
	own, has := n.log(r.ID).entries[r.applied+1]
	if !w.follows(n, r) {
		return own, false
	}
	leader := w.leader(r.ID).log(r.ID)
	// The leader goes on from the end of the log, even if more is applied, or sends a snapshot.
	if _, continues := leader.entries[min(r.applied, n.log(r.ID).last)+1]; !continues {
		return own, false
	}
	sent, ok := leader.entries[r.applied+1]
	if ok && has && own.Term == sent.Term {
		return own, true
	}
	return sent, ok
}

func (w *world) apply(n *node, r *replica, e raftstate.Entry) error {
	cmd, err := raftstate.Decode(e)
	r.applied++
	if err != nil {
		return err
	}
	checks := raftstate.EpochCheck{Version: true}
	if cmd.Admin != nil {
		checks = cmd.Admin.Type.Checks()
	}
	at, _ := cmd.Epoch()
	if checks.Version && at.Version != r.Epoch.Version ||
		checks.ConfVer && at.ConfVer != r.Epoch.ConfVer {
		return nil
	}
	for _, q := range cmd.Requests {
		switch q.Op {
		case raftstate.OpPut:
			n.records[slot{q.CF, string(q.Key)}] = string(q.Value)
		case raftstate.OpDelete:
			delete(n.records, slot{q.CF, string(q.Key)})
		case raftstate.OpIngest:
			if at == r.Epoch {
				err = cmp.Or(err, n.ingest(q.SST, n.records))
			}
		default:
			err = fmt.Errorf("the model lacks the request %v", q.Op)
		}
	}
	if cmd.Admin == nil {
		return err
	}
	if cmd.Admin.Type == raftstate.AdminCommitMerge {
		if err := w.finishSource(n, e, cmd.Admin); err != nil {
			return err
		}
	}
	var children []raftstate.Region
	r.Region, _, children = r.After(raftstate.Normal, cmd.Admin)
	for _, c := range children {
		if n.replicas[c.ID] == nil && !n.tombs[c.ID] {
			n.replicas[c.ID] = &replica{c, raftstate.InitLogIndex}
		}
	}
	return nil
}

// finishSource brings the source of a merge to its last entry, and deletes it.
func (w *world) finishSource(n *node, merge raftstate.Entry, a *raftstate.Admin) error {
	id, carried, err := raftstate.MergeEntries(merge)
	if err != nil {
		return err
	}
	source := n.replicas[id]
	if source == nil {
		return fmt.Errorf("it has no replica of region %d to merge", id)
	}
	for source.applied < a.Commit {
		e, ok := n.log(id).entries[source.applied+1]
		for _, c := range carried {
			if c.Index == source.applied+1 {
				e, ok = c, true
			}
		}
		if !ok {
			return fmt.Errorf("it lacks entry %d of region %d", source.applied+1, id)
		}
		if err := w.apply(n, source, e); err != nil {
			return err
		}
	}
	delete(n.replicas, id)
	return nil
}

// ingest adds the records of a file in import/ to some records.
func (n *node) ingest(m *raftstate.SST, to map[slot]string) error {
	files, err := pending.Imports(n.Store)
	i := slices.IndexFunc(files, func(f pending.Import) bool { return f.Holds(m) })
	if i < 0 {
		return cmp.Or(err, errors.New("the file to ingest is missing"))
	}
	r, err := sst.Open(n.FS, files[i].Path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
	if err != nil {
		return err
	}
	it := r.NewIter()
	for ok := it.First(); ok; ok = it.Next() {
		to[slot{m.CF, string(it.Key().User[1:])}] = string(it.Value())
	}
	return errors.Join(it.Close(), r.VerifyChecksums(), r.Close())
}
