package main

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const toBackup = "restore a backup"

func TestCheckSaysThatNoStoreHasData(t *testing.T) {
	w := newPower3(t)
	for dir := range strings.FieldsSeq(threeStores) {
		w.remove(dir)
		w.must(w.mem.MkdirAll(dir+"/lost+found", 0o700))
	}
	w.run(10, "check /pd"+threeStores, "Result: no store has data.", toBackup, "!?force")
	w.run(10, "check --json /pd"+threeStores, `"no-data"`, `"all_stores_checked": true`, toBackup)
	for _, some := range []string{threeStores, " /pd /store0 /store1"} {
		w.run(10, "check"+some, "none of the checked stores has data", "other stores", toBackup)
	}
	w.run(10, "check /pd /store0", "!no-data")
}

func TestStoresWithoutRegionRecordsStillHaveData(t *testing.T) {
	w := newPower3(t)
	for dir := range strings.FieldsSeq(threeStores) {
		var records []report.Record
		w.look(dir, func(s *scan.Store) {
			for _, r := range s.Regions {
				records = append(records,
					report.Record{CF: scan.CFRaft, Key: raftstate.RegionStateKey(r.ID)})
			}
		})
		w.must(many.Delete(memfs.New(w.mem), dir, records...))
	}
	for _, line := range []string{"check", "check /pd", "check --quick", "check --quick /pd"} {
		w.run(1, line+threeStores, "!no-data")
	}
}

// Each store is empty or silent. Whatever the mix, no advice leaves out all of them.
func TestTiupWithoutAnyStore(t *testing.T) {
	p := newProd(t, "")
	p.editMeta(func(meta string) string {
		return strings.Replace(meta, "{host: h1, data_dir: /pd", "{host: h0, data_dir: /pd", 1)
	})
	p.empty("/store0", "/store1", "/store2", "/store3", "/store4")
	for _, c := range []struct {
		down, line string
		status     int
		says       string
	}{
		{"", "check", 10, "Result: no store has data."},
		{"", "check --json", 10, `"name": "no-data"`},
		{"", "check --without pd", 10, "Result: no store has data."},
		{"", "check --without h3", 10, "none of the checked stores has data"},
		{"h3", "check", 8, "none of the checked stores has data"},
		{"h0 h2 h3", "check", 8, "none of the checked stores has data"},
		{"h1 h2 h3", "check", 8, "at least one store"},
		{"", "recover -n", 10, "at least one store"},
		{"h3", "recover -n", 8, "at least one store"},
	} {
		p.down = strings.Fields(c.down)
		screen, _ := p.want(c.status, c.line, c.says, toBackup)
		if strings.Contains(screen, "add: --") || strings.Contains(screen, "?force") {
			t.Errorf("%+v: %s", c, screen)
		}
	}
	p.down = nil
	for _, without := range []string{"tikv", "h1,h2,h3", "tikv,pd"} {
		p.want(1, "check --without "+without, "no store was checked", "check --tiup prod")
	}
	p.want(0, "check pd")
}
