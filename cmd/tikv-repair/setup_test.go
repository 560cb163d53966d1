package main

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// These clusters have sound stores, and do not start.

func TestTiupCheckJudgesTheReleaseAndTheConfiguration(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	p.want(0, "check --quick", "clean --tiup prod", "--for RELEASE", "start the cluster")
	p.want(0, "clean")
	p.ofTiup("meta.yaml", "\n  global: {deploy_dir: /deploy}\ntidb_version: v8.5.7")
	p.want(1, "check --quick", "error cluster-version", "version 9.0.0-beta.2, got 8.5.7",
		"tiup cluster upgrade prod v9.0.0-beta.2 --offline")
	const config = "/deploy/tikv-2/conf/tikv.toml"
	for text, want := range map[string]string{
		"[storage]\napi-version = 2\n": "in the configuration file",
		"[storage\n":                   "correct the file",
	} {
		p.write(config, text)
		screen, _ := p.want(1, "check --quick", "error refused-setting", config, want)
		if strings.Contains(screen, "start the cluster") || strings.Contains(screen, " recover ") {
			t.Error(screen)
		}
	}
}

func TestCheckOfStoresWithThePDOfAnotherCluster(t *testing.T) {
	w := newPower3(t)
	_, err := vfs.Clone(fixtures.Mem(t, "multi3-lost2", fixtures.WithPD()), w.mem, "/pd", "/other")
	w.must(err)
	w.run(1, "check --quick /other"+threeStores, "ONLY if the PD of these stores is lost",
		"inspect --pd-steps"+threeStores)
	w.run(1, "check --quick /other /pd"+threeStores, "the PD of these stores is in /pd")
	w.run(1, "check --quick /other /pd /store0", "--pd /pd --quick /store0")
}

func TestTiupOrdersTheStepsOfTiFlash(t *testing.T) {
	p := newProd(t, "")
	p.ofTiup("meta.yaml", `
  cdc_servers: [{host: h1}]
  tiflash_servers: [{host: h1, deploy_dir: /flash, data_dir: "/ssd,more"}]`)
	p.want(0, recoverProd)
	p.want(0, "clean")
	screen, _ := p.want(0, "resume -n --verbose")
	for _, next := range []string{"SET TIFLASH REPLICA ', 0", "ssh tidb@h1 'cd /ssd &&",
		"ssh tidb@h1 'cd /flash/more &&", "Take a new full backup"} {
		var found bool
		if _, screen, found = strings.Cut(screen, next); !found {
			t.Fatalf("no step has %q after those before it", next)
		}
	}
}
