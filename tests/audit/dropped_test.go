package audit

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// addSST writes rows to an SST of their own, which is as old as their commit.
func addSST(t *testing.T, dir string, level int, ts mvcc.TS, keys [][]byte) (path string) {
	var records []report.Record
	for _, k := range keys {
		records = append(records, version(k, ts, ts+1))
	}
	path, err := many.AddSST(disk, dir, level, ts.Time(), records)
	must(t, err)
	return path
}

// collectedIn returns the losses of a dry run that GC has caused, and the traces that it names.
func collectedIn(t *testing.T, dir string, status int, args ...string) (losses, trace string) {
	t.Helper()
	var res struct{ Plan *plan.Plan }
	out := tool(t, dir, status, slices.Concat(args, []string{"--dry-run", "--json"})...)
	must(t, json.Unmarshal([]byte(out), &res))
	var all []string
	for _, l := range res.Plan.Losses.Tables {
		if l.Cause == replicastate.LossCollected && l.Until == res.Plan.ToTS {
			all = append(all, fmt.Sprint(l.Fate, " ", l.Label(), " ", l.Rows))
		}
	}
	_, trace, _ = strings.Cut(out, `"gc_trace":`)
	if parts := strings.Split(trace, `"`); len(parts) > 1 {
		trace = parts[1]
	}
	if len(all) > 0 && res.Plan.Consistency.Holds() {
		t.Error("nothing speaks against the plan")
	}
	return strings.Join(all, "; "), trace
}

// GC has destroyed a table on a site that was cut off. The cluster has no schema.
func TestGCDeletesFiles(t *testing.T) {
	const at = mvcc.TS(471378644235714561)
	dir := fixtures.Dir(t, "bank-dr-sync-recover-5", fixtures.WithPD())
	path := addSST(t, dir+"/store0", 6, after(at, -time.Hour), rows(130, 0, 500))
	// The tables of the bank, which have lower ids, may lag at that time.
	dump := []string{"dump", "--at", at.String(), "--from", fmt.Sprintf("%X", row(130, 0)),
		"store0"}
	if n := count(tool(t, dir, 2, dump...), 130); n != 500 {
		t.Fatalf("the table has %d rows", n)
	}
	want(t, dir, 2, strings.Join(dump, " "), "incomplete (unproven)") // the site is a minority
	deleteSSTs(t, dir+"/store0", func(name string) bool { return name == path })
	want(t, dir, 2, strings.Join(dump, " "), "incomplete (destroyed")

	repair := []string{"recover", "--failed-stores", "4,8", "--to-ts", "consistent", "--yes",
		"store0"}
	const loss = "table 130 (rows 4294967296..4294967795): rows of any age; GC has deleted"
	if out := tool(t, dir, 1, repair...); !strings.Contains(out, loss) {
		t.Error("without a safe point, the loss is not named")
	}
	repair = append(repair, "--pd", "pd")
	tool(t, dir, 1, repair...)
	if out := tool(t, dir, 0, append(repair, "--force=safe-point-above-t")...); verified(out) ||
		!strings.Contains(out, loss) {
		t.Error("verified, or the loss is not named")
	}
}

// dropped is tidb-tables with one more table, test.gone. It has the id 175, which a job had.
type dropped struct {
	*testing.T
	dir string
	// The SSTs with its rows, and with the entries of its index.
	rows, index string
}

const goneID = 175

// The table is created and filled before goneAt, and dropped after it.
var goneAt = after(end, time.Hour)

func newDropped(t *testing.T, filled bool, level int) *dropped {
	d := &dropped{T: t, dir: filepath.Join(fixtures.Dir(t, "tidb-tables"), "data")}
	d.define(after(end, time.Minute), true)
	if filled {
		d.rows = addSST(t, d.dir, level, after(end, 2*time.Minute), rows(goneID, 0, 500))
		d.index = addSST(t, d.dir, level, after(end, 2*time.Minute), goneEntries())
	}
	return d
}

func goneEntries() (keys [][]byte) {
	for _, k := range rows(goneID, 0, 500) {
		index := binary.BigEndian.AppendUint64(append(k[:10:10], 'i'), 1<<63|1)
		keys = append(keys, append(append(index, 3), k[11:]...))
	}
	return keys
}

func goneKey() []byte {
	hash := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte("DB:2")), 'h')
	return mvcc.EncodeBytes(hash, fmt.Appendf(nil, "Table:%d", goneID))
}

// define writes a version of the table's schema.
func (d *dropped) define(ts mvcc.TS, indexed bool) {
	index := ""
	if indexed {
		index = `{"id":1,"idx_name":{"O":"by_n"},
			"idx_cols":[{"name":{"O":"n"},"length":-1}],"state":5}`
	}
	info := fmt.Appendf(nil, `{"id":%d,"name":{"O":"gone"},"state":5,"index_info":[%s],
		"cols":[{"id":1,"name":{"O":"n"},"type":{"Tp":3},"state":5}]}`, goneID, index)
	must(d.T, many.Put(disk, d.dir,
		report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(goneKey(), ts), Value: info},
		report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(goneKey(), ts+1),
			Value: mvcc.Write{Type: mvcc.WritePut, StartTS: ts}.Append(nil)}))
}

// drop deletes the table from the schema, some time after goneAt.
func (d *dropped) drop(later time.Duration) {
	ts := after(goneAt, later)
	must(d.T, many.Put(disk, d.dir, report.Record{CF: scan.CFWrite,
		Key:   mvcc.DataKey(goneKey(), ts+1),
		Value: mvcc.Write{Type: mvcc.WriteDelete, StartTS: ts}.Append(nil)}))
}

// goOn commits a row of another table, long after goneAt.
func (d *dropped) goOn() {
	ts := after(goneAt, 30*time.Minute)
	must(d.T, many.Put(disk, d.dir, version(row(112, 0), ts, ts+1)))
}

func (d *dropped) destroy(paths ...string) {
	deleteSSTs(d.T, d.dir, func(name string) bool { return slices.Contains(paths, name) })
}

func (d *dropped) tombstones() {
	var all []report.Record
	for _, k := range slices.Concat(goneEntries(), rows(goneID, 0, 500)) {
		all = append(all, report.Record{CF: scan.CFWrite,
			Key: mvcc.DataKey(k, after(end, 2*time.Minute)+1)})
	}
	must(d.T, many.Delete(disk, d.dir, all...))
}

// restart leaves a MANIFEST without history, as RocksDB writes one at each start.
func (d *dropped) restart() {
	s, err := manifest.Load(disk, d.dir+"/db")
	must(d.T, err)
	var records [][]byte
	for _, cf := range s.CFs {
		e := &manifest.Edit{CF: cf.ID, LogNumber: &cf.LogNumber}
		if cf.ID != 0 {
			records = append(records, (&manifest.Edit{CF: cf.ID, AddCF: &cf.Name}).Encode())
		}
		for level, files := range cf.Levels {
			for _, f := range files {
				e.NewFiles = append(e.NewFiles, manifest.NewFile{Level: level, File: f})
			}
		}
		records = append(records, e.Encode())
	}
	last := manifest.Edit{NextFileNumber: &s.NextFile, LastSequence: &s.LastSeq}
	must(d.T, manifest.Write(disk, s.Path+".new", append(records, last.Encode()), s.Path))
	must(d.T, os.Rename(s.Path+".new", s.Path))
}

func TestDroppedAfterT(t *testing.T) {
	const all = "lost test.gone 0"
	for _, c := range []struct {
		name          string
		filled        bool
		level         int
		after         func(*dropped)
		losses, trace string
	}{
		{"the rows wait for GC", true, 6, func(d *dropped) { d.drop(time.Minute) }, "", "none"},
		{"the drop has not arrived", true, 6, func(d *dropped) { d.destroy(d.rows, d.index) },
			all, "destroyed"},
		{"a compaction could have left that", true, 5,
			func(d *dropped) { d.destroy(d.rows, d.index) },
			"possibly-lost test.gone 0", "destroyed"},
		{"but the table was dropped", true, 5,
			func(d *dropped) { d.drop(time.Minute); d.destroy(d.rows, d.index) }, all, "destroyed"},
		{"dropped before T", true, 6,
			func(d *dropped) { d.drop(-time.Minute); d.destroy(d.rows, d.index) }, "", "none"},
		{"tombstones", true, 6, func(d *dropped) { d.drop(time.Minute); d.tombstones() },
			"lost test.gone 500", "tombstones"},
		{"tombstones before the store has reached T", true, 6, (*dropped).tombstones,
			"possibly-lost test.gone 0", "destroyed"},
		{"an empty compaction from level 0", true, 0,
			func(d *dropped) { d.destroy(d.rows, d.index) }, "", "compaction"},
		{"a restart", true, 6, func(d *dropped) { d.drop(time.Minute); d.restart() },
			"", "restarted"},
		{"a restart hides the SSTs", true, 6,
			func(d *dropped) { d.drop(time.Minute); d.destroy(d.rows, d.index); d.restart() },
			"possibly-lost test.gone 0", "restarted"},
		{"rows without their index", true, 6, func(d *dropped) { d.destroy(d.index); d.restart() },
			"lost test.gone (index 1) 0", "restarted"},
		{"an index without its rows", true, 6, func(d *dropped) { d.destroy(d.rows); d.restart() },
			"lost test.gone (all rows) 0", "restarted"},
		{"an empty table", false, 6, (*dropped).restart, "", "restarted"},
		{"an empty table is dropped", false, 6, func(d *dropped) { d.drop(time.Minute) },
			"", "none"},
		{"the index of an empty table is dropped", false, 6,
			func(d *dropped) { d.define(after(goneAt, time.Minute), false); d.restart() },
			"", "restarted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDropped(t, c.filled, c.level)
			c.after(d)
			d.goOn()
			status := replicastate.Btoi(c.losses != "" || c.trace == "compaction")
			losses, trace := collectedIn(t, d.dir, status, "recover", "--failed-stores", "7",
				"--to-ts", goneAt.String(), "--safe-point", later, ".")
			if losses != c.losses || trace != c.trace {
				t.Errorf("losses %q, trace %q; want %q, %q", losses, trace, c.losses, c.trace)
			}
		})
	}
}

// TiDB has dropped shop.dropped after the time before, and has listed its keys for GC. It has also
// truncated a table, whose rows are still there.
func TestDroppedTableOfTiDB(t *testing.T) {
	const before, id = mvcc.TS(471397455505915905), 169
	for _, c := range []struct {
		name   string
		schema bool // GC has deleted the old versions of the table's schema
		losses string
	}{
		{"rows", false, "possibly-lost shop.dropped 0"},
		{"rows and schema", true, "possibly-lost table 169 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &dropped{T: t, dir: filepath.Join(fixtures.Dir(t, "tidb-tables"), "data")}
			s, err := scan.Open(disk, d.dir, scan.Options{})
			must(t, err)
			var gone []report.Record
			must(t, s.EachLoggedVersion(func(v *scan.Version) {
				user, _ := mvcc.UserKey(v.Key)
				_, table, _ := tidb.TableKey(user)
				if keyrange.TableOf(v.Key[1:]) == id || c.schema && table == id {
					gone = append(gone,
						report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(user, v.TS)})
				}
			}))
			must(t, s.Close())
			must(t, many.Delete(disk, d.dir, gone...))
			// A rewind of one later row drops the deleted records, as a compaction does.
			d.goOn()
			tool(t, d.dir, 0, "reset", "--yes", "--to-ts", end.String(), "--safe-point", "1", ".")
			losses, _ := collectedIn(t, d.dir, 1, "recover", "--failed-stores", "7", "--to-ts",
				before.String(), "--safe-point", later, ".")
			if losses != c.losses {
				t.Errorf("losses %q, want %q", losses, c.losses)
			}
		})
	}
}

// TiKV also deletes the SSTs of a replica that has moved to another store.
func TestMovedReplicaIsNotDropped(t *testing.T) {
	dir, only1, only4, _ := survivors(t)
	here := addSST(t, dir+"/s1", 6, end, rows(only1, 0, 50))
	moved := addSST(t, dir+"/s1", 6, end, rows(only4, 0, 50))
	deleteSSTs(t, dir+"/s1", func(name string) bool { return name == here || name == moved })
	s, err := scan.Open(disk, dir+"/s1", scan.Options{})
	must(t, err)
	defer s.Close()
	c, err := s.Collected(goneAt)
	if err != nil || len(c.Destroyed) != 1 || keyrange.TableOf(c.Destroyed[0].Start) != only1 {
		t.Errorf("%+v, %v; want only table %d", c, err, only1)
	}
}

// Nobody knows the safe point, and the operator accepts that.
func TestDroppedWithoutSafePoint(t *testing.T) {
	d := newDropped(t, true, 6)
	d.define(after(goneAt, time.Minute), false)
	d.destroy(d.index)
	d.goOn()
	out := tool(t, d.dir, 0, "recover", "--yes", "--to-ts", goneAt.String(),
		"--force=unknown-safe-point", ".")
	if verified(out) || !strings.Contains(out, "test.gone (index 1): rows of any age; GC has") {
		t.Error("verified, or the index is not named")
	}
}

// Only the tables that a dump has are its concern.
func TestDumpOfDroppedTable(t *testing.T) {
	d := newDropped(t, true, 6)
	d.drop(time.Minute)
	d.destroy(d.rows, d.index)
	for table, status := range map[string]int{"test.gone": 2, "shop.orders": 0} {
		tool(t, d.dir, status, "dump", "--at", goneAt.String(), "--format", "csv",
			"--table", table, ".")
	}
}
