package quorum

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// version is one Put or Delete record of one key.
type version struct {
	key    string // user key
	commit mvcc.TS
}

func (v version) String() string { return fmt.Sprintf("%X@%d", v.key, v.commit) }

// write is what a version says, as far as its record does: the value of a Put without a short one
// is compared by reading it.
type write struct {
	kind  byte
	start mvcc.TS
}

// held is what one store holds of one live region: read from its files and its log alone, without
// the planner.
type held struct {
	store  uint64
	region raftstate.Region
	// data are the versions in the region's range, pending those that TiKV will apply from the log
	// above the applied index when it commits them: their header has the region's version. Of the
	// pending, committed are known to be committed here.
	data, pending, committed map[version]write
	// seen are the versions of all entries above applied, whatever becomes of them.
	seen     map[version]write
	version  uint64 // of the store's own record; region may be what another replica knows
	splits   bool   // a split waits in the log
	derived  raftstate.Derived
	lastTerm uint64
}

// holdings reads every live region of a store.
func holdings(t testing.TB, s *scan.Store) []*held {
	t.Helper()
	var out []*held
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		h := &held{store: s.Ident.StoreID, region: r.State.Region,
			version: r.State.Region.Epoch.Version, data: map[version]write{},
			pending: map[version]write{}, committed: map[version]write{}, seen: map[version]write{}}
		lower, upper := r.Bounds()
		v, err := s.DB.CF(scan.CFWrite).NewStream(lower, upper, nil)
		must(t, err)
		for ok := v.First(); ok; ok = v.Next() {
			if at, w, ok := versionOf(t, v.User(), v.Value()); ok {
				h.data[at] = w
			}
		}
		must(t, v.Err())
		must(t, v.Close())
		raft, err := s.RaftStateOf(r.ID)
		must(t, err)
		h.derived = raftstate.Derive(raft, r.Apply)
		terms := &raftlog.Terms{Store: s.Raft, Region: r.ID}
		h.lastTerm, _ = h.derived.TermOf(h.derived.Last, terms.Term)
		must(t, terms.Err)
		h.followUnapplied(t, s, r)
		out = append(out, h)
	}
	return out
}

// logged returns the versions in all entries that the files of the raft log still have, also in
// compacted ones. A repair may serve them, and need not.
func logged(t testing.TB, s *scan.Store) map[version]write {
	t.Helper()
	past, err := raftlog.History(s.Raft)
	must(t, err)
	h := &held{seen: map[version]write{}}
	for _, list := range past.Runs {
		for _, run := range list {
			err := run.Entries(run.First, run.Last+1, func(e raftstate.Entry) error {
				cmd, err := raftstate.Decode(e)
				if err != nil {
					return err
				}
				return h.see(t, e, cmd)
			})
			if !errs.Unreadable(err) {
				must(t, err)
			}
		}
	}
	return h.seen
}

func versionOf(t testing.TB, dbKey, value []byte) (version, write, bool) {
	t.Helper()
	prefix, ts, ok := mvcc.SplitKey(dbKey)
	w, err := mvcc.ParseWrite(value)
	if !ok || err != nil {
		t.Fatalf("write record %X: %v", dbKey, err)
	}
	if w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return version{}, write{}, false
	}
	user, _, err := mvcc.DecodeBytes(prefix[1:])
	must(t, err)
	return version{string(user), ts}, write{w.Type, w.StartTS}, true
}

// followUnapplied follows the entries above applied as TiKV does.
func (h *held) followUnapplied(t testing.TB, s *scan.Store, r scan.Region) {
	t.Helper()
	must(t, h.waiting(s, func(e raftstate.Entry, cmd raftstate.Command, fits bool) error {
		h.splits = h.splits || cmd.Admin != nil && len(cmd.Admin.Splits) > 0
		if err := h.see(t, e, cmd); err != nil || !fits {
			return err
		}
		for _, q := range cmd.Requests {
			if q.CF != scan.CFWrite || q.Op != raftstate.OpPut {
				continue
			}
			if at, w, ok := versionOf(t, append([]byte{mvcc.DataPrefix}, q.Key...), q.Value); ok {
				h.pending[at] = w
				if e.Index <= h.derived.Commit {
					h.committed[at] = w
				}
			}
		}
		return nil
	}))
}

// waiting walks the entries above applied. fits tells whether TiKV will execute a write: its header
// has the version that the region has by then, which a split or a merge on the way has raised.
func (h *held) waiting(s *scan.Store, f func(e raftstate.Entry, cmd raftstate.Command,
	fits bool) error) error {
	version := h.version
	return s.Raft.Entries(h.region.ID, h.derived.Applied+1, h.derived.Last+1,
		func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			if err != nil {
				return err
			}
			fits := cmd.HasHeader && cmd.Header.Epoch.Version >= version
			if cmd.Admin != nil && cmd.Admin.Type.Checks().Version && fits {
				version = cmd.Header.Epoch.Version + 1
			}
			return f(e, cmd, fits && cmd.Kind == raftstate.CommandWrite)
		})
}

// see notes the versions of an entry, and of those that a merge carries.
func (h *held) see(t testing.TB, e raftstate.Entry, cmd raftstate.Command) error {
	for _, q := range cmd.Requests {
		if q.CF != scan.CFWrite || q.Op != raftstate.OpPut {
			continue
		}
		if at, w, ok := versionOf(t, append([]byte{mvcc.DataPrefix}, q.Key...), q.Value); ok {
			h.seen[at] = w
		}
	}
	if cmd.Admin == nil || cmd.Admin.Type != raftstate.AdminCommitMerge {
		return nil
	}
	_, carried, err := raftstate.MergeEntries(e)
	for _, c := range carried {
		cmd, err := raftstate.Decode(c)
		if err != nil {
			return err
		}
		if err := h.see(t, c, cmd); err != nil {
			return err
		}
	}
	return err
}

// effective are the versions that the region shows once TiKV has applied its log.
func (h *held) effective() map[version]write {
	out := maps.Clone(h.data)
	maps.Copy(out, h.pending)
	return out
}

func (h *held) covers(user string) bool {
	k := mvcc.EncodeBytes(nil, []byte(user))
	return bytes.Compare(k, h.region.StartKey) >= 0 && (len(h.region.EndKey) == 0 ||
		bytes.Compare(k, h.region.EndKey) < 0)
}

// cluster is what several stores hold together.
type cluster []*held

// survived are the versions that a survivor has applied or knows to be committed: they must not be
// lost silently. known are those that any of them has seen at all. logs tells in which region's log
// a version waits, or which region alone has applied it: merges give a region keys of others, and
// the plan names what is lost by the region that had it.
func (c cluster) survived() (must, known map[version]write, logs map[version]uint64) {
	must, known, logs = map[version]write{}, map[version]write{}, map[version]uint64{}
	for _, h := range c {
		for v := range h.data {
			if id, ok := logs[v]; ok && id != h.region.ID {
				logs[v] = 0
			} else {
				logs[v] = h.region.ID
			}
		}
	}
	for _, h := range c {
		maps.Copy(must, h.data)
		maps.Copy(must, h.committed)
		maps.Copy(known, h.data)
		maps.Copy(known, h.seen)
		for v := range h.committed {
			logs[v] = h.region.ID
		}
	}
	return must, known, logs
}

// leaders are the replicas that win an election: of every region with a quorum among the stores the
// one with the longest log. Regions without a quorum are returned apart.
func (c cluster) leaders() (with []*held, without []uint64) {
	by := map[uint64][]*held{}
	for _, h := range c {
		by[h.region.ID] = append(by[h.region.ID], h)
	}
	for _, id := range slices.Sorted(maps.Keys(by)) {
		newest := slices.MaxFunc(by[id], func(a, b *held) int {
			return cmp.Or(cmp.Compare(a.region.Epoch.Version, b.region.Epoch.Version),
				cmp.Compare(a.region.Epoch.ConfVer, b.region.Epoch.ConfVer))
		})
		if !c.quorum(newest.region) {
			without = append(without, id)
			continue
		}
		voters := slices.DeleteFunc(slices.Clone(by[id]), func(h *held) bool {
			p, ok := newest.region.PeerOn(h.store)
			return !ok || p.Role == raftstate.Learner
		})
		leader := *slices.MaxFunc(voters, func(a, b *held) int {
			return cmp.Or(cmp.Compare(a.lastTerm, b.lastTerm),
				cmp.Compare(a.derived.Last, b.derived.Last))
		})
		leader.region = newest.region // splits that another replica has applied wait in its log
		with = append(with, &leader)
	}
	// A source whose merge is committed waits on stores that lag behind until its target's leader
	// brings the merge there.
	all := slices.Clone(with)
	with = slices.DeleteFunc(with, func(h *held) bool { return c.takenIn(h.region.ID, all) })
	without = slices.DeleteFunc(without, func(id uint64) bool { return c.takenIn(id, all) })
	for _, h := range with {
		if h.splits {
			h.leave(with)
		}
	}
	slices.SortFunc(with, func(a, b *held) int {
		return bytes.Compare(a.region.StartKey, b.region.StartKey)
	})
	return with, without
}

// leave takes off a range what newer regions hold already: the split that waits gives it to them.
func (h *held) leave(others []*held) {
	for _, o := range others {
		switch {
		case o == h || o.region.Epoch.Version <= h.region.Epoch.Version || !h.overlaps(o.region):
		case bytes.Compare(o.region.StartKey, h.region.StartKey) <= 0:
			h.region.StartKey = o.region.EndKey
		default:
			h.region.EndKey = o.region.StartKey
		}
	}
}

// takenIn tells whether newer regions with a leader hold the whole range of a region, and each
// store that still has it has a neighbour of it, too, which is yet to take it in.
func (c cluster) takenIn(id uint64, leaders []*held) bool {
	found := false
	for _, h := range c {
		if h.region.ID != id {
			continue
		}
		found = true
		if !h.coveredBy(leaders) || !slices.ContainsFunc(c, func(x *held) bool {
			return x.store == h.store && slices.ContainsFunc(leaders, func(l *held) bool {
				return x.region.ID == l.region.ID && x.region.Epoch.Version < l.region.Epoch.Version
			}) && (bytes.Equal(x.region.EndKey, h.region.StartKey) ||
				bytes.Equal(x.region.StartKey, h.region.EndKey))
		}) {
			return false
		}
	}
	return found
}

// coveredBy tells whether leaders of newer regions hold the whole range of h.
func (h *held) coveredBy(leaders []*held) bool {
	for at := h.region.StartKey; ; {
		i := slices.IndexFunc(leaders, func(l *held) bool {
			return l.region.ID != h.region.ID && l.region.Epoch.Version > h.region.Epoch.Version &&
				bytes.Compare(l.region.StartKey, at) <= 0 &&
				(len(l.region.EndKey) == 0 || bytes.Compare(at, l.region.EndKey) < 0)
		})
		if i < 0 {
			return false
		}
		at = leaders[i].region.EndKey
		if len(at) == 0 || len(h.region.EndKey) > 0 && bytes.Compare(h.region.EndKey, at) <= 0 {
			return true
		}
	}
}

// quorum tells whether enough of a region's voters are there, in both halves of a joint
// configuration.
func (c cluster) quorum(r raftstate.Region) bool {
	var all, have [2]int // incoming, outgoing
	for _, p := range r.Peers {
		in := [2]bool{p.Role == raftstate.Voter || p.Role == raftstate.IncomingVoter,
			p.Role == raftstate.Voter || p.Role == raftstate.DemotingVoter}
		for i := range in {
			if in[i] {
				all[i]++
				if c.votes(r, p) {
					have[i]++
				}
			}
		}
	}
	return have[0] > all[0]/2 && have[1] > all[1]/2
}

// votes tells whether a store has peer p of region r, or will make it: by a split that it lags
// behind, or when a candidate asks it, where nothing is in the way.
func (c cluster) votes(r raftstate.Region, p raftstate.Peer) bool {
	here, room := false, true
	for _, h := range c {
		if h.store != p.StoreID {
			continue
		}
		here = true
		if h.region.ID == r.ID {
			own, ok := h.region.PeerOn(h.store)
			return ok && own.ID == p.ID
		}
		if h.overlaps(r) && h.region.Epoch.Version >= r.Epoch.Version {
			room = false
		}
	}
	return here && room
}

func (h *held) overlaps(r raftstate.Region) bool {
	before := func(a, b raftstate.Key) bool { return len(b) == 0 || bytes.Compare(a, b) < 0 }
	return before(h.region.StartKey, r.EndKey) && before(r.StartKey, h.region.EndKey)
}

// partition wants the regions to cover all keys, each once.
func partition(t testing.TB, regions []*held) {
	t.Helper()
	next := raftstate.Key{}
	for i, h := range regions {
		if !bytes.Equal(h.region.StartKey, next) || i > 0 && len(next) == 0 {
			t.Errorf("region %d begins at %q where %q comes next", h.region.ID, h.region.StartKey,
				next)
		}
		next = h.region.EndKey
	}
	if len(next) > 0 {
		t.Errorf("nothing after %q", next)
	}
}

// history is what the writer of the cluster knows.
type history struct {
	commits map[version]fixtures.Commit
	byKey   map[string][]fixtures.Commit // in commit order
}

func historyOf(t testing.TB, name string) *history {
	h := &history{map[version]fixtures.Commit{}, map[string][]fixtures.Commit{}}
	for _, c := range fixtures.History(t, name) {
		h.commits[version{string(c.Key), mvcc.TS(c.CommitTS)}] = c
		h.byKey[string(c.Key)] = append(h.byKey[string(c.Key)], c)
	}
	return h
}

// at is the newest acknowledged commit of a key at ts.
func (h *history) at(key string, ts mvcc.TS) (fixtures.Commit, bool) {
	all := h.byKey[key]
	for i := len(all) - 1; i >= 0; i-- {
		if mvcc.TS(all[i].CommitTS) <= ts {
			return all[i], true
		}
	}
	return fixtures.Commit{}, false
}

// lossAt is what a plan says about loss at a key, or of a region that may hold it after a merge;
// the empty string: nothing.
func lossAt(p *plan.Plan, user string, region uint64) loss.Certainty {
	k := mvcc.EncodeBytes(nil, []byte(user))
	worst := loss.Certainty("")
	for _, r := range p.Regions {
		if r.ID == region || bytes.Compare(k, r.Range.Start) >= 0 &&
			(len(r.Range.End) == 0 || bytes.Compare(k, r.Range.End) < 0) {
			switch {
			case r.Loss.Certainty == loss.Certain:
				return loss.Certain
			case worst != loss.Possible:
				worst = r.Loss.Certainty
			}
		}
	}
	return worst
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
