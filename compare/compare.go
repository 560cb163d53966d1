// Package compare finds the replicas of a region that differ, as TiKV's consistency check does, and
// the rows in which they differ. It changes nothing.
package compare

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Run.
type Options struct {
	Regions []uint64 // only these; none: all
	// SafePoint is the GC safe point; MaxTS: unknown.
	SafePoint mvcc.TS
	Rows      int // how many keys are listed for each region
	Threads   int
	Now       time.Time // raw pairs that have expired by then count as deleted
}

// Verdict of a region.
type Verdict string

// The verdicts.
const (
	Equal   Verdict = "equal"
	Differs Verdict = "differs"
	// Unclear: some replicas could not be compared at the same index, and no difference was found.
	Unclear Verdict = "unclear"
)

// Result of Run.
type Result struct {
	Stores  []Store  `json:"stores"`
	Regions []Region `json:"regions"`
	// Single counts the regions of which only one of the stores has a replica.
	Single int `json:"regions_on_one_store"`
	// NoSchema: no store has the schema, so rows of dropped tables count, too.
	NoSchema bool `json:"no_schema,omitempty"`
}

// Store is one of the compared stores.
type Store struct {
	StoreID uint64 `json:"store_id"`
	Dir     string `json:"dir"`
}

// Region is the result for one region.
type Region struct {
	RegionID uint64   `json:"region_id"`
	Verdict  Verdict  `json:"verdict"`
	Index    uint64   `json:"index"`     // the log index at which the replicas were compared
	StoreIDs []uint64 `json:"store_ids"` // the replicas at this index
	// Apart are the replicas that cannot be brought to this index.
	Apart []Apart `json:"not_at_index,omitempty"`
	// Record says how the region records differ; "": they are equal.
	Record string `json:"region_record,omitempty"`
	Keys   int64  `json:"keys_that_differ"`
	// Odd are the stores that contradict the majority, with the number of keys. It is 0 if only the
	// region record differs. Undecided counts the keys without a majority.
	Odd       []Odd `json:"against_majority,omitempty"`
	Undecided int64 `json:"keys_without_majority,omitempty"`
	// Dropped counts keys of dropped tables. Each store deletes them by itself.
	Dropped int64 `json:"keys_of_dropped_tables,omitempty"`
	Rows    []Row `json:"rows,omitempty"` // the first keys that differ
}

// Apart is a replica at an earlier log index. Only the rows that it has were compared: the others
// may have more.
type Apart struct {
	StoreID uint64 `json:"store_id"`
	Index   uint64 `json:"index"`
	Reason  string `json:"reason"`
	// NoData: it was not compared at all.
	NoData bool `json:"not_compared,omitempty"`
}

// Odd is a store that contradicts the majority.
type Odd struct {
	StoreID uint64 `json:"store_id"`
	Keys    int64  `json:"keys"`
}

// comparison is one call of Run.
type comparison struct {
	o      Options
	schema *schema
	raw    map[*scan.Store]scan.RawMode
}

// Run compares all regions of which several stores have a replica. Replicas that are behind get the
// missing log entries in memory, so the stores must not be used for anything else afterwards.
func Run(ctx context.Context, stores []*scan.Store, o Options) (*Result, error) {
	stores = slices.SortedFunc(slices.Values(stores), func(a, b *scan.Store) int {
		return cmp.Compare(a.Ident.StoreID, b.Ident.StoreID)
	})
	c := &comparison{o: o, raw: map[*scan.Store]scan.RawMode{}}
	out := &Result{Regions: []Region{}}
	threads := o.Threads
	for _, s := range stores {
		out.Stores = append(out.Stores, Store{s.Ident.StoreID, s.Layout.Dir})
		// The threads read all stores at the same time.
		threads = min(threads, s.Threads(o.Threads*len(stores), scan.CFWrite, scan.CFDefault,
			scan.CFLock)/len(stores))
		var err error
		if c.raw[s], err = s.RawMode(); err != nil {
			return nil, err
		}
	}
	all, single := groups(stores, func(id uint64) bool {
		return len(o.Regions) == 0 || slices.Contains(o.Regions, id)
	})
	if out.Single = single; len(all) == 0 {
		return out, nil
	}
	if err := align(stores, all); err != nil {
		return nil, err
	}
	var err error
	if c.schema, err = readSchema(ctx, stores); err != nil {
		return nil, err
	}
	out.NoSchema = c.schema == nil
	out.Regions = make([]Region, len(all))
	ph := progress.Begin(stores[0].FS, "comparing replicas").Items(len(all), "regions")
	defer ph.End()
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(max(1, threads))
	for i, one := range all {
		g.Go(func() (err error) {
			if out.Regions[i], err = c.region(ctx, one); err != nil {
				return err
			}
			return ph.Did(1)
		})
	}
	return out, g.Wait()
}

// region compares the replicas of one region.
func (c *comparison) region(ctx context.Context, g *group) (Region, error) {
	out := Region{RegionID: g.id, Index: g.index, Verdict: Equal, StoreIDs: []uint64{}}
	t := &tally{c: c, out: &out, odd: map[uint64]int64{}}
	for _, p := range g.replicas {
		switch id := p.s.Ident.StoreID; {
		case p.apart == "":
			t.level = append(t.level, p)
			out.StoreIDs = append(out.StoreIDs, id)
		default:
			out.Apart = append(out.Apart, Apart{id, p.at, p.apart, p.empty})
			if !p.empty {
				t.late = append(t.late, p)
			}
		}
	}
	if len(t.level)+len(t.late) > 1 {
		t.records()
		if err := t.compare(ctx); err != nil {
			return out, err
		}
	}
	for _, p := range g.replicas {
		if n, ok := t.odd[p.s.Ident.StoreID]; ok {
			out.Odd = append(out.Odd, Odd{p.s.Ident.StoreID, n})
		}
	}
	switch {
	case out.Keys > 0 || out.Record != "":
		out.Verdict = Differs
	case len(out.Apart) > 0:
		out.Verdict = Unclear
	}
	return out, nil
}

// tally collects the disputes of one region.
type tally struct {
	c     *comparison
	level []*replica // those at the index of the region
	late  []*replica // those at earlier ones
	out   *Region
	odd   map[uint64]int64 // keys by store
}

// records compares the region records of replicas at the same index.
func (t *tally) records() {
	level, d := t.level, &dispute{}
	for _, p := range level {
		says := string(p.r.State.Raw)
		if p.s.Layout.Tablets { // the index of the tablet differs between healthy replicas
			says = fmt.Sprint(p.r.State.State, p.r.State.Region)
		}
		if p.moved {
			says = abstains
		}
		d.says = append(d.says, says)
	}
	if !d.real() {
		return
	}
	odd, ok := d.odd()
	right := slices.IndexFunc(d.says, func(s string) bool { return s != abstains })
	for i, p := range level {
		if ok && !slices.Contains(odd, i) && d.says[i] != abstains {
			right = i
		}
		if ok && slices.Contains(odd, i) {
			t.odd[p.s.Ident.StoreID] = 0
		}
	}
	for i, p := range level {
		if d.says[i] != abstains && d.says[i] != d.says[right] {
			t.out.Record = fmt.Sprintf("the %s of the region on store %d is not that on store %d",
				partOf(level[right].r.State, p.r.State), p.s.Ident.StoreID,
				level[right].s.Ident.StoreID)
		}
	}
}

// partOf returns the part in which two region records differ.
func partOf(a, b raftstate.RegionLocalState) string {
	x, y := a.Region, b.Region
	switch {
	case x.Epoch != y.Epoch:
		return "epoch"
	case !bytes.Equal(x.StartKey, y.StartKey) || !bytes.Equal(x.EndKey, y.EndKey):
		return "range"
	case a.State != b.State:
		return "state"
	case !slices.Equal(x.Peers, y.Peers):
		return "list of peers"
	}
	return "record"
}

// compare reads the range of the region.
func (t *tally) compare(ctx context.Context) error {
	lower, upper := t.level[0].r.Bounds()
	for _, p := range t.level[1:] {
		l, u := p.r.Bounds()
		lower, upper = scan.MaxKey(lower, l), scan.MinKey(upper, u)
	}
	// Raw data of API V2 has a range of its own in the default column family.
	mode := t.c.raw[t.level[0].s]
	if mode == scan.RawV2 {
		if err := t.pass(ctx, scan.RawV2, scan.MaxKey(lower, []byte{mvcc.DataPrefix, 'r'}),
			scan.MinKey(upper, []byte{mvcc.DataPrefix, 'r' + 1})); err != nil {
			return err
		}
		mode = scan.RawNone
	}
	return t.pass(ctx, mode, lower, upper)
}

func (t *tally) pass(ctx context.Context, mode scan.RawMode, lower, upper []byte) (err error) {
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	var cursors []*cursor
	var keys []*item
	defer func() {
		for _, c := range cursors {
			err = errors.Join(err, c.close())
		}
	}()
	for _, p := range slices.Concat(t.level, t.late) {
		// Before a split or a merge, a replica had another range.
		l, u := p.r.Bounds()
		l = scan.MinKey(scan.MaxKey(lower, l), upper)
		c, err := newCursor(p.s, mode, l, scan.MaxKey(l, scan.MinKey(upper, u)),
			uint64(t.c.o.Now.Unix()))
		if err != nil {
			return err
		}
		cursors, keys = append(cursors, c), append(keys, &c.key)
	}
	level, late := keys[:len(t.level)], keys[len(t.level):]
	var key []byte
	for n := 0; ; n++ {
		if n%1024 == 0 {
			if err := base.Interrupted(ctx); err != nil {
				return err
			}
		}
		var least []byte
		for _, c := range cursors {
			if at := c.at(); at != nil && (least == nil || bytes.Compare(at, least) < 0) {
				least = at
			}
		}
		key = append(key[:0], least...)
		equal := true
		for _, c := range cursors {
			// At the end, this returns the error that has ended a stream.
			if err := c.take(key); err != nil {
				return err
			}
			equal = equal && c.key.same(keys[0])
		}
		if least == nil {
			return nil
		}
		if equal {
			continue
		}
		if d := judge(level, late, t.c.o.SafePoint); d != nil {
			if err := t.add(mode, key, keys, d); err != nil {
				return err
			}
		}
	}
}

// hidden tells whether damage may hide records of a key.
func hidden(s *scan.Store, key []byte) bool {
	last := append(bytes.Clone(key), bytes.Repeat([]byte{0xFF}, 8)...)
	return slices.ContainsFunc([]string{scan.CFWrite, scan.CFDefault, scan.CFLock},
		func(cf string) bool { return s.DB.CF(cf).GapIn(key, last) != nil })
}

// add counts a key that differs.
func (t *tally) add(mode scan.RawMode, key []byte, keys []*item, d *dispute) error {
	all := slices.Concat(t.level, t.late)
	user := key[1:]
	if mode.Versioned() {
		if u, err := mvcc.UserKey(key); err == nil {
			user = u
		}
	}
	if t.c.schema.dropped(user) && !slices.ContainsFunc(keys, func(k *item) bool {
		return len(k.versions) > 0 && k.versions[0].ts > t.c.o.SafePoint
	}) {
		t.out.Dropped++
		return nil
	}
	t.out.Keys++
	odd, ok := d.odd()
	for i, p := range all { // damage may hide the record from a replica of the majority
		ok = ok && (d.says[i] == abstains || slices.Contains(odd, i) || !hidden(p.s, key))
	}
	if !ok {
		t.out.Undecided++
	} else {
		for _, i := range odd {
			t.odd[all[i].s.Ident.StoreID]++
		}
	}
	if len(t.out.Rows) >= t.c.o.Rows {
		return nil
	}
	row, err := t.c.row(all, user, d)
	t.out.Rows = append(t.out.Rows, row)
	return err
}
