package tiup

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// h2 is dead, and h3 has lost only a disk.
const afterLoss = `
topology:
  global: {user: db}
  pd_servers: [{host: h1}, {host: h2, name: "a: b", client_port: 1, arch: amd64}]
  tikv_servers:
  - {host: h1}
  - {host: h2, port: 2, offline: true}
  - {host: h3, data_dir: /kv, patched: true, config: {server.labels: {zone: "1"}}}
  alertmanager_servers: [{host: h2, web_port: 3}]
  grafana_servers: [{host: h2}, {host: h3}]
`

func TestRebuild(t *testing.T) {
	c, err := load(t, "prod", afterLoss)
	if err != nil {
		t.Fatal(err)
	}
	fs := memfs.New(vfs.NewMem())
	c.Meta = "meta.yaml"
	for name, text := range map[string]string{c.Meta: afterLoss, "scale-out-prod.yaml": "edited"} {
		if err := fsys.WriteFileSync(fs, name, []byte(text), ""); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		in, out, err := deployment{Cluster: c}.Rebuild(fs, []string{"h2:1", "h2:2", "h3:20160"},
			[]string{"h2"})
		if err != nil || !strings.HasSuffix(in.Commands[0], "-N h2:1,h2:2,h3:20160,h2:3,h2:3000") ||
			!strings.Contains(out.Commands[0], "/scale-out-prod-2.yaml") {
			t.Fatal(in, out, err)
		}
	}
	edited, _ := fsys.ReadFile(fs, "scale-out-prod.yaml", fsys.LargeFile)
	written, _ := fsys.ReadFile(fs, "scale-out-prod-2.yaml", fsys.LargeFile)
	if diff := cmp.Diff("edited"+topologyHeader+`alertmanager_servers:
    - host: h2
      web_port: 3
grafana_servers:
    - host: h2
pd_servers:
    - client_port: 1
      host: h2
      name: 'a: b'
tikv_servers:
    - config:
        server.labels:
            zone: "1"
      data_dir: /kv
      host: h3
`, string(edited)+string(written)); diff != "" {
		t.Error(diff)
	}
}

func FuzzParseEntries(f *testing.F) {
	f.Add([]byte(afterLoss))
	f.Add([]byte("topology: {global: [1], pd_servers: [null, &a {host: h}, *a]}"))
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = parseEntries(text) })
}
