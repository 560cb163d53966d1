package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// The dry run of check does not read the old rows again, unless the damage is among them.
func TestCheckReadsOnce(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		file   string // of /store1
		offset int
		// hitsOldRows: the damage concerns their region, so /store1 reads them again.
		hitsOldRows bool
	}{
		"new rows":       {file: "db/000024.sst", offset: 5000, hitsOldRows: true},
		"region records": {file: "db/000033.sst", offset: 1000, hitsOldRows: true},
		"configuration":  {file: "last_tikv.toml"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newPower3(t)
			values := map[string][]string{}
			for _, dir := range strings.Fields(threeStores) {
				values[dir] = must(many.AddOldRows(fixtures.Disk(w.mem), dir, time.Unix(1, 0)))
			}
			w.flip("/store1/"+c.file, c.offset)
			if c.hitsOldRows {
				delete(values, "/store1")
			}
			var out strings.Builder
			e := memEnv(w.mem, &out, &out)
			reads := fixtures.CountReads(e.FS)
			e.FS = reads
			newApp(e).Run(t.Context(), strings.Fields("check --threads 2 /pd"+threeStores))
			contains(t, out.String(), "tikv-repair recover --pd /pd")
			for dir, files := range values {
				var read, size int64
				for _, file := range files {
					read, size = read+reads.Of(file), size+must(w.mem.Stat(file)).Size()
				}
				// The blocks at the borders of threads are read twice.
				if times := float64(read) / float64(size); times < 0.9 || times > 1.15 {
					t.Errorf("the old values of %s were read %.2f times", dir, times)
				}
			}
		})
	}
}

// Only the loss check reads the bad block, when it looks for the rows of the replica that is
// deleted.
func TestQuickHealsDamageThatItMeetsLate(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi4-dr-learner")}
	for _, dir := range []string{"/store0", "/store3"} {
		values := must(many.AddOldRows(fixtures.Disk(w.mem), dir, time.Unix(1, 0)))
		if dir == "/store3" { // it has the longer log
			w.flip(values[1], 200_000)
		}
	}
	// The other replica stays as a learner, and catches up from the log. So the damage can wait.
	const recover = "recover -n --quick --failed-stores 1,8 /store0 /store3"
	w.run(0, recover, "!reading all files")
	w.run(0, recover+" --to-ts consistent --force=unknown-safe-point", "reading all files")
}
