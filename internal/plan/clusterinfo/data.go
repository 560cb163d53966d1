package clusterinfo

import (
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/lossranges"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file finds out which SQL tables a cluster has, and which of them lie in a key range. So a
// message can say "shop.orders" instead of a range of keys.
//
// Two fields of Info have the tables. input.Tables has the names that the stores have read from
// TiDB's schema. tables has the sorted ids of all known tables, also of those that only a key
// shows.

// SchemaIn tells whether a range has keys of TiDB's schema, in a cluster that may have one.
func (f *Info) SchemaIn(start, end raftstate.Key) bool {
	_, overlaps := keyrange.SchemaSpan.Cut(start, end)
	return len(f.tables) > 0 && !f.Layout.NoTiDB && overlaps
}

// findLayout sets f.Layout. It sets NoTiDB only if no report names a table, and one of two things
// proves that there is none:
//   - An intact replica covers the keys of the schema, so the schema is really empty.
//   - An intact replica covers the keys where tables begin, and no table id is known at all.
//
// Neither counts if a region begins in a table of a keyspace: reports omit the schema of such a
// TiDB.
func (f *Info) findLayout(s *regionSurvey) {
	f.Layout.Keyspaces = f.input.Keyspaces()
	noTables := len(f.tables) == 0 && s.firstTable
	f.Layout.NoTiDB = !s.keyspaceTable && (s.schema || noTables)
}

var firstTable = keyrange.TableSpan(1)

// noteLayout gathers the evidence for findLayout from the live replicas of one region. If a report
// names a table, the cluster has a TiDB, and no evidence is needed. Otherwise it may set:
//   - s.keyspaceTable, if a replica begins in a table of a keyspace.
//   - s.schema, if an intact replica covers the keys of the schema.
//   - s.firstTable, if an intact replica covers the keys of the table with id 1.
func (f *Info) noteLayout(s *regionSurvey, live []*report.PeerReport) {
	if len(f.input.Tables) > 0 {
		return
	}
	for _, p := range live {
		r := p.Region
		// Reports have no schema of a TiDB in a keyspace.
		if !s.keyspaceTable && f.input.Keyspaces() {
			user, _, _ := mvcc.DecodeBytes(r.StartKey)
			const withKeyspaces = true
			k := mvcc.DescribeKey(user, withKeyspaces)
			s.keyspaceTable = k.KeyspaceID != nil && k.TableID != 0
		}
		coversIntact := func(keys keyrange.Span) bool {
			return keyrange.Covers(r.StartKey, r.EndKey, keys.Start, keys.End) && p.Gaps == "" &&
				p.State == raftstate.Normal && f.stores[p.StoreID] != nil &&
				!f.stores[p.StoreID].Damaged
		}
		s.schema = s.schema || coversIntact(keyrange.SchemaSpan)
		s.firstTable = s.firstTable || coversIntact(firstTable)
	}
}

// Data collects key ranges, and names the tables in them for a message. Add and AddRows fill it.
type Data struct {
	f *Info
	// schema is true if a range has keys of TiDB's schema.
	schema bool
	// tables has the ids of the tables in the ranges. Tables sorts them, and removes repetitions.
	tables []int64
	keys   []keyrange.Span // all ranges, as long as none has a table
	// marksParts: the name of a partitioned table alone means all of it. See TableParts.
	marksParts bool
}

// Catalog returns the known tables.
func (f *Info) Catalog() *lossranges.Catalog {
	c := lossranges.NewCatalog(f.input.Tables, f.tables...)
	c.Layout = f.Layout
	return c
}

// Data returns an empty collection.
func (f *Info) Data() *Data { return &Data{f: f} }

// DataIn names the data in a range for messages; see Data.String.
func (f *Info) DataIn(start, end raftstate.Key) string {
	d := f.Data()
	d.Add(start, end)
	return d.String()
}

// Tables names the data in the ranges of some regions.
func (f *Info) Tables(spans []keyrange.Span) report.Tables { return f.Data().describe(spans) }

// TableParts is Tables for a statement that is false of the rest of a table, such as "it was idle".
// If the ranges leave out a partition, it does not name the entire table.
func (f *Info) TableParts(spans []keyrange.Span) report.Tables {
	return (&Data{f: f, marksParts: true}).describe(spans)
}

func (d *Data) describe(spans []keyrange.Span) report.Tables {
	for _, s := range spans {
		d.Add(s.Start, s.End)
	}
	return report.Tables{Regions: len(spans), IDs: d.Tables(), Names: d.String()}
}

// Add adds a range.
func (d *Data) Add(start, end raftstate.Key) {
	d.schema = d.schema || d.f.SchemaIn(start, end)
	d.tables = append(d.tables,
		lossranges.TablesIn(d.f.tables, keyrange.Span{Start: start, End: end})...)
	if len(d.tables) == 0 {
		d.keys = append(d.keys, keyrange.Span{Start: start, End: end})
	}
}

// AddRows adds a span that begins and ends at existing rows. Unlike Add, it includes the tables of
// these two rows even if Info does not know them.
func (d *Data) AddRows(s keyrange.Span) {
	d.Add(s.Start, s.End)
	for _, id := range []int64{keyrange.TableOf(s.Start), keyrange.TableOf(s.End)} {
		if id != 0 {
			d.tables = append(d.tables, id)
		}
	}
}

// Tables returns the ids of the tables, sorted.
func (d *Data) Tables() []int64 {
	slices.Sort(d.tables)
	d.tables = slices.Compact(d.tables)
	return d.tables
}

// String names the first tables, and gives the number of the others. Without tables, it names the
// first keys. Ranges that lie side by side count as one.
func (d *Data) String() string {
	out := d.names()
	if d.schema {
		out = slices.Insert(out, 0, "the schema")
	}
	if len(out) > 0 || len(d.keys) == 0 {
		return strings.Join(out, ", ")
	}
	ranges := keyrange.Union(d.keys)
	keys := lossranges.Keys(d.f.Layout, ranges[0])
	if len(ranges) > 1 {
		keys += " and " + humanize.Plural(len(ranges)-1, "more range", "more ranges")
	}
	return keys
}

// names returns the names of the first five tables, and then the number of the others. All
// partitions of a table share one name. TiDB's own tables come last.
func (d *Data) names() (out []string) {
	const most = 5
	byOwner := map[loss.Owner][]int64{}
	for _, id := range d.Tables() {
		if owner := loss.OwnerOf(d.f.input.Tables, id); id != loss.EndOfReservedIDs {
			byOwner[owner] = append(byOwner[owner], id)
		}
	}
	ids := slices.Concat(byOwner[loss.User], byOwner[loss.Unnamed], byOwner[loss.System],
		byOwner[loss.Housekeeping])
	// The partitions of a table need not have adjacent ids.
	nameOf := func(id int64) [2]string {
		return [2]string{d.f.input.Tables[id].DB, d.f.input.Tables[id].Name}
	}
	idsLeft := map[[2]string]int{}
	for _, id := range ids {
		idsLeft[nameOf(id)]++
	}
	more := 0
	for _, id := range ids {
		t, named := d.f.input.Tables[id]
		parts := idsLeft[nameOf(id)]
		if named && parts == 0 {
			continue
		}
		delete(idsLeft, nameOf(id))
		hasSeveral := named && parts > 1
		switch {
		case len(out) == most:
			more++
		case hasSeveral && d.marksParts && d.lacksPartitionOf(t):
			out = append(out, "parts of "+t.DB+"."+t.Name)
		case t.Partition == "" && d.marksParts && d.lacksPartitionOf(t):
			// No other keys have the id of a partitioned table itself.
			out = append(out, "any global index of "+t.DB+"."+t.Name)
		case hasSeveral:
			out = append(out, t.DB+"."+t.Name)
		default:
			out = append(out, d.f.input.TableName(id))
		}
	}
	if more > 0 {
		out = append(out, humanize.Plural(more, "more table", "more tables"))
	}
	return out
}

// lacksPartitionOf tells whether a table has a partition outside of d.tables, which must be sorted.
func (d *Data) lacksPartitionOf(t report.TableName) bool {
	for id, other := range d.f.input.Tables {
		if other.Partition != "" && other.DB == t.DB && other.Name == t.Name {
			if _, has := slices.BinarySearch(d.tables, id); !has {
				return true
			}
		}
	}
	return false
}

// addTable adds the table of an encoded key.
func (f *Info) addTable(k raftstate.Key) {
	if id := keyrange.TableOf(k); id != 0 && (len(f.tables) == 0 ||
		f.tables[len(f.tables)-1] != id) {
		f.tables = append(f.tables, id)
	}
}

// findTables finds the known tables: those that the schema names, those in which a region begins
// or ends (see addPeers), those with recent writes, and those of which a store has counted rows.
func (f *Info) findTables() {
	f.tables = slices.AppendSeq(f.tables, maps.Keys(f.input.Tables))
	for _, r := range f.pdRegions { // the regions that PD knows
		f.addTable(r.StartKey)
	}
	for _, a := range f.input.Activity {
		for _, t := range a.Tables {
			if t.Table != 0 {
				f.tables = append(f.tables, t.Table)
			}
		}
	}
	for _, rows := range report.AskHeld.Values(f.input.Answers) {
		for _, h := range rows.Held {
			if h.Table != 0 {
				f.tables = append(f.tables, h.Table)
			}
		}
	}
	slices.Sort(f.tables)
	f.tables = slices.Compact(f.tables)
}
