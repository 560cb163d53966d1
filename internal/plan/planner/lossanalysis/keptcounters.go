package lossanalysis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// The ids of the rows that a rewind deletes may be on invoices, and in other systems. So no counter
// goes back: each table and sequence of T gets the furthest value that its counter has had since.
// That value comes from three sources:
//   - The later versions of the counter, on any replica. The furthest counts, not the last, because
//     ALTER TABLE … FORCE and ALTER SEQUENCE … RESTART turn a counter back.
//   - The counters of a successor, a later table with the same name. TRUNCATE TABLE and ALTER TABLE
//     … PARTITION BY give a table a new id.
//   - The ids of the rows, if the stores may lack later versions of the counter.
//
// Source: pingcap/tidb v8.5 pkg/meta/meta_autoid.go, pkg/meta/autoid/autoid.go,
// pkg/autoid_service/autoid.go.

// counterID names a counter, in whichever database it is stored.
type counterID struct {
	table int64
	kind  string
}

// laterWrites are the answers of all stores about one keyspace.
type laterWrites struct {
	counters  map[counterID]report.LaterCounter
	tables    []report.LaterTable
	databases map[int64]string
}

// counterKeeper finds the kept counters of one keyspace. Its counterCheck searches the rows.
type counterKeeper struct {
	counterCheck
	later *laterWrites
	// byID and byName have the later definitions. A name is that of lowerName.
	byID   map[int64][]report.LaterTable
	byName map[string][]report.LaterTable
}

// keepCounters sets la.keptCounters, and replaces the findings of checkCounters about tables.
func keepCounters(la *Analysis) {
	isV2 := la.Reports.Stores[0].APIVersion == "V2"
	if la.Opt.NoCounters || len(la.Reports.Tables) == 0 && !isV2 {
		return
	}
	// Without a later timestamp, no row is deleted. PD might also continue below a version at T.
	needed := la.MaxTS() > la.Opt.ToTS
	schema := la.askSchema(la.Opt.ToTS, needed) // in the same round as the next question
	if !needed {
		return
	}
	keyspaces := askLater(la, isV2)
	if keyspaces == nil {
		return
	}
	found := cmp.Or(la.counters, &restart.Counters{})
	found.Behind, found.Unchecked = nil, nil
	for _, prefix := range slices.Sorted(maps.Keys(keyspaces)) {
		k := counterKeeper{later: keyspaces[prefix], counterCheck: counterCheck{Analysis: la,
			schema: schema, ingested: la.late.ingested, prefix: []byte(prefix),
			raised: map[counterID]int64{}, exhausted: map[counterID]bool{}}}
		if prefix != "" {
			k.schema = askSchemaIn(la, k.prefix, la.Opt.ToTS, needed)
		}
		if k.schema != nil {
			k.keep()
			found.Unchecked = append(found.Unchecked, k.Unchecked...)
		}
	}
	la.counters = found
	if found.Holds() && len(found.Unchecked) == 0 {
		la.counters = nil
	}
}

// askLater returns the later writes by the prefix of their keyspace; nil until all stores have
// answered.
func askLater(la *Analysis, isV2 bool) map[string]*laterWrites {
	spans := []keyrange.Span{keyrange.SchemaSpan}
	if isV2 {
		spans = append(spans, keyrange.Span{Start: []byte("x"), End: []byte("y")})
	}
	logs, answered := la.LogsIn(spans), true
	all := map[string]*laterWrites{"": {}}
	for _, store := range la.StoreIDs() {
		q := report.AskLaterCounters.Pose("", []uint64{store}, "TiDB's id counters after T",
			report.LaterQuery{After: la.Opt.ToTS, Logs: logs[store]})
		q.ID = fmt.Sprint(q.Kind, "-", replicastate.FingerprintOf(q.Argument))
		a := report.AskLaterCounters.Value(la.Answer(q.ID, store))
		if a == nil {
			la.notes.Pose(q, true)
			answered = false
			continue
		}
		for _, s := range a.Keyspaces {
			all[string(s.Prefix)] = cmp.Or(all[string(s.Prefix)], &laterWrites{})
			all[string(s.Prefix)].add(s)
		}
	}
	if !answered {
		return nil
	}
	return all
}

func (w *laterWrites) add(s report.LaterSchema) {
	if w.counters == nil {
		w.counters, w.databases = map[counterID]report.LaterCounter{}, map[int64]string{}
	}
	for _, c := range s.Counters {
		id := counterID{c.TableID, c.Kind}
		w.counters[id] = w.counters[id].With(c)
	}
	w.tables = append(w.tables, s.Tables...)
	maps.Copy(w.databases, s.Databases)
}

func lowerName(db, table string) string { return strings.ToLower(db + "\x00" + table) }

// keep adds the counters to keptCounters, and those that may still go back to Unchecked.
func (k *counterKeeper) keep() {
	k.byID, k.byName = map[int64][]report.LaterTable{}, map[string][]report.LaterTable{}
	for _, t := range k.later.tables {
		name := lowerName(cmp.Or(k.schema.Databases[t.DBID], k.later.databases[t.DBID]), t.Name)
		k.byID[t.ID], k.byName[name] = append(k.byID[t.ID], t), append(k.byName[name], t)
	}
	for i := range k.schema.Tables {
		t := &k.schema.Tables[i]
		successors := k.byName[lowerName(t.DB, t.Name)]
		if t.SequenceInfo != nil {
			k.raiseSequence(t, successors)
		}
		for _, a := range ownersOfCounters(t) {
			k.raiseTable(t, a, slices.Concat(k.byID[t.ID], successors))
		}
	}
	if !k.Alone() {
		k.raiseAboveRows()
	}
	for i := range k.schema.Tables {
		k.addRecords(&k.schema.Tables[i])
	}
	k.listUndefined()
}

// ownersOfCounters returns one AutoID for each counter of a table. If _tidb_rowid shares a counter
// with a column, the column decides its type.
func ownersOfCounters(t *report.SchemaTable) []tidb.AutoID {
	return slices.DeleteFunc(slices.Clone(t.AutoIDs), func(a tidb.AutoID) bool {
		return a.Use == tidb.RowID && slices.ContainsFunc(t.AutoIDs,
			func(o tidb.AutoID) bool { return o.Use != a.Use && o.Counter == a.Counter })
	})
}

// raiseTable raises the counter of a to its later values. It also takes those of the counters that
// later definitions use for the same purpose, because the kind of a counter can change.
func (k *counterKeeper) raiseTable(t *report.SchemaTable, a tidb.AutoID,
	definitions []report.LaterTable) {
	sources := []counterID{{t.ID, a.Counter}}
	for _, d := range definitions {
		for _, o := range d.AutoIDs {
			if (o.Use == tidb.RowID) == (a.Use == tidb.RowID) || o.Counter == a.Counter {
				sources = append(sources, counterID{d.ID, o.Counter})
			}
		}
	}
	for _, source := range sources {
		later := k.later.counters[source]
		value := uint64(max(later.Highest, 0))
		if a.Unsigned {
			value = later.HighestUnsigned
		}
		k.raise(t, a, value)
	}
}

// raise raises the counter of a, unless the value leaves no id. Each INSERT would then fail, and
// the rewind may be meant to cure just that. So the rows decide.
func (k *counterKeeper) raise(t *report.SchemaTable, a tidb.AutoID, value uint64) {
	if id := (counterID{t.ID, a.Counter}); value >= a.Max() {
		k.exhausted[id] = true
	} else if value > uint64(k.raised[id]) {
		k.raised[id] = int64(value)
	}
}

// raiseSequence moves a sequence to its furthest later value. One that has begun a new cycle since
// T continues where it was last.
func (k *counterKeeper) raiseSequence(t *report.SchemaTable, successors []report.LaterTable) {
	id, cycleID := counterID{t.ID, tidb.SequenceCounter}, counterID{t.ID, tidb.CycleCounter}
	later, stored := k.later.counters[id], storedCounter(t, id.kind, t.DBID)
	for _, d := range successors {
		if o, ok := k.later.counters[counterID{d.ID, id.kind}]; ok {
			later = later.With(o)
		}
	}
	cycles := k.later.counters[cycleID]
	switch q := t.SequenceInfo; {
	case later.Kind == "" || later.LastStart < stored.Written: // at most an old lock
	case q.Cycle && cycles.Highest > storedCounter(t, cycleID.kind, t.DBID).Value:
		k.raised[id], k.raised[cycleID] = later.Last, cycles.Highest
	case q.Increment > 0:
		k.raised[id] = max(later.Highest, stored.Value)
	default:
		k.raised[id] = min(later.Lowest, stored.Value)
	}
}

// storedCounter returns a counter as it was at T in one database. An absent one has the value 0.
func storedCounter(t *report.SchemaTable, kind string, db int64) report.Counter {
	for _, c := range t.Counters {
		if c.Kind == kind && c.DBID == db {
			return c
		}
	}
	return report.Counter{}
}

// raiseAboveRows raises the doubtful counters to the highest ids that rows have had at any time.
func (k *counterKeeper) raiseAboveRows() {
	k.addTables()
	edges := k.seek(k.spans, k.written)
	if edges == nil || !k.seekBelowMax(edges) {
		return // the plan is not final
	}
	for _, x := range k.tables {
		owners := ownersOfCounters(x.table)
		i := slices.IndexFunc(owners, func(a tidb.AutoID) bool { return a.Counter == x.Counter })
		k.raise(x.table, owners[i], k.findHighest(x, edges).Highest)
	}
}

// addRecords adds the raised counters of a table that are beyond their values at T.
func (k *counterKeeper) addRecords(t *report.SchemaTable) {
	owners := ownersOfCounters(t)
	if t.Sequence {
		owners = []tidb.AutoID{{Use: useOfSequence, Counter: tidb.SequenceCounter},
			{Use: useOfSequence, Counter: tidb.CycleCounter}}
	}
	for _, a := range owners {
		value, isRaised := k.raised[counterID{t.ID, a.Counter}]
		// Releases of TiDB differ in the database whose counter a moved table uses.
		for _, db := range slices.Compact([]int64{t.DBID, cmp.Or(t.FirstDBID, t.DBID)}) {
			stored := storedCounter(t, a.Counter, db)
			isLower := !t.Sequence && uint64(value) < uint64(stored.Value) &&
				(a.Unsigned || stored.Value > 0)
			switch {
			case !isRaised || value == stored.Value || isLower:
			case k.Alone(): // the replicas on other stores would not get the same record
				k.Unchecked = append(k.Unchecked, restart.Counter{Table: t.FullName(), Use: a.Use})
			default:
				kept := plan.KeptCounter{Table: t.FullName(), Value: value, StartTS: k.Opt.ToTS - 1,
					Key: slices.Concat(k.prefix, a.Key(db, t.ID))}
				if stored.Written == k.Opt.ToTS { // the record replaces one of this transaction
					kept.StartTS = stored.Start
				}
				k.keptCounters = append(k.keptCounters, kept)
			}
		}
	}
}

// listUndefined names the later counters of the tables whose definitions damage may hide.
func (k *counterKeeper) listUndefined() {
	var ids []int64
	for id := range k.later.counters {
		existedAtT := k.schema.NextGlobalID == 0 || id.table <= k.schema.NextGlobalID
		if k.schema.Partial && existedAtT && k.schema.Table(id.table) == nil {
			ids = append(ids, id.table)
		}
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		k.Unchecked = append(k.Unchecked,
			restart.Counter{Table: fmt.Sprint("table ", id), Use: "any counter"})
	}
}
