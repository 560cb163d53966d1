package rewrite

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// What a pass is said to need is what it has done in the end, and the tables to be written anew are
// announced once, before the first one.
func TestProgressEndsAtWhatIsNeeded(t *testing.T) {
	const second = mvcc.TS(1000) << 18
	rewritten, dropped := 0, 0
	for _, c := range []struct {
		name string
		back mvcc.TS
	}{{"single-levels", 1 * second}, {"single-levels", 5 * second}, {"single-levels", 30 * second},
		{"single-default", 5 * second}} {
		name := c.name
		s := openStore(t, fixtures.Disk(fixtures.Mem(t, name)), "/data")
		newest, err := s.NewestCommit()
		if err != nil {
			t.Fatal(err)
		}
		o := Options{T: newest - c.back, Now: time.Unix(1700000000, 0),
			Meter: new(scan.Meter)}
		ctx := context.Background()
		w, err := New(ctx, s, o)
		if err != nil {
			t.Fatal(err)
		}
		e, err := w.logicalPass(ctx)
		if err != nil {
			t.Fatal(err)
		}
		w.options.Meter = new(scan.Meter)
		tables := w.candidateBytes()
		w.expect(tables)
		d, err := w.physicalPass(ctx, CountingSink{}, e, nil)
		if err != nil {
			t.Fatal(err)
		}
		logs := int64(0)
		for _, cf := range s.DB.Names() {
			logs += s.DB.CF(cf).Log().Bytes()
		}
		_, added := slices.Concat(e.writeRecords, e.defaultRecords).Size()
		need, done := w.options.Meter.Total.Load(), w.options.Meter.Done.Load()
		if need != done || need < tables || need > tables+logs+added {
			t.Errorf("%s: %d of %d bytes; %d of tables, %d of logs", name, done, need, tables, logs)
		}
		if d.Rewritten+d.Dropped == 0 && tables > 0 {
			t.Errorf("%s: %d bytes of tables announced, none is written anew", name, tables)
		}
		rewritten, dropped = rewritten+d.Rewritten, dropped+d.Dropped
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if rewritten == 0 || dropped == 0 {
		t.Errorf("%d tables rewritten, %d dropped: the case is not there", rewritten, dropped)
	}
}
