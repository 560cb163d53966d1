package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/base"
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

func TestCheckFindsASettingThatTheConfigurationHasLost(t *testing.T) {
	for fixture, setting := range map[string]string{"raw-v1ttl": "storage.enable-ttl",
		"raw-v2": "storage.api-version"} {
		w := withPDs{t, fixtures.Mem(t, fixture)}
		w.must(base.WriteFileSync(base.NewMem(w.mem), "/tikv.toml", []byte("[log]"), ""))
		w.run(1, "check --quick --config /tikv.toml /data", "error refused-setting", setting)
	}
}

func TestOnlyTheVerdictAdvisesAStart(t *testing.T) {
	w := newPower3(t)
	w.run(0, "recover --yes --failed-stores 4,5 --pd /pd /store0")
	for _, command := range []string{"undo --yes", "status"} {
		w.run(0, command+" /pd /store0", "start no server yet (store-absent)", "!as usual")
	}
	w.run(0, "status /pd"+threeStores, "start TiKV as usual")
}

func TestRecoverWithNothingToDoNamesAnObstacle(t *testing.T) {
	w := newPower3(t)
	config, err := base.ReadFile(base.NewMem(w.mem), "/store2/last_tikv.toml")
	w.must(err)
	w.must(base.ReplaceFile(base.NewMem(w.mem), "/store2/last_tikv.toml", ".tmp",
		bytes.ReplaceAll(config, []byte(":45030"), []byte(":45020")), ""))
	w.run(0, "recover --yes --pd /pd"+threeStores, "start no server yet (address-taken)")
}
