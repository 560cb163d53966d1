package faults

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file gives a life the schema of a TiDB.

// metaKey returns the encoded key of a field in a hash of TiDB's schema.
func metaKey(hash, field string) string {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(hash)), 'h')
	return string(mvcc.EncodeBytes(nil, mvcc.EncodeBytes(key, []byte(field))))
}

func tableKey(id int64) string { return metaKey("DB:1", fmt.Sprint("Table:", id)) }

// createSchema writes a schema of TiDB that has all tables and indexes with keys. It returns false
// if there is no table to drop, or if the region of the schema takes no writes.
func (l *life) createSchema() bool {
	database := metaKey("DBs", "DB:1")
	if describeRow(l.hot[0]).TableID == 0 || l.logOf(database) == nil {
		return false
	}
	indexes := map[int64][]string{}
	keys := keysOf(l.history)
	for p := range l.undecided {
		keys = append(keys, p.row)
	}
	for _, row := range keys {
		k := describeRow(row)
		index := fmt.Sprintf(`{"id":%d,"idx_name":{"O":"i%[1]d"},"state":5}`, k.IndexID)
		if k.Kind == mvcc.KeyIndex && !slices.Contains(indexes[k.TableID], index) {
			indexes[k.TableID] = append(indexes[k.TableID], index)
		} else if k.TableID != 0 && indexes[k.TableID] == nil {
			indexes[k.TableID] = []string{}
		}
	}
	writes := []rowWrite{{database, `{"id":1,"db_name":{"O":"shop"},"state":5}`}}
	for _, id := range slices.Sorted(maps.Keys(indexes)) {
		slices.Sort(indexes[id])
		table, partitioning := l.ownerOf(id)
		writes = append(writes, rowWrite{tableKey(table), fmt.Sprintf(
			`{"id":%d,"name":{"O":"t%[1]d"},"state":5,%s"index_info":[%s],`+
				`"cols":[{"id":1,"name":{"O":"n"},"type":{"Tp":3},"state":5}]}`,
			table, partitioning, strings.Join(indexes[id], ","))})
	}
	for _, id := range l.ledger {
		writes = append(writes, l.defineLedgerTable(id, "note"))
	}
	if l.age.old || l.age.hasLastID || l.age.hasLedger {
		writes = append(writes, lastIDWrite())
	}
	l.transact(writes)
	return true
}

// lastIDWrite sets TiDB's counter of ids above the ids of all tables.
func lastIDWrite() rowWrite {
	key, _ := tidb.GlobalIDRange()
	return rowWrite{string(mvcc.EncodeBytes(nil, key)), "1000"}
}

// dropTable deletes the table of the first hot row from the schema.
func (l *life) dropTable() {
	l.dropped = describeRow(l.hot[0]).TableID
	l.transact([]rowWrite{{row: tableKey(l.dropped)}})
	l.droppedAt = l.now
}

// isDropped tells whether a row belongs to a table that no longer exists at a time.
func (l *life) isDropped(row string, t mvcc.TS) bool {
	return l.dropped != 0 && l.droppedAt <= t && describeRow(row).TableID == l.dropped
}

// raiseCounters gives each table a counter above all row ids, as TiDB would have. A row above its
// counter would prove that the schema lags.
func (l *life) raiseCounters() {
	if !l.hasSchema {
		return
	}
	counters := map[string]bool{}
	for _, row := range keysOf(l.history) {
		if id := describeRow(row).TableID; id != 0 && id != l.dropped && !l.allocates(id) {
			counters[counterKey("TID", id)] = true
		}
	}
	var writes []rowWrite
	for _, key := range slices.Sorted(maps.Keys(counters)) {
		writes = append(writes, rowWrite{key, fmt.Sprint(1 << 62)})
	}
	l.transact(writes)
}

// splitSchema divides the region of the schema in three. The middle one gets the definitions of all
// tables but the last, and moves to the stores that have no other part, as PD would move it.
func (o *origin) splitSchema(t testing.TB) {
	lastTable := int64(0)
	for row := range o.rows {
		lastTable = max(lastTable, describeRow(row).TableID)
	}
	from, to := metaKey("DB:1", ""), tableKey(lastTable)
	at := slices.IndexFunc(o.open, func(r *openRegion) bool { return slot{key: from}.in(r.Region) })
	log := &regionLog{openRegion: o.open[at], t: t}
	middle := log.splitAt(o.end, o.maxID+1, from, to)[1]

	var holders, others []uint64
	for i, dir := range o.dirs {
		store{t, o.mem, dir}.follow([]*regionLog{log}, storeLife{downAt: mvcc.MaxTS})
		if _, holds := log.PeerOn(o.ids[i]); holds {
			holders = append(holders, o.ids[i])
		} else {
			others = append(others, o.ids[i])
		}
	}
	if len(others) > 0 {
		o.moveEmptyRegion(t, middle, slices.Concat(others, holders)[:len(holders)])
	}
}

// moveEmptyRegion puts the replicas of a new region without rows on some stores, as if its split
// had created them there.
func (o *origin) moveEmptyRegion(t testing.TB, id uint64, to []uint64) {
	var region raftstate.Region
	for _, dir := range o.dirs {
		s := store{t, o.mem, dir}
		s.look(func(opened *scan.Store) {
			if r, ok := opened.Region(id); ok {
				region = r.State.Region
				s.commit(opened.DB, change{cf: scan.CFRaft, key: raftstate.RegionStateKey(id)},
					change{cf: scan.CFRaft, key: raftstate.ApplyStateKey(id)})
				s.replaceLog(opened, id, nil, nil)
			}
		})
	}
	for i := range region.Peers {
		region.Peers[i].StoreID = to[i]
	}
	for _, storeID := range to {
		s := store{t, o.mem, o.dirs[slices.Index(o.ids, storeID)]}
		s.runFollower(func(f *follower) { f.applied = append(f.applied, f.create(region)) })
	}
}
