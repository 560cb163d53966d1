package tiup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const dir = "/t/storage/cluster/clusters/prod"

func load(t *testing.T, name, meta string) (*Cluster, error) {
	t.Helper()
	fs := memfs.New(vfs.NewMem())
	if err := errors.Join(fs.MkdirAll(dir+"/ssh", 0o700),
		fsys.WriteFileSync(fs, dir+"/ssh/id_rsa", nil, ""),
		fsys.WriteFileSync(fs, dir+"/meta.yaml", []byte(meta), "")); err != nil {
		t.Fatal(err)
	}
	return Load(fs, "/t", name)
}

func TestDefaultsAreThoseOfTiup(t *testing.T) {
	for meta, want := range map[string]string{`
user: db
topology:
  global: {ssh_port: 2222, enable_tls: true, systemd_mode: user}
  pd_servers: [{host: p1}, {host: p2, client_port: 12379, advertise_client_addr: "https://pd:1"}]
  tikv_servers:
  - {host: h1, ssh_port: 22}
  - {host: h1, port: 20161, deploy_dir: /d, data_dir: x/y/, advertise_addr: "kv:1"}
  - {host: "fd00::2", deploy_dir: two, data_dir: /srv/kv}
  - {host: h3, manage_host: 10.0.0.3, offline: true}
  tiflash_servers: [{host: f1, tcp_port: 9001, data_dir: /f}]
`: `
pd p1:2379 https://p1:2379 db@p1:~/deploy/pd-2379/data [-i KEY -p 2222]
pd p2:12379 https://pd:1 db@p2:~/deploy/pd-12379/data [-i KEY -p 2222]
tikv h1:20160 h1:20160 db@h1:~/deploy/tikv-20160/data [-i KEY]
tikv h1:20161 kv:1 db@h1:/d/x/y [-i KEY -p 2222]
tikv [fd00::2]:20160 [fd00::2]:20160 db@[fd00::2]:/srv/kv [-i KEY -p 2222]
tikv h3:20160 h3:20160 db@10.0.0.3:~/deploy/tikv-20160/data [-i KEY -p 2222]
tiflash f1:9001  db@f1:/f [-i KEY -p 2222]
user units true, CA ` + dir + `/tls/ca.crt`, `
topology:
  global: {deploy_dir: /deploy, data_dir: /data}
  tikv_servers: [{host: h1}, {host: h2, data_dir: own}]
`: `
tikv h1:20160 h1:20160 tidb@h1:/data/tikv-20160 [-i KEY]
tikv h2:20160 h2:20160 tidb@h2:/deploy/tikv-20160/own [-i KEY]
user units false, CA `} {
		c, err := load(t, "prod", meta)
		if err != nil {
			t.Fatal(err)
		}
		got := "\n"
		for _, n := range c.Nodes {
			got += fmt.Sprintln(n.Role, n.ID(), n.Advertised, n.Data, c.SSHFlags(n.Data))
		}
		got = strings.NewReplacer("/home"+"/db", "~", dir+"/ssh/id_rsa", "KEY").Replace(got)
		got += fmt.Sprint("user units ", c.UserUnits, ", CA ", c.CACert)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	}
}

func TestNames(t *testing.T) {
	c, err := load(t, "prod", `
topology:
  global: {data_dir: /d}
  pd_servers: [{host: h1}]
  tikv_servers:
  - {host: h1}
  - {host: h1, port: 1}
  - {host: "fd00::2", manage_host: m2, advertise_addr: "kv:2"}`)
	if err != nil {
		t.Fatal(err)
	}
	const third = "[fd00::2]:20160"
	for name, want := range map[string]string{"h1": "h1:2379,h1:20160,h1:1", "h1:1": "h1:1",
		"pd@h1": "h1:2379", "tikv@h1:1": "h1:1", "pd@h1:1": "", "pd@m2": "",
		"pd": "h1:2379", "h1:/d/tikv-1/": "h1:1", "m2": third, "fd00::2": third, "kv": third,
		"kv:2": third, third: third, "h": "", "": "", "7": ""} {
		if got := strings.Join(c.Nodes.Named(name).IDs(), ","); got != want {
			t.Errorf("%q: %s", name, got)
		}
	}
	if line := c.Command("start", nil); line != nil {
		t.Errorf("%s would start all nodes", line)
	}
}

func TestRefused(t *testing.T) {
	for _, c := range [][3]string{
		{"test", "", "specify one of its clusters: prod"},
		{"prod", "topology: [", "yaml"},
		{"prod", "user: a\ntopology:\u00a0{}\nb: c", "line 2: an invisible character, U+00A0"},
		{"prod", "topology: {}", "has no TiKV"},
		{"prod", "topology: {tikv_servers: [{host: -v}]}", "not a user and a host"},
		{"prod", "topology: {tikv_servers: [{port: 1}]}", "not a user and a host"},
	} {
		_, err := load(t, c[0], c[1])
		if !errors.Is(err, errs.ErrUsage) || !strings.Contains(err.Error()+errs.Next(err), c[2]) {
			t.Errorf("%q: %v", c[1], err)
		}
	}
}

func TestPrograms(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	u := unit{Name: "tikv-20160.service", User: true}
	if s := u.readState(t.Context()); s != (deploy.Unit{}) {
		t.Errorf("without systemd: %+v", s)
	}
	for name, script := range map[string]string{
		"tiup":      "echo Starting; echo Error: no route; echo See the log; exit 1",
		"systemctl": `[ "$4" = --user ] && echo ActiveState=activating; echo UnitFileState=disabled`,
	} {
		err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o700)
		if err != nil {
			t.Fatal(err)
		}
	}
	if s := u.readState(t.Context()); !s.Active || s.Enabled {
		t.Errorf("between two crashes: %+v", s)
	}
	const want = "run tiup cluster start: Error: no route: exit status 1"
	if err := (Command{"cluster", "start"}).Run(t.Context()); fmt.Sprint(err) != want {
		t.Error(err)
	}
}

func TestTopologyIsBounded(t *testing.T) {
	const topology = "topology: {tikv_servers: [{host: h1}]}\n"
	for size, fits := range map[int]bool{2 << 20: true, 2<<20 + 1: false} {
		_, err := load(t, "prod", topology+strings.Repeat("#", size-len(topology)))
		if (err == nil) != fits {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
