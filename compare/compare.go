// Package compare finds the replicas of a region that differ, as TiKV's consistency check does, and
// the rows in which they differ. It changes nothing.
package compare

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/cluster"

	"github.com/tikv-repair/tikv-repair/mvcc"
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
	// Schema is nil if no store has the schema of TiDB.
	Schema Schema
}

// Schema knows the tables that exist.
type Schema interface {
	// Dropped tells whether a user key belongs to a table or an index that does not exist any more.
	// TiKV deletes such keys on each store by itself, and not through the raft log.
	Dropped(user []byte) bool
	// Describe names the table and the row of a user key, and the columns of each stored value.
	Describe(user []byte, stored [][]byte) (table, row string, columns []string)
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
	Stores  []Compared `json:"stores"`
	Regions []Region   `json:"regions"`
	// Single counts the regions of which only one of the stores has a replica.
	Single int `json:"regions_on_one_store"`
	// NoSchema: no store has the schema, so rows of dropped tables count, too.
	NoSchema bool `json:"no_schema,omitempty"`
}

// Compared is one of the compared stores.
type Compared struct {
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
	o       Options
	cluster *cluster.Cluster
	damaged map[*cluster.Member][]cluster.Span // see Digests.Damaged
}

// Run compares all regions of which several stores have a replica. The cluster must have been
// opened with Options.Applied, and each of its stores must be a Store. Replicas that lag get the
// missing log entries in memory, so the cluster must not be used for anything else afterwards.
func Run(ctx context.Context, stores *cluster.Cluster, o Options) (*Result, error) {
	c := &comparison{o, stores, map[*cluster.Member][]cluster.Span{}}
	out := &Result{Regions: []Region{}}
	for _, m := range stores.Members {
		out.Stores = append(out.Stores, Compared{m.StoreID, m.Dir})
	}
	all, single := groups(stores, func(id uint64) bool {
		return len(o.Regions) == 0 || slices.Contains(o.Regions, id)
	})
	if out.Single = single; len(all) == 0 {
		return out, nil
	}
	if err := align(ctx, stores, all); err != nil {
		return nil, err
	}
	out.NoSchema, out.Regions = o.Schema == nil, make([]Region, len(all))
	var tallies []*tally
	for i, g := range all {
		if t := c.begin(g, &out.Regions[i]); len(t.all()) > 1 {
			t.records()
			tallies = append(tallies, t)
		}
	}
	if err := c.narrow(ctx, tallies); err != nil {
		return nil, err
	}
	for _, t := range tallies {
		t.end()
	}
	return out, c.listRows(ctx, tallies)
}

// tally collects the disputes of one region.
type tally struct {
	c     *comparison
	level []*replica // those at the index of the region
	late  []*replica // those at earlier ones
	out   *Region
	odd   map[uint64]int64 // keys by store
	first []listed         // the first keys that differ
}

func (t *tally) all() []*replica { return slices.Concat(t.level, t.late) }

// begin sorts the replicas of a region by whether they have reached its index.
func (c *comparison) begin(g *group, out *Region) *tally {
	*out = Region{RegionID: g.id, Index: g.index, Verdict: Equal, StoreIDs: []uint64{}}
	t := &tally{c: c, out: out, odd: map[uint64]int64{}}
	for _, p := range g.replicas {
		if p.apart == "" {
			t.level, out.StoreIDs = append(t.level, p), append(out.StoreIDs, p.on.StoreID)
			continue
		}
		out.Verdict = Unclear
		if out.Apart = append(out.Apart, Apart{p.on.StoreID, p.at(), p.apart, p.empty}); !p.empty {
			t.late = append(t.late, p)
		}
	}
	return t
}

// end completes the result of the region.
func (t *tally) end() {
	for _, id := range slices.Sorted(maps.Keys(t.odd)) {
		t.out.Odd = append(t.out.Odd, Odd{id, t.odd[id]})
	}
	if t.out.Keys > 0 || t.out.Record != "" {
		t.out.Verdict = Differs
	}
}

// records compares the region records of replicas at the same index.
func (t *tally) records() {
	level, d := t.level, &dispute{}
	for _, p := range level {
		says := fmt.Sprint(p.Record)
		if p.on.Tablets { // the index of the tablet differs between healthy replicas
			says = fmt.Sprint(p.State, p.Region)
		}
		if p.Record == 0 {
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
			t.odd[p.on.StoreID] = 0
		}
	}
	for i, p := range level {
		if d.says[i] != abstains && d.says[i] != d.says[right] {
			t.out.Record = fmt.Sprintf("the %s of the region on store %d is not that on store %d",
				partOf(level[right], p), p.on.StoreID,
				level[right].on.StoreID)
		}
	}
}

// partOf returns the part in which two region records differ.
func partOf(a, b *replica) string {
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

// add counts a key that differs.
func (t *tally) add(mode scan.RawMode, key []byte, keys []*item, d *dispute) {
	all := t.all()
	user := key[1:]
	if mode.Versioned() {
		if u, err := mvcc.UserKey(key); err == nil {
			user = u
		}
	}
	if s := t.c.o.Schema; s != nil && s.Dropped(user) &&
		!slices.ContainsFunc(keys, func(k *item) bool {
			return len(k.versions) > 0 && k.versions[0].ts > t.c.o.SafePoint
		}) {
		t.out.Dropped++
		return
	}
	t.out.Keys++
	odd, ok := d.odd()
	records := cluster.Span{Lower: key, Upper: append(mvcc.AppendTS(bytes.Clone(key), 0), 0)}
	for i, p := range all { // damage may hide the record from a replica of the majority
		ok = ok && (d.says[i] == abstains || slices.Contains(odd, i) ||
			!cluster.Overlap(t.c.damaged[p.on], records))
	}
	if !ok {
		t.out.Undecided++
	} else {
		for _, i := range odd {
			t.odd[all[i].on.StoreID]++
		}
	}
	if len(t.first) < t.c.o.Rows {
		t.first = append(t.first, listed{bytes.Clone(user), d})
	}
}
