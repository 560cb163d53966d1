package main

import (
	"encoding/binary"
	"maps"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Titan has deleted a blob file that rows still need, so its MANIFEST does not miss the file. The
// raft logs give back as many values as for a file that is only missing.
func TestCollectedBlobFile(t *testing.T) {
	t.Parallel()
	rows := func(collected bool, command ...string) map[string]string {
		o := newOperator(t, "single-titan")
		disk := memfs.New(o.mem)
		s, err := scan.Open(disk, "/data", scan.Options{})
		o.must(err)
		m := s.Titan.Manifest()
		file := m.Sorted()[len(m.Files)-1]
		o.must(s.Close())
		o.must(o.mem.Remove(s.Titan.Path(file.Number)))
		if collected {
			deleted := binary.AppendUvarint([]byte{10, 0, 12}, file.Number) // of column family 0
			o.must(o.mem.Remove(m.Path))
			o.must(manifest.Write(disk, m.Path, append(m.Records(nil, 1), deleted), ""))
		}
		o.says(o.expect(0, append(command, "--yes", "/data")...), "restored from the raft logs")
		return o.served()
	}
	want := rows(false, "mend")
	for _, command := range [][]string{{"mend"}, {"recover", "--force=unreadable-keys"}} {
		if got := rows(true, command...); !maps.Equal(got, want) {
			t.Errorf("%s leaves %d rows, want %d", command, len(got), len(want))
		}
	}
}
