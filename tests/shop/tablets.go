package shop

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Tablets is Mem as a store of partitioned-raft-kv. Each region has a copy of the whole database,
// as after a split.
func Tablets(t testing.TB) *vfs.MemFS {
	t.Helper()
	mem := Mem(t)
	fs := memfs.New(mem)
	s, err := scan.Open(fs, "/data", scan.Options{})
	must(t, err)
	b := &raftlog.Batch{}
	put := func(region uint64, prefix string, index uint64, value []byte) {
		must(t, b.Put(region, binary.BigEndian.AppendUint64([]byte(prefix), index), value))
	}
	ident, _, _, err := s.DB.CF(scan.CFDefault).Get(raftstate.StoreIdentKey())
	must(t, err)
	must(t, b.Put(0, []byte(raftstate.TabletIdentKey), ident))
	files, err := fs.List("/data/db")
	must(t, err)
	for _, r := range s.Regions {
		const tablet = raftstate.InitLogIndex
		raft, err := s.RaftStateOf(r.ID)
		must(t, err)
		must(t, b.PutState(r.ID, *raft))
		put(r.ID, "\x03", tablet, append(bytes.Clone(r.Raw), 4<<3, tablet)) // field 4, tablet_index
		put(r.ID, "\x04", tablet, r.Apply.Raw)
		for _, family := range []string{"\x00", "\x01", "\x02", "\x03"} {
			put(r.ID, "\x06"+family, tablet,
				binary.BigEndian.AppendUint64(nil, r.Apply.AppliedIndex))
		}
		dir := fmt.Sprintf("/data/tablets/%d_%d/", r.ID, tablet)
		must(t, fs.MkdirAll(dir, 0o755))
		for _, name := range files {
			if st, err := fs.Stat("/data/db/" + name); err == nil && !st.IsDir() {
				must(t, fs.Link("/data/db/"+name, dir+name))
			}
		}
	}
	must(t, s.Close())
	must(t, mem.RemoveAll("/data/db"))
	must(t, mem.RemoveAll("/data/raft-engine"))
	must(t, fs.MkdirAll("/data/raft-engine", 0o755))
	var log bytes.Buffer
	_, _, err = raftlog.WriteLog(&log, 1, 1, b)
	must(t, err)
	must(t, fsys.WriteFileSync(fs, "/data/raft-engine/0000000000000001.raftlog", log.Bytes(), ""))
	return mem
}
