// Package guard shows from the rows themselves that a repair deletes none that the result lacks.
//
// It shares no decision with the planner. It takes the replicas that a repair writes and deletes,
// and finds the spans in which a store loses its rows. There it looks for the newest version of
// each row on the replicas that stay. docs/planner.md has the rules.
package guard

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Store is an opened store with its part of a repair. Its regions are those before the repair, and
// its data are those after it.
type Store struct {
	*scan.Store
	Actions []plan.Action
	// Erased are the rows that empty regions have taken out of the data already, by region id.
	Erased map[uint64][]plan.Held
	// Forgets: the repair gives up replicas whose records are lost. Their rows may be at any key
	// outside the live regions.
	Forgets bool
}

// Repair is what Check judges.
type Repair struct {
	Stores []Store
	// Plan tells what happens on stores that are not opened; nil for a command without a plan.
	Plan *plan.Plan
	// Problems are those that the command has found itself.
	Problems []problem.JSON
	// SafePoint: GC may have deleted versions up to here. It is mvcc.MaxTS if nobody knows.
	SafePoint mvcc.TS
	// Tables calls fn for each table in the schema that a store has.
	Tables func(ctx context.Context, s *scan.Store, fn func(plan.TableName)) error
}

type guard struct {
	Repair
	stores  map[uint64]*opened
	actions map[uint64][]plan.Action // of all stores, opened or not
	until   mvcc.TS                  // the repair was asked to delete later versions
	merged  map[uint64]bool          // regions that a tombstone shows to be merged into another one
	named   map[subject]bool
	forgets bool // any store does
	// tombstones are the replicas that the repair deletes.
	tombstones map[subject]bool
}

// opened is a store with what the guard has found there.
type opened struct {
	*scan.Store
	erased  map[uint64][]plan.Held
	forgets bool
	mode    scan.RawMode
	tables  map[int64]plan.TableName // nil until they are needed
	// deleted is by problem.RowsDeleted.Named.
	deleted map[bool]*finding
	unseen  finding
}

func (s *opened) has(region uint64) bool {
	_, ok := s.Region(region)
	return ok
}

// finding is a problem, as far as it is known.
type finding struct {
	rows  map[int64]count // by table
	ids   map[uint64]bool // regions of a loss; stores that could not be read
	empty bool
}

func (f *finding) add(rows []plan.Held, ids ...uint64) {
	if f.rows == nil {
		f.rows, f.ids = map[int64]count{}, map[uint64]bool{}
	}
	for _, h := range rows {
		c := f.rows[h.Table]
		c.add(count{h.Rows, h.Last})
		f.rows[h.Table] = c
	}
	for _, id := range ids {
		f.ids[id] = true
	}
}

// Check returns the problems of each opened store, by store id. It reads only spans in which the
// repair writes or deletes a replica, and holds no rows in memory but those of unapplied entries.
func Check(ctx context.Context, r Repair) (map[uint64][]problem.Problem, error) {
	if !slices.ContainsFunc(r.Stores, func(s Store) bool {
		return len(s.Actions) > 0 || s.Forgets
	}) &&
		(r.Plan == nil || len(r.Plan.Regions) == 0) {
		return nil, nil
	}
	g, err := newGuard(r)
	if err != nil {
		return nil, err
	}
	defer progress.Begin(r.Stores[0].FS, "comparing the rows of deleted replicas").End()
	for span, here := range spans(g.replicas()) {
		if err := cmp.Or(context.Cause(ctx), g.span(ctx, span, here)); err != nil {
			return nil, err
		}
	}
	return g.problems(ctx)
}

func newGuard(r Repair) (g *guard, err error) {
	g = &guard{Repair: r, stores: map[uint64]*opened{}, actions: map[uint64][]plan.Action{},
		until: mvcc.MaxTS, merged: map[uint64]bool{}, named: map[subject]bool{},
		tombstones: map[subject]bool{}}
	if p := r.Plan; p != nil {
		g.until = cmp.Or(p.ToTS, g.until)
		for _, s := range p.Stores {
			g.actions[s.StoreID] = s.Actions
		}
	}
	for _, s := range r.Stores {
		o := &opened{Store: s.Store, erased: maps.Clone(s.Erased), forgets: s.Forgets,
			deleted: map[bool]*finding{false: {}, true: {}}}
		if o.mode, err = rawMode(s.Store); err != nil {
			return nil, err
		}
		g.stores[s.Ident.StoreID], g.actions[s.Ident.StoreID] = o, s.Actions
		g.forgets = g.forgets || s.Forgets
	}
	// A store without rows does not show that the others have raw data.
	for _, a := range g.stores {
		for _, b := range g.stores {
			a.mode = max(a.mode, b.mode)
		}
	}
	g.findNamed()
	return g, nil
}

// span judges one span. here are its replicas.
func (g *guard) span(ctx context.Context, in plan.Span, here []*replica) error {
	changed := slices.ContainsFunc(here, func(r *replica) bool { return r.action != nil })
	if !changed && !g.forgets {
		return nil
	}
	all := keepers(here)
	empty := beginsEmpty(all)
	var seen []*keeper
	for _, r := range all {
		if s := g.stores[r.store]; s != nil && empty {
			g.note(s, s.erased[r.ID], here, all)
			delete(s.erased, r.ID)
		} else if s != nil {
			k, err := g.newKeeper(r, here, in)
			if err != nil {
				return err
			}
			seen = append(seen, k)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.stores)) {
		forgotten := g.stores[id].forgets && on(here, id, false) == nil
		if !forgotten && !(changed && loses(id, here, all)) {
			continue
		}
		c := comparison{guard: g, from: g.stores[id], old: on(here, id, false), keepers: seen}
		lost, err := c.run(ctx, in)
		if err != nil {
			return err
		}
		if len(lost) == 0 {
			continue
		}
		if others := g.unread(c.old, all, seen); len(others) > 0 && !empty ||
			forgotten && len(all) == 0 {
			c.from.unseen.add(lost, others...)
		} else {
			g.note(c.from, lost, here, all)
		}
	}
	return nil
}

// unread returns the stores that may keep the rows of a span, and that the guard cannot read.
func (g *guard) unread(old *replica, all []*replica, seen []*keeper) (stores []uint64) {
	add := func(store uint64) {
		if g.stores[store] == nil && (g.Plan == nil || g.Plan.Alone || g.Plan.Store(store) != nil) {
			stores = append(stores, store)
		}
	}
	for _, k := range seen {
		if k.waits {
			stores = append(stores, k.store)
		}
	}
	for _, r := range all {
		add(r.store)
	}
	if len(all) > 0 && all[0].written() {
		return stores
	}
	regions := slices.Clone(all)
	if old != nil {
		regions = append(regions, old)
	}
	for _, r := range regions {
		for _, p := range r.Peers {
			if !g.tombstones[subject{p.StoreID, r.ID}] {
				add(p.StoreID)
			}
		}
	}
	if len(stores)+len(all) == 0 { // another region, of which a plan tells nothing
		for store := range g.actions {
			add(store)
		}
	}
	return stores
}

// note adds rows that a store loses for certain.
func (g *guard) note(s *opened, rows []plan.Held, here, keepers []*replica) {
	if !slices.ContainsFunc(rows, func(h plan.Held) bool { return h.Rows > 0 }) {
		return
	}
	store := s.Ident.StoreID
	var ids []uint64
	named := g.named[subject{store: store}]
	if old := on(here, store, false); old != nil {
		ids = []uint64{old.ID}
		named = named || g.named[subject{store, old.ID}] || beginsEmpty(keepers) && g.Plan != nil &&
			slices.Contains(g.Plan.ByHand,
				plan.ByHand{Region: old.ID, Store: store, What: "tombstone"})
	}
	for _, r := range here {
		named = named || g.named[subject{region: r.ID}]
	}
	f := s.deleted[named]
	f.add(rows, ids...)
	f.empty = f.empty || beginsEmpty(keepers)
}

// subject is a region, a store, or a replica.
type subject struct{ store, region uint64 }

// findNamed finds the losses that the operator has asked for, or has to accept by another name.
func (g *guard) findNamed() {
	for _, p := range g.Problems {
		var at struct {
			Store  uint64 `json:"store_id"`
			Region uint64 `json:"region_id"`
		}
		if p.Severity != problem.Error || json.Unmarshal(p.Details, &at) != nil {
			continue
		}
		switch p.Name {
		case new(problem.CertainLoss).Name(), new(problem.RecreatedRegion).Name():
			g.named[subject{region: at.Region}] = true
		case new(problem.ReturnedStore).Name():
			g.named[subject{store: at.Store}] = true
		case new(problem.LastReplica).Name(), new(problem.RefusedCopy).Name():
			g.named[subject{at.Store, at.Region}] = true
		}
	}
	if g.Plan == nil {
		return
	}
	for _, h := range g.Plan.ByHand {
		if h.What == "recreate" {
			g.named[subject{region: h.Region}] = true
		}
	}
}

// schema returns the tables that a store knows.
func (g *guard) schema(ctx context.Context, s *opened) (map[int64]plan.TableName, error) {
	if s.tables != nil {
		return s.tables, nil
	}
	s.tables = map[int64]plan.TableName{}
	return s.tables, g.Tables(ctx, s.Store, func(t plan.TableName) { s.tables[t.ID] = t })
}

// dropped tells whether the schema on the other stores is newer than a table, and lacks it.
func (g *guard) dropped(ctx context.Context, from *opened, table int64) (later bool, err error) {
	for _, s := range g.stores {
		if s == from {
			continue
		}
		tables, err := g.schema(ctx, s)
		if _, there := tables[table]; there || err != nil {
			return false, err
		}
		for id := range tables {
			// The tables of TiDB itself have ids from the top.
			if later = later || id > table && id < 1<<40; later {
				break
			}
		}
	}
	return later, nil
}

func (g *guard) problems(ctx context.Context) (map[uint64][]problem.Problem, error) {
	var names plan.Input
	var err error
	rows := func(f *finding) problem.Rows {
		if names.Tables == nil {
			names.Tables = map[int64]plan.TableName{}
			for _, id := range slices.Sorted(maps.Keys(g.stores)) {
				tables, bad := g.schema(ctx, g.stores[id])
				err = cmp.Or(err, bad)
				maps.Copy(names.Tables, tables)
			}
		}
		var held []plan.Held
		for table, c := range f.rows {
			held = append(held, plan.Held{Table: table, Rows: c.rows, Last: c.newest})
		}
		return cluster.RowsOf(names, held)
	}
	out := map[uint64][]problem.Problem{}
	for id, s := range g.stores {
		for _, named := range []bool{false, true} {
			if f := s.deleted[named]; f.rows != nil {
				out[id] = append(out[id], &problem.RowsDeleted{Store: id, Dir: s.Layout.Dir,
					Regions: slices.Sorted(maps.Keys(f.ids)), Rows: rows(f), Empty: f.empty,
					Named: named})
			}
		}
		if f := &s.unseen; f.rows != nil {
			out[id] = append(out[id], &problem.RowsNotCompared{Store: id, Rows: rows(f),
				Others: slices.Sorted(maps.Keys(f.ids))})
		}
	}
	return out, err
}
