package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Without the MANIFEST, only the info log shows that an SST is missing. The tool reads it in
// info-log-dir, unless it is the log of another store.
func TestInfoLogDir(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range []struct {
		config, stranger, named bool
	}{{false, false, true}, {true, false, true}, {true, true, false}} {
		o := newOperator(t, "lost-promise")
		o.must(o.mem.Rename("/store0", "/data"))
		o.move("/data/rocksdb.info", "/logs/rocksdb.info")
		st, gone := o.version(), ""
		for f := range st.Files() {
			gone = "/data/db/" + manifest.TableName(f.Number)
		}
		o.must(o.mem.Remove(st.Path))
		o.must(o.mem.Remove(gone))
		if c.config {
			o.write("/tikv.toml", []byte("[rocksdb]\ninfo-log-dir = \"/logs\"\n"))
			o.flags = []string{"--config", "/tikv.toml"}
		} else {
			o.write("/data/last_tikv.toml", bytes.Replace(o.read("/data/last_tikv.toml"),
				[]byte(`info-log-dir = ""`), []byte(`info-log-dir = "/logs"`), 1))
		}
		if c.stranger {
			o.write("/logs/rocksdb.info", bytes.ReplaceAll(o.read("/logs/rocksdb.info"),
				[]byte(`"file_size": `), []byte(`"file_size": 1`)))
		}
		if said := o.expect(1, "check", "/data"); strings.Contains(said, gone) != c.named {
			t.Errorf("%+v:\n%s", c, said)
		}
	}
}
