// Package export writes the tables of a TiDB cluster as SQL or CSV, from the directories of its
// stores. It changes nothing in them.
package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Cluster reads the rows of a cluster at a timestamp. Each part of the key space comes from the
// newest copy of its region, as in a repair.
type Cluster struct {
	// Problems are locks whose outcome no store knows. Readers see the version before.
	Problems []problem.Problem
	// Rest are the regions whose last log entries are not in the rows.
	Rest []replay.Applied

	// Lower and Upper bound the user keys of the rows; nil: no bound.
	Lower, Upper []byte
	// Collected is the GC safe point if the cluster is read at an earlier time; else 0. Then rows
	// that changed before the safe point may be missing. Tables sets it.
	Collected mvcc.TS
	// Blind is true if no store has the GC safe point, so that Collected is not known.
	Blind bool

	at         mvcc.TS
	handles    tidb.Handles
	prefix     []byte // of all user keys: the keyspace
	views      []*scan.View
	parts      []part   // with the newest copies
	older      [][]part // with the second copies, the third ones, …
	mu         sync.Mutex
	spared     []Spare
	policies   map[string]string // the statements that make placement policies, by name
	statistics *tidb.TableInfo   // of mysql.stats_meta
	tables     map[int64]*Table  // by id
	collations string            // new_collation_enabled: True or False; "": not known
	others     map[string]bool   // keys that Diff leaves out, see Only
}

// Where bounds the rows by the first number in their keys, as 100..200; "" is all rows.
func (c *Cluster) Where(handles string) (err error) {
	if handles != "" {
		c.handles, err = tidb.ParseHandles(handles)
	}
	return err
}

// At is the timestamp at which the cluster is read.
func (c *Cluster) At() mvcc.TS { return c.at }

// All returns the tables that Tables has read, by name.
func (c *Cluster) All() []*Table {
	return slices.SortedFunc(maps.Values(c.tables), compareNames)
}

// key returns the user key of a key in the keyspace.
func (c *Cluster) key(bare []byte) []byte { return slices.Concat(c.prefix, bare) }

// Keyspace chooses the keyspace of API V2 that is read. Without it, the tables outside of all
// keyspaces are.
func (c *Cluster) Keyspace(id uint32) { c.prefix = mvcc.KeyspacePrefix(id) }

// Keyspaces are the ids of the keyspaces that have databases, among those at which regions begin.
func (c *Cluster) Keyspaces(ctx context.Context) (ids []uint64, err error) {
	for _, v := range c.views {
		for _, r := range v.Store.Regions {
			key, bad := mvcc.UserKey(append([]byte{mvcc.DataPrefix}, r.State.Region.StartKey...))
			if bad != nil || !mvcc.IsTxnV2Key(key) {
				continue
			}
			id := *mvcc.DescribeUserKey(key).KeyspaceID
			lower, upper := tidb.DatabaseRange()
			prefix := mvcc.KeyspacePrefix(id)
			there, e := c.hasRows(ctx, slices.Concat(prefix, lower), slices.Concat(prefix, upper))
			if err = errors.Join(err, e); there {
				ids = append(ids, uint64(id))
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

var errEnough = errors.New("one row is enough")

// hasRows tells whether there are rows in [lower, upper), user keys.
func (c *Cluster) hasRows(ctx context.Context, lower, upper []byte) (bool, error) {
	chunks, _ := c.chunks(lower, upper, 1<<62)
	for _, k := range chunks {
		err := k.each(ctx, nil, func(*scan.Rows) error { return errEnough })
		if errors.Is(err, errEnough) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// part is a range of database keys, with the store that has its newest copy.
type part struct {
	lower, upper []byte
	store        int // -1: no store has it
}

// Open prepares to read the stores at t. They must stay open.
func Open(stores []*scan.Store, t mvcc.TS) (*Cluster, error) {
	c := &Cluster{at: t}
	for _, s := range stores {
		if s.Raft == nil {
			continue
		}
		rest, err := replay.ReadAhead(s)
		if err != nil {
			return nil, err
		}
		c.Rest = append(c.Rest, rest...)
	}
	copies := newest(stores)
	c.parts, c.older = copies[0], copies[1:]
	c.halfCopies(stores)
	commits := scan.NewCommits(stores, t)
	for _, s := range stores {
		v, err := s.NewViewBy(t, func() (scan.LockEvidence, error) {
			return c.evidence(stores, commits)
		})
		if err != nil {
			return nil, err
		}
		c.views = append(c.views, v)
		c.Problems = append(c.Problems, v.Problems...)
	}
	return c, nil
}

// halfCopies notes the regions of which only a copy is left that was taking in a snapshot. TiKV
// deletes the old rows first.
func (c *Cluster) halfCopies(stores []*scan.Store) {
	for i, s := range stores {
		for j := range s.Regions {
			r := &s.Regions[j]
			if r.ID == 0 || !r.Live() || replicaOf(s, i, r).whole {
				continue
			}
			lower, upper := r.Bounds()
			if slices.ContainsFunc(clip(c.parts, lower, upper),
				func(p part) bool { return p.store == i }) {
				c.Rest = append(c.Rest, replay.Applied{Region: r.ID, Stopped: &replay.Stop{
					Reason: "the only copy that is left was taking in a snapshot"}})
			}
		}
	}
}

// OpenNewest prepares to read the newest write records of the stores. It applies no log entries and
// ignores locks, which is enough for the schema.
func OpenNewest(stores []*scan.Store) (*Cluster, error) {
	copies := newest(stores)
	c := &Cluster{parts: copies[0], older: copies[1:]}
	for _, s := range stores {
		v, err := s.NewPlainView(mvcc.MaxTS)
		if err != nil {
			return nil, err
		}
		c.views = append(c.views, v)
	}
	return c, nil
}

// replica is one copy of a region.
type replica struct {
	lower, upper         []byte
	store                int
	whole                bool // no snapshot was being applied
	version, term, index uint64
}

// compare follows the rule of plan/decide. A split or a merge raises the version of a region. Of
// two logs, the one whose last entry has the higher term is the newer one.
func (r *replica) compare(o *replica) int {
	return cmp.Or(cmp.Compare(plan.Btoi(r.whole), plan.Btoi(o.whole)),
		cmp.Compare(r.version, o.version), cmp.Compare(r.term, o.term),
		cmp.Compare(r.index, o.index))
}

func replicaOf(s *scan.Store, store int, r *scan.Region) *replica {
	x := &replica{store: store, whole: r.State.State != raftstate.Applying && r.Apply != nil,
		version: r.State.Region.Epoch.Version}
	if r.ID != 0 && x.version <= 1 && len(r.State.Region.StartKey)+len(r.State.Region.EndKey) > 0 {
		x.version = math.MaxUint64 // a recovery has made the region
	}
	if a := r.Apply; a != nil {
		x.index, x.term = a.AppliedIndex, a.CommitTerm
	}
	if s.Raft != nil {
		if raft, err := s.RaftStateOf(r.ID); err == nil {
			terms := &raftlog.Terms{Store: s.Raft, Region: r.ID}
			if t, ok := raftstate.Derive(raft, r.Apply).TermOf(x.index, terms.Term); ok {
				x.term = t
			}
		}
	}
	x.lower, x.upper = r.Bounds()
	return x
}

// newest finds the newest copy of each part of the key space, then the second one, and so on. After
// the first, only whole copies count.
func newest(stores []*scan.Store) (layers [][]part) {
	var all []*replica
	borders := [][]byte{{mvcc.DataPrefix}, {mvcc.DataPrefix + 1}}
	for i, s := range stores {
		for j := range s.Regions {
			if s.Regions[j].Live() {
				x := replicaOf(s, i, &s.Regions[j])
				all, borders = append(all, x), append(borders, x.lower, x.upper)
			}
		}
	}
	slices.SortFunc(borders, bytes.Compare)
	borders = slices.CompactFunc(borders, bytes.Equal)
	slices.SortStableFunc(all, func(a, b *replica) int { return b.compare(a) })
	ranked := make([][]*replica, len(borders)-1)
	depth := 1
	for _, r := range all {
		at, _ := slices.BinarySearchFunc(borders, r.lower, bytes.Compare)
		for ; bytes.Compare(borders[at], r.upper) < 0; at++ {
			if len(ranked[at]) == 0 || r.whole {
				ranked[at] = append(ranked[at], r)
				depth = max(depth, len(ranked[at]))
			}
		}
	}
	for layer := range depth {
		var out []part
		for i, copies := range ranked {
			p := part{borders[i], borders[i+1], -1}
			if layer < len(copies) {
				p.store = copies[layer].store
			}
			if n := len(out); n > 0 && out[n-1].store == p.store {
				out[n-1].upper = p.upper
				continue
			}
			out = append(out, p)
		}
		layers = append(layers, out)
	}
	return layers
}

// Part is a range of user keys, with the view of its newest copy; nil: no store has it. A nil key
// is no bound.
type Part struct {
	Lower, Upper []byte
	View         *scan.View
}

// Parts divides the key space by the stores that serve it.
func (c *Cluster) Parts() (out []Part) {
	border := func(key []byte) []byte {
		if len(key) == 1 {
			return nil
		}
		return userBorder(key)
	}
	for _, p := range c.parts {
		x := Part{Lower: border(p.lower), Upper: border(p.upper)}
		if p.store >= 0 {
			x.View = c.views[p.store]
		}
		out = append(out, x)
	}
	return out
}

// within returns the parts of [lower, upper), user keys.
func (c *Cluster) within(lower, upper []byte) []part {
	return clip(c.parts, mvcc.LockKey(lower), mvcc.LockKey(upper))
}

func clip(parts []part, lower, upper []byte) (out []part) {
	at, _ := slices.BinarySearchFunc(parts, lower, func(p part, key []byte) int {
		if bytes.Compare(p.upper, key) <= 0 {
			return -1
		}
		return 1
	})
	for _, p := range parts[at:] {
		p.lower, p.upper = scan.MaxKey(p.lower, lower), scan.MinKey(p.upper, upper)
		if bytes.Compare(p.lower, p.upper) >= 0 {
			break
		}
		out = append(out, p)
	}
	return out
}

// ranges are the bounds of a table's rows that are stored under an id.
func (c *Cluster) ranges(t *Table, id int64) ([][2][]byte, error) {
	r, err := t.Info.RowRanges(id, c.handles)
	if err != nil {
		return nil, &base.Error{Class: base.ErrUsage, Op: "find the rows of " + t.Name(),
			Reason: err.Error(), Next: "give bounds that fit, or user keys with --from and --to"}
	}
	return r, nil
}

// rows cuts the rows of a table into pieces.
func (c *Cluster) rows(t *Table, size int64) (out []chunk, gaps []Gap, err error) {
	if !t.Info.HasRows() {
		return nil, nil, nil
	}
	for _, id := range t.Info.RowIDs() {
		ranges, err := c.ranges(t, id)
		if err != nil {
			return nil, nil, err
		}
		for _, r := range ranges {
			lower, upper := scan.MaxKey(c.key(r[0]), c.Lower), c.key(r[1])
			if c.Upper != nil {
				upper = scan.MinKey(upper, c.Upper)
			}
			if bytes.Compare(lower, upper) < 0 {
				chunks, missing := c.chunks(lower, upper, size)
				out, gaps = append(out, chunks...), append(gaps, missing...)
			}
		}
	}
	return out, gaps, nil
}

// source names what the pieces of the tables come from. Pieces with the same number have the same
// rows only if the source is the same.
func (c *Cluster) source() string {
	h := fnv.New64a()
	fmt.Fprintf(h, "%x %x %x %q\n", c.prefix, c.Lower, c.Upper, c.handles)
	for _, p := range c.parts {
		fmt.Fprintf(h, "%x %x %d\n", p.lower, p.upper, p.store)
	}
	for _, v := range c.views {
		fmt.Fprintf(h, "store %d\n", v.Store.Ident.StoreID)
		for _, name := range v.Store.DB.Names() {
			for _, f := range v.Store.DB.CF(name).Files() {
				fmt.Fprintln(h, f.Number, f.Size)
			}
		}
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// userBorder returns the user key of a border between regions.
func userBorder(key []byte) []byte {
	if user, err := mvcc.UserKey(key); err == nil {
		return user
	}
	return key[1:]
}

// evidence decides locks. Each key is looked up on the store that has its newest copy.
type evidence struct {
	*scan.Commits
	parts []part
	of    []*scan.Evidence
}

func (c *Cluster) evidence(stores []*scan.Store, commits *scan.Commits) (*evidence, error) {
	e := &evidence{Commits: commits, parts: c.parts}
	for _, s := range stores {
		one, err := s.Evidence()
		if err != nil {
			return nil, errors.Join(err, e.Close())
		}
		e.of = append(e.of, one)
	}
	return e, nil
}

// at returns the evidence for a key; nil if no store has it.
func (e *evidence) at(user []byte) *scan.Evidence {
	key := mvcc.LockKey(user)
	for _, p := range clip(e.parts, key, append(key, 0)) {
		if p.store >= 0 {
			return e.of[p.store]
		}
	}
	return nil
}

func (e *evidence) Here(user []byte) bool { return e.at(user) != nil }

func (e *evidence) WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write,
	found bool, err error) {
	if on := e.at(user); on != nil {
		return on.WriteByStart(user, start)
	}
	return 0, w, false, nil
}

func (e *evidence) RollbackAt(user []byte, start mvcc.TS) (bool, error) {
	if on := e.at(user); on != nil {
		return on.RollbackAt(user, start)
	}
	return false, nil
}

func (e *evidence) LockOf(user []byte) ([]mvcc.Lock, error) {
	if on := e.at(user); on != nil {
		return on.LockOf(user)
	}
	return nil, nil
}

func (e *evidence) Close() error {
	var errs []error
	for _, one := range e.of {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}
