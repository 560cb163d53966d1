package mend_test

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/mends"
)

// The power goes off while mend deletes or keeps replicas of regions that other stores have, too.
// The same command then names the same regions, also if an older release has begun the repair.
func TestInterruptedBesideOtherStores(t *testing.T) {
	fixtures.Long(t)
	const name, dir = "v857-power3", "/store1"
	damaged := newWorld(t, store{name, dir})
	damaged.edit(t, damaged.path("db/000024.sst"), flip(0.4))
	for _, o := range []mends.Options{{Others: plan.OthersIntact, Threads: 1},
		{Others: plan.OthersLost, Threads: 1}} {
		var writes atomic.Int64
		whole := &world{damaged.store, damaged.durable(t)}
		want, err := mends.Run(t.Context(), fixtures.FailFrom(whole.mem, 0, &writes), dir, o)
		must(t, err)
		if len(want.Lines)+len(want.Gaps) == 0 {
			t.Fatal("the damage concerns no replica")
		}
		for n := range fixtures.Every(23, 1, writes.Load()) {
			mem := damaged.durable(t)
			_, err := mends.Run(t.Context(), fixtures.FailFrom(mem, n, new(atomic.Int64)), dir, o)
			if err == nil {
				continue // a write that does not matter, such as a note
			}
			for _, release := range []bool{false, true} {
				w := &world{damaged.store, mem.CrashClone(vfs.CrashCloneCfg{})}
				if release {
					w.asOlderRelease(t)
				}
				what := fmt.Sprintf("%s, write %d, older release %t", o.Others, n, release)
				got, err := mends.Run(t.Context(), fixtures.Disk(w.mem), dir, o)
				if err != nil {
					t.Fatalf("%s: %v\nnext: %s", what, err, errs.Next(err))
				}
				if len(got.Lines) != len(want.Lines) || len(got.Gaps) != len(want.Gaps) {
					t.Errorf("%s: %d regions and %d gaps, want %d and %d", what, len(got.Lines),
						len(got.Gaps), len(want.Lines), len(want.Gaps))
				}
				same(t, what, w.records(t), whole.records(t))
				w.sound(t)
			}
		}
	}
}

// asOlderRelease gives the record of a mend the form that it had before mend made a plan.
func (w *world) asOlderRelease(t *testing.T) {
	fs := fixtures.Disk(w.mem)
	txs, err := journal.List(fs, w.dir)
	must(t, err)
	for _, tx := range txs {
		var record map[string]json.RawMessage
		if tx.PlanWithLists(&record) != nil {
			continue // the power went off before
		}
		var preview agent.Result
		must(t, json.Unmarshal(record["preview"], &preview))
		record["lines"] = record["preview_regions"]
		record["gaps"], err = json.Marshal(preview.Gaps)
		must(t, err)
		for _, field := range []string{"preview", "preview_regions", "plan_hash", "cluster_plan",
			"packed_plan"} {
			delete(record, field)
		}
		b, err := json.Marshal(record)
		must(t, err)
		must(t, fsys.WriteFileSync(fs, tx.UndoDir()+"/plan.json", b, ""))
	}
}
