package main

import (
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The identity, the region records and PD are lost. The advice leads to a store with all rows.
func TestEverythingButTheRowsIsLost(t *testing.T) {
	t.Parallel()
	o := newOperator(t, "v65-levels")
	o.must(o.mem.Remove("/data/db/000014.log"))
	o.must(o.mem.Remove("/data/db/000005.log"))
	for _, f := range o.version().CF(scan.CFDefault).Levels[0] {
		o.must(o.mem.Remove("/data/db/" + manifest.TableName(f.Number)))
	}
	readable, _ := o.dump("/data")
	o.says(o.expect(2, "recover", "--yes", "/data"), "tikv-repair mend /data")
	o.says(o.expect(1, "mend", "--yes", "/data"), "mend --cluster-id ID --store-id ID /data")
	said := o.expect(1, "mend", "--yes", "--cluster-id", "77", "--store-id", "1", "/data")
	advice := regexp.MustCompile(`tikv-repair recover (--store-id.*) /data`).FindStringSubmatch(said)
	if advice == nil || !o.recovers(strings.Fields(advice[1])...) {
		t.Fatalf("%s%s", said, o.said)
	}
	o.expect(0, "check", "/data")
	o.says(o.expect(0, "inspect", "--json", "/data"), `"cluster_id": 77`)
	got, _ := o.dump("/data")
	kept := maps.Clone(readable)
	maps.DeleteFunc(kept, func(key, value string) bool { return got[key] != value })
	if len(kept) != len(readable) || len(kept) < 500 {
		t.Errorf("%d of %d readable rows are kept", len(kept), len(readable))
	}
}
