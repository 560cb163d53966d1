package htmlreport

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file builds the data for the map of regions in the HTML page. The map shows the state of
// each replica, by store and key range, before and after the repair. buildMap first collects an
// area for each region from the reports and the plan. It then encodes the areas as a compact
// regionMap, which page.js draws.

// state is what happened, or will happen, to a replica or a region. If the map has no room for two
// replicas, it shows the higher state.
type state int

const (
	none     state = iota
	replaced       // after the repair, other regions have these keys
	outdated       // newer regions have these keys
	healthy
	rewound
	repaired
	leaderless
	damaged
	fromOldReplica
	lost
	empty
)

// stateNames are for people, in the order of the states.
var stateNames = []string{"", "merged or split", "outdated copy", "healthy", "back to T",
	"repaired", "no leader", "with a problem", "from an outdated replica", "lost", "new and empty"}

// regionMap is the data from which page.js draws the regions of all stores.
//
// The boundaries of all regions, in order, cut the key space into parts. A region covers Width
// parts, from part Start on. The fields from ID to harm are columns with one element for each
// region, because 100,000 objects would need ten times the room. "As differences" means that an
// element holds its value minus the value before it: the ids 10, 12, 13 become 10, 2, 1.
type regionMap struct {
	States []string   `json:"states"`
	Stores []mapStore `json:"stores"`
	Keys   []string   `json:"keys"`  // for people; part i begins at key i
	Bands  []band     `json:"bands"` // what the parts belong to
	Tables []table    `json:"tables"`
	Texts  []string   `json:"texts"` // each is stored once, and shared by the regions
	After  bool       `json:"after"` // there is a plan

	ID    []int64 `json:"id"`    // as differences
	Start []int   `json:"start"` // as differences
	Width []int   `json:"width"`
	// Before and Then have the states of the replicas, before and after the repair. Each element is
	// an index of Texts. The text "0 3 1 9" means: healthy (3) on Stores[0], lost (9) on Stores[1].
	Before []int `json:"before"`
	Then   []int `json:"then"`
	// Was and Is are the state of the region as clients see it, before and after the repair.
	Was  []state `json:"was"`
	Is   []state `json:"is"`
	Why  []int   `json:"why"`  // index of texts
	Loss []int   `json:"loss"` // index of texts
	// Raft has three numbers for each surviving replica of a region that changes: the index of the
	// store, the last index of its raft log, and the index of the text that says why it is not
	// kept. Last indexes are differences to the first one.
	Raft [][]int64 `json:"raft"`

	// harm is the loss of each region, for the verdict and the list of tables.
	harm []harm
	// lostStores counts the failed stores of the plan.
	lostStores int
}

// harm is how much data of a region is lost.
type harm int

const (
	noHarm harm = iota
	maybeLastWrites
	someWrites
	allData
)

// harmTexts describe each harm, in the order of the constants. %s is a number of regions.
var harmTexts = []string{"", "possibly the last writes of %s", "committed writes of %s",
	"all data of %s"}

type mapStore struct {
	ID   uint64 `json:"id"`
	Name string `json:"name"` // its directory
	Lost bool   `json:"lost,omitempty"`

	Host   string  `json:"-"`
	TiKV   string  `json:"-"`
	Newest mvcc.TS `json:"-"` // commit
}

// band is a stretch of parts that begin in the same table.
type band struct {
	Name  string `json:"name"`
	First int    `json:"first"`
}

// table is a table with the parts that hold its rows.
type table struct {
	Name  string `json:"name"`
	First int    `json:"first"`
	End   int    `json:"end"` // exclusive
}

// area is a region with one key range. If the replicas of a region differ in their ranges, it has
// several areas. addReplicas fills an area from the reports, and addDecision from the plan.
type area struct {
	id         uint64
	start, end string
	// The state of each replica, and of the region, before and after the repair.
	replicasBefore, replicasAfter cells
	stateBefore, stateAfter       state
	// why explains the state. loss describes the lost data, and harm grades it.
	why, loss string
	harm      harm
	// raft becomes an element of regionMap.Raft.
	raft []int64
}

// makeLastIndexesRelative subtracts the last index of the first survivor from those of the others.
// raft has three numbers for each survivor; see regionMap.Raft.
func makeLastIndexesRelative(raft []int64) {
	const perSurvivor, lastIndex = 3, 1
	for other := perSurvivor; other < len(raft); other += perSurvivor {
		raft[other+lastIndex] -= raft[lastIndex]
	}
}

// cells has the state of each replica of a region. Regions are many, and their replicas few, so a
// map would take more memory.
type cells []cell

type cell struct {
	store int // index
	state state
}

func (c *cells) set(store int, to state) {
	i := slices.IndexFunc(*c, func(x cell) bool { return x.store == store })
	if i < 0 {
		i, *c = len(*c), append(*c, cell{store: store})
	}
	(*c)[i].state = to
}

func (c cells) String() string {
	slices.SortFunc(c, func(a, b cell) int { return cmp.Compare(a.store, b.store) })
	var b strings.Builder
	for _, x := range c {
		fmt.Fprintf(&b, "%d %d ", x.store, x.state)
	}
	return strings.TrimSpace(b.String())
}

// mapper holds the state of buildMap.
type mapper struct {
	*regionMap
	page *Page
	// areas has the results of findOrAddArea, by region id and range.
	areas map[string]*area
	// storeIndex maps a store id to its index in Stores, and textIndex a text to its index in
	// Texts.
	storeIndex map[uint64]int
	textIndex  map[string]int
}

// buildMap makes the map from the reports of the stores and from the plan.
func (p *Page) buildMap() *regionMap {
	m := &mapper{regionMap: &regionMap{States: stateNames, After: p.plan != nil}, page: p,
		areas: map[string]*area{}, storeIndex: map[uint64]int{}, textIndex: map[string]int{}}
	m.internText("") // index 0 means no text
	m.addStores()
	regions, planned := cmp.Or(p.plan, new(plan.Plan)).Regions, map[uint64]*plan.RegionPlan{}
	for i := range regions {
		planned[regions[i].ID] = &regions[i]
	}
	m.addReplicas(planned)
	for i := range regions {
		m.addDecision(&regions[i])
	}
	m.fillColumns()
	return m.regionMap
}

func (m *mapper) addStores() {
	if in := m.page.reports; in != nil {
		newest := findNewestCommits(in, m.page.loss)
		for _, s := range in.Stores {
			m.Stores = append(m.Stores, mapStore{ID: s.StoreID, Name: s.DataDir,
				Host: s.Host, TiKV: s.TiKV, Newest: newest[s.StoreID]})
		}
	}
	if made := m.page.plan; made != nil {
		for _, s := range made.Stores {
			m.Stores = append(m.Stores, mapStore{ID: s.StoreID})
		}
		for _, id := range made.FailedStores {
			m.Stores = append(m.Stores, mapStore{ID: id, Lost: true})
			m.lostStores++
		}
	}
	// A store may be listed twice. Its first entry stays, which has the facts of its report.
	slices.SortStableFunc(m.Stores, func(a, b mapStore) int { return cmp.Compare(a.ID, b.ID) })
	m.Stores = slices.CompactFunc(m.Stores, func(a, b mapStore) bool { return a.ID == b.ID })
	for i, s := range m.Stores {
		m.storeIndex[s.ID] = i
	}
}

// findOrAddArea returns the part of the map for one region and range.
func (m *mapper) findOrAddArea(id uint64, start, end raftstate.Key) *area {
	key := fmt.Sprintf("%d %d %s%s", id, len(start), string(start), string(end))
	a := m.areas[key]
	if a == nil {
		a = &area{id: id, start: string(start), end: string(end)}
		m.areas[key] = a
	}
	return a
}

// addReplicas adds the replicas that the stores have today, and those of lost stores.
func (m *mapper) addReplicas(planned map[uint64]*plan.RegionPlan) {
	if m.page.reports == nil {
		return
	}
	// newest has the newest descriptor of each region. troubled has the texts of errors by region
	// and store, and is filled only if there is no plan. Store 0 stands for all replicas of a
	// region.
	newest, troubled := map[uint64]*raftstate.Region{}, map[place]string{}
	for _, j := range m.page.problems {
		if m.page.plan == nil && j.Severity >= problem.Error {
			troubled[placeOf(j)] = j.What
		}
	}
	for _, replica := range m.page.reports.UnpackAll().Peers {
		if !replica.Live() || replica.State == raftstate.Tombstone {
			continue
		}
		if n := newest[replica.RegionID]; n == nil ||
			replicastate.CompareEpoch(n.Epoch, replica.Region.Epoch) < 0 {
			newest[replica.RegionID] = replica.Region
		}
		a := m.findOrAddArea(replica.RegionID, replica.Region.StartKey, replica.Region.EndKey)
		replicaState := healthy
		r := planned[replica.RegionID]
		trouble := cmp.Or(troubled[place{replica.RegionID, replica.StoreID}],
			troubled[place{replica.RegionID, 0}])
		switch {
		case !replica.Usable:
			replicaState = damaged
			a.why = cmp.Or(a.why, replica.Reason)
		case r != nil && outcome(r) == outdated:
			replicaState = outdated
		case r != nil && (r.LostQuorum || !replicastate.Quorum(replica.Region, m.survives)):
			replicaState = leaderless
		case trouble != "":
			replicaState, a.why = damaged, trouble
		}
		store := m.storeIndex[replica.StoreID]
		a.replicasBefore.set(store, replicaState)
		// A region has the worst state of its current replicas.
		if replicaState != outdated {
			a.stateBefore = max(a.stateBefore, replicaState)
		}
		// The area counts as replaced, unless the lines below or addDecision give it a state.
		a.stateAfter = max(a.stateAfter, replaced)
		if r == nil { // the plan does not change it
			a.stateAfter = max(a.stateAfter, replicaState)
			if m.page.plan != nil && m.page.plan.ToTS != 0 {
				a.stateAfter = rewound
			}
			a.replicasAfter.set(store, a.stateAfter)
		}
	}
	// Lost stores have no reports. The newest descriptors tell which replicas they had.
	for id, r := range newest {
		a := m.findOrAddArea(id, r.StartKey, r.EndKey)
		for _, peer := range r.Peers {
			if store, ok := m.storeIndex[peer.StoreID]; ok && m.Stores[store].Lost {
				a.replicasBefore.set(store, lost)
				if planned[id] == nil {
					a.replicasAfter.set(store, lost)
				}
			}
		}
	}
}

// survives tells whether the store of a peer is not lost for ever.
func (m *mapper) survives(peer raftstate.Peer) bool {
	at, ok := m.storeIndex[peer.StoreID]
	return !ok || !m.Stores[at].Lost
}

// addDecision adds the decision about a region.
func (m *mapper) addDecision(r *plan.RegionPlan) {
	a := m.findOrAddArea(r.ID, r.Range.Start, r.Range.End)
	a.stateAfter, a.why = outcome(r), r.Reason
	// Without reports, the plan must also tell the state before the repair.
	switch {
	case r.Decision == plan.DecisionCreate:
		a.stateBefore = lost
	case m.page.reports == nil && r.LostQuorum:
		a.stateBefore = leaderless
	case m.page.reports == nil:
		a.stateBefore = healthy
	}
	for _, s := range r.Survivors {
		if at, ok := m.storeIndex[s.StoreID]; ok {
			if m.page.reports == nil {
				a.replicasBefore.set(at, a.stateBefore)
			}
			why := m.internText(s.Why)
			a.raft = append(a.raft, int64(at), int64(s.Last), int64(why))
		}
	}
	for _, peer := range r.New.Peers {
		if at, ok := m.storeIndex[peer.StoreID]; ok {
			a.replicasAfter.set(at, a.stateAfter)
			if m.Stores[at].Lost {
				a.replicasAfter.set(at, lost)
			}
		}
	}
	switch notes := strings.Join(r.Loss.Notes, "; "); {
	case r.Decision == plan.DecisionCreate:
		a.harm, a.loss = allData, "All data of this range is lost."
	case r.Loss.Certainty == loss.Certain:
		for _, e := range r.Loss.Entries {
			notes = cmp.Or(notes, e.Why)
		}
		a.harm, a.loss = someWrites, "Committed writes are lost. "+sentence(notes)
	case r.Loss.Certainty == loss.Possible:
		a.harm, a.loss = maybeLastWrites, "The last writes may be lost. "+sentence(notes)
	}
}

// internText returns the index of s in Texts. It appends s if that is new.
func (m *mapper) internText(s string) int {
	i, ok := m.textIndex[s]
	if !ok {
		i = len(m.Texts)
		m.textIndex[s], m.Texts = i, append(m.Texts, s)
	}
	return i
}

// fillColumns sorts the areas by key, and writes them into the columns.
func (m *mapper) fillColumns() {
	all := slices.SortedFunc(maps.Values(m.areas), func(a, b *area) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.id, b.id),
			cmp.Compare(a.end, b.end))
	})
	bounds := []string{""}
	for _, a := range all {
		bounds = append(bounds, a.start, a.end)
	}
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	partAt := make(map[string]int, len(bounds))
	for i, b := range bounds {
		partAt[b] = i
	}
	prevID, prevStart := int64(0), 0
	for _, a := range all {
		first, end := partAt[a.start], partAt[a.end]
		if a.end == "" {
			end = len(bounds)
		}
		m.ID, m.Start = append(m.ID, int64(a.id)-prevID), append(m.Start, first-prevStart)
		m.Width = append(m.Width, end-first)
		prevID, prevStart = int64(a.id), first
		m.Before = append(m.Before, m.internText(a.replicasBefore.String()))
		m.Then = append(m.Then, m.internText(a.replicasAfter.String()))
		m.Was, m.Is = append(m.Was, a.stateBefore), append(m.Is, a.stateAfter)
		m.harm = append(m.harm, a.harm)
		m.Why, m.Loss = append(m.Why, m.internText(a.why)), append(m.Loss, m.internText(a.loss))
		makeLastIndexesRelative(a.raft)
		m.Raft = append(m.Raft, a.raft)
	}
	m.nameBoundaries(bounds)
}

// pack returns the map as the script reads it: base64 of compressed JSON.
func (m *regionMap) pack() (string, error) {
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return "", err
	}
	if err := cmp.Or(json.NewEncoder(z).Encode(m), z.Close()); err != nil {
		return "", err
	}
	return base64.RawURLEncoding.EncodeToString(b.Bytes()), nil
}
