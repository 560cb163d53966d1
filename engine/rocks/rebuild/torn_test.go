package rebuild_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// ends returns where the records of a MANIFEST end.
func ends(b []byte) (out []int) {
	const block, header = 32 << 10, 7
	for at := 0; at+header <= len(b); {
		if left := block - at%block; left < header {
			at += left
			continue
		}
		kind := b[at+6]
		at += header + int(binary.LittleEndian.Uint16(b[at+4:]))
		if kind == 1 || kind == 4 { // a whole record, or its last part
			out = append(out, at)
		}
	}
	return out
}

// The last records of the MANIFEST are lost, exactly between two records. Readers find the same
// data. Only ingested tables are not missed, because no log has a gap then.
func TestWithoutTheEndOfTheManifest(t *testing.T) {
	fixtures.Long(t)
	for _, name := range stores {
		if strings.Contains(name, "ingest") {
			continue
		}
		for _, dir := range fixtures.Stores(t, name) {
			mem := fixtures.Mem(t, name)
			fs := memfs.New(mem)
			want := content(t, fs, dir, rocks.ManifestNeeded)
			names, err := mem.List(dir + "/db")
			must(t, err)
			for _, n := range names {
				if !strings.HasPrefix(n, "MANIFEST") {
					continue
				}
				path := dir + "/db/" + n
				whole, err := fsys.ReadFile(fs, path, fsys.LargeFile)
				must(t, err)
				at := ends(whole)
				for half := range fixtures.Every(7, 1, min(len(at), 40)/2) {
					k := 2 * half
					must(t, fsys.WriteFileSync(fs, path, whole[:at[len(at)-k]], ""))
					got := content(t, fs, dir, rocks.ManifestMended)
					same(t, fmt.Sprintf("%s%s without %d records", name, dir, k-1), got, want)
				}
			}
		}
	}
}

// After a repair or a start, the old MANIFEST may still be there. If the new one is damaged, the
// old one does not count: it lacks the tables that were made since.
func TestOutdatedManifest(t *testing.T) {
	mem := fixtures.Mem(t, "single-levels")
	fs, db := memfs.New(mem), "/data/db"
	s, err := manifest.Load(fs, db)
	must(t, err)
	number, seq := s.NextFile+5, s.LastSeq+100
	path := db + "/" + manifest.TableName(number)
	f, err := mem.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	w := sst.NewWriter(f, sst.WriterOptions{CFName: scan.CFDefault})
	key := ikey.Key{User: []byte("znew"), Seq: seq, Kind: ikey.KindPut}
	must(t, w.Add(key, []byte("row")))
	m, err := w.Finish()
	must(t, err)
	must(t, f.Close())
	added := &manifest.Edit{LastSequence: &seq, NextFileNumber: new(number + 2),
		NewFiles: []manifest.NewFile{{File: rocks.MetaOf(number, m, nil, time.Now())}}}
	damaged := &manifest.Edit{LastSequence: &seq}
	name := manifest.ManifestName(number + 1)
	must(t, manifest.Write(fs, db+"/"+name, append(slices.Clone(s.Records), added.Encode(),
		damaged.Encode()), s.Path))
	b, err := fsys.ReadFile(fs, db+"/"+name, fsys.LargeFile)
	must(t, err)
	b[len(b)-1] ^= 1
	must(t, fsys.WriteFileSync(fs, db+"/"+name, b, ""))
	must(t, fsys.WriteFileSync(fs, db+"/CURRENT", []byte(name+"\n"), ""))
	if got := content(t, fs, "/data", rocks.ManifestMended); got["default 7A6E6577"] == "" {
		t.Error("the row of the new table is gone")
	}
}

// What is left of a damaged MANIFEST names a table that does not exist. It is lost, unless the info
// log says that it was deleted.
func TestOutdatedTable(t *testing.T) {
	const log = `EVENT_LOG_v1 {"cf_name": "default", "job": 4, "event": "table_file_creation", ` +
		`"file_number": 900}` + "\n"
	for _, end := range []string{"",
		`EVENT_LOG_v1 {"job": 5, "event": "table_file_deletion", "file_number": 900}`} {
		mem := fixtures.Mem(t, "single-levels")
		fs, db := memfs.New(mem), "/data/db"
		s, err := manifest.Load(fs, db)
		must(t, err)
		added := &manifest.Edit{NewFiles: []manifest.NewFile{{File: &manifest.FileMeta{Number: 900,
			Smallest: ikey.Key{User: []byte("a"), Seq: 1, Kind: ikey.KindPut},
			Largest:  ikey.Key{User: []byte("zz"), Seq: 2, Kind: ikey.KindPut}}}}}
		must(t, manifest.Write(fs, s.Path, append(slices.Clone(s.Records), added.Encode()), s.Path))
		must(t, fsys.WriteFileSync(fs, "/data/info", []byte(log+end), ""))
		o := scan.RebuildOptions([]string{"default", "lock", "write", "raft"})
		o.InfoLog.Path = "/data/info"
		_, r, err := rebuild.State(fs, db, o)
		must(t, err)
		if (len(r.Lost) == 1) != (end == "") {
			t.Errorf("%q: lost: %+v", end, r.Lost)
		}
	}
}
