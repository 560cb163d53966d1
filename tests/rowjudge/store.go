package rowjudge

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/ddl"
)

// store is the Cluster of a server without TiKV. It has the rows and definitions of some cases as
// TiDB would have written them, but no index entries.
type store struct {
	*Judge
	dir     string
	runs    []*run
	overlay *rocks.Overlay
	// versions counts the steps of DDL.
	versions int
}

// firstTS is after all commits of the fixture. safePoint is just before it.
const firstTS, safePoint = shop.T1, "20261121-11:00:00.000 +0800"

func (j *Judge) tick() mvcc.TS {
	const millisecond = 1 << 18
	return mvcc.TS(atomic.AddUint64((*uint64)(&j.clock), 10*millisecond))
}

func newStore(j *Judge, zone string, all []*run) *store {
	s := &store{Judge: j, dir: filepath.Join(j.home, "store"), runs: all}
	mem := fixtures.Mem(j.T, shop.Fixture)
	shop.Write(j.T, memfs.New(mem), "/data", func(_ *scan.Store, overlay *rocks.Overlay) {
		s.overlay = overlay
		s.addDatabase(1, "mysql")
		s.addVariable(2, "tidb", "tikv_gc_safe_point", safePoint)
		s.addVariable(3, "global_variables", "time_zone", zone)
		s.write(stringKey("NextGlobalID"), fmt.Append(nil, (j.cases+1)*idsPerCase), firstTS)
		for _, r := range all {
			s.addCase(r)
		}
	})
	fixtures.CopyToDisk(j.T, mem, "/data", s.dir)
	s.must(os.Remove(filepath.Join(s.dir, "last_tikv.toml"))) // it has other paths
	return s
}

func (s *store) Stores() []string { return []string{s.dir} }

// Rewind changes only the store. Each case then fills its database again.
func (s *store) Rewind(to mvcc.TS) string {
	file := filepath.Join(s.home, fmt.Sprint("deleted-", to, ".jsonl"))
	if out, said, status := s.execute(nil, s.Tool, "reset", "--yes", "--to-ts", to.String(),
		"--safe-point", shop.Begin.String(), "--force=most-rows-lost", "--deleted-rows", file,
		s.dir); status != 0 {
		s.T.Fatalf("reset exits with status %d: %s%s", status, out, said)
	}
	return file
}

// remove deletes the store, and the databases of its cases.
func (s *store) remove() {
	s.must(os.RemoveAll(s.dir))
	for _, r := range s.runs {
		_, err := s.pool.Exec("DROP DATABASE " + r.db.name + "; DROP DATABASE IF EXISTS " +
			r.twin.name)
		s.must(err)
	}
}

func (s *store) write(key, value []byte, at mvcc.TS) {
	shop.AddVersion(s.T, s.overlay, key, value, at)
}

func stringKey(name string) []byte {
	return binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(name)), 's')
}

func tableKey(database, table int64) []byte {
	return shop.SchemaKey(fmt.Sprint("DB:", database), fmt.Sprint("Table:", table))
}

type object = map[string]any

func (s *store) marshal(v any) []byte {
	text, err := json.Marshal(v)
	s.must(err)
	return text
}

func (s *store) addDatabase(id int64, name string) {
	s.write(shop.SchemaKey("DBs", fmt.Sprint("DB:", id)), s.marshal(object{"id": id, "state": 5,
		"db_name": object{"O": name, "L": name}, "charset": "utf8mb4", "collate": "utf8mb4_bin"}),
		firstTS)
}

// addVariable adds a table of the database mysql, with one row.
func (s *store) addVariable(id int64, tableName, name, value string) {
	t := &table{name: tableName, id: id}
	t.add("VARIABLE_NAME", Type{Name: "varchar(64)"}, "")
	t.add("VARIABLE_VALUE", Type{Name: "varchar(64)"}, "")
	info := s.definition(&schema{}, t, "mysql", 0)
	s.write(tableKey(1, id), s.marshal(info), firstTS)
	r := &row{rowID: "1", values: map[string]string{"VARIABLE_NAME": name, "VARIABLE_VALUE": value}}
	s.write(encodeKey(info, r), encodeRow(encodeCells(info, r)), firstTS)
}

// Each case has its own ids. The first is that of its database.
const idsPerCase = 1000

// definition returns a table as TiDB would store it. base is added to its ids.
func (s *store) definition(in *schema, t *table, database string, base int64) *tidb.TableInfo {
	parsed := ddl.Schema{Memory: 1 << 30}
	s.must(parsed.Read(strings.NewReader(in.createSQL(t)), database))
	tables, err := parsed.Tables()
	s.must(err)
	info := tables[0].Forms[0]
	info.ID = base + t.id
	for i, c := range info.Columns {
		if c.Hidden {
			c.ID, c.Type = 200, tidb.FieldType{Tp: 253, Flen: 32, Charset: "utf8mb4"} // of MD5
		} else {
			c.ID = t.columns[i].id
		}
		if c.Type.Collate == "" {
			c.Type.Collate = strings.NewReplacer("gbk_bin", "gbk_chinese_ci", "binary_bin",
				"binary").Replace(c.Type.Charset + "_bin")
		}
	}
	// The parser takes a foreign key for an index without a name.
	info.Indexes = slices.DeleteFunc(info.Indexes, func(x *tidb.Index) bool { return x.Name == "" })
	for _, x := range info.Indexes {
		x.ID = 1
		for _, known := range t.indexes {
			if known.name == string(x.Name) {
				x.ID, x.Global = known.id, known.isGlobal
			}
		}
		for i, p := range x.Columns {
			x.Columns[i].Name = info.Columns[p.Offset].Name
		}
	}
	more := object{}
	if t.partitions != nil {
		var all []object
		for _, p := range t.partitions {
			all = append(all, object{"id": base + p.id, "name": p.name})
			if t.hasRanges() {
				all[len(all)-1]["less_than"] = []string{fmt.Sprint(p.below)}
			}
		}
		more["partition"] = object{"definitions": all}
	}
	if parent := in.tagged(t.parent); parent != nil {
		action := func(on string) int {
			return 1 + slices.IndexFunc([]string{"RESTRICT", "CASCADE", "SET NULL"},
				func(a string) bool { return strings.Contains(t.actions, on+a) })
		}
		more["fk_info"] = []object{{"fk_name": "fk_1", "ref_schema": database,
			"ref_table": parent.name, "ref_cols": []string{"id"}, "cols": []string{"p"}, "state": 5,
			"version": 1, "on_delete": action("DELETE "), "on_update": action("UPDATE ")}}
	}
	s.must(json.Unmarshal(s.marshal(more), info))
	return info
}

// definitions has the tables of a database by their names.
type definitions map[string]*tidb.TableInfo

func (s *store) addCase(r *run) {
	base := int64(r.number) * idsPerCase
	s.addDatabase(base, r.db.name)
	var old definitions
	for _, e := range r.events {
		if !e.isDDL {
			s.addTransaction(old, e)
		} else if e.statements != nil {
			next := definitions{}
			for _, t := range e.schema.tables {
				next[t.name] = s.definition(e.schema, t, r.db.name, base)
			}
			s.addJob(base, old, next, e)
			old = next
		}
	}
}

func (s *store) addTransaction(tables definitions, e *event) {
	values := map[string][]byte{}
	for _, uid := range e.changedRows() {
		if r := e.before[uid]; r != nil {
			values[string(encodeKey(tables[r.table], r))] = nil
		}
	}
	for _, uid := range e.changedRows() {
		if r := e.after[uid]; r != nil {
			info := tables[r.table]
			values[string(encodeKey(info, r))] = encodeRow(encodeCells(info, r))
		}
	}
	for key, value := range values {
		s.write([]byte(key), value, e.commit)
	}
}

// addJob writes the steps of DDL. New columns and reorganized partitions are not public at first.
func (s *store) addJob(database int64, old, next definitions, e *event) {
	var id int64
	if t := e.schema.tagged(e.statements[0].table); t != nil {
		id = next[t.name].ID
		if e.job == addColumn || e.job == modifyColumn || e.job == reorganizePartition {
			s.addBackfill(database, old[t.name], next[t.name], e)
		}
	}
	values := map[int64][]byte{}
	for _, info := range old {
		values[info.ID] = nil
	}
	for _, info := range next {
		values[info.ID] = s.marshal(info)
	}
	for _, info := range old {
		if slices.Equal(values[info.ID], s.marshal(info)) {
			delete(values, info.ID)
		} else if e.job == dropTable {
			id = info.ID
		}
	}
	s.addStep(database, id, e.job, values, e.commit)
}

func (s *store) addStep(database, id int64, job int, tables map[int64][]byte, at mvcc.TS) {
	for table, value := range tables {
		s.write(tableKey(database, table), value, at)
	}
	s.versions++
	s.write(stringKey("SchemaVersionKey"), fmt.Append(nil, s.versions), at)
	s.write(stringKey(fmt.Sprint("Diff:", s.versions)), s.marshal(object{"version": s.versions,
		"type": job, "schema_id": database, "table_id": id}), at)
}

func (s *store) addBackfill(database int64, old, next *tidb.TableInfo, e *event) {
	const writeReorganization = 3
	between, err := tidb.ParseTableInfo(s.marshal(old))
	s.must(err)
	for _, c := range next.Columns {
		if !slices.ContainsFunc(old.Columns, func(o *tidb.Column) bool { return o.ID == c.ID }) {
			hidden := *c
			if e.job == modifyColumn {
				hidden.Name = "_Col$_" + c.Name + "_0"
			}
			hidden.State, between.Columns = writeReorganization, append(between.Columns, &hidden)
		}
	}
	if e.job == reorganizePartition {
		missingIn := func(of, in *tidb.TableInfo) []tidb.Definition {
			return slices.DeleteFunc(slices.Clone(of.Partition.Definitions),
				func(d tidb.Definition) bool { return slices.Contains(in.RowIDs(), d.ID) })
		}
		between.Partition.Adding = missingIn(next, old)
		between.Partition.Dropping = missingIn(old, next)
	}
	if !between.Changing() {
		return
	}
	s.addStep(database, old.ID, e.job, map[int64][]byte{old.ID: s.marshal(between)}, e.commit-20)
	for uid, r := range e.after {
		isMoved := r.partition != e.before[uid].partition
		if r.table == string(next.Name) && (e.job == modifyColumn || isMoved) {
			cells := encodeCells(old, e.before[uid])
			maps.Copy(cells, encodeCells(next, r))
			s.write(encodeKey(next, r), encodeRow(cells), e.commit-10)
		}
	}
}
