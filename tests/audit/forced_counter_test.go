package audit

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// order returns the key of a row of shop.orders. Its id is an INT with AUTO_INCREMENT.
func order(id uint64) []byte {
	return binary.BigEndian.AppendUint64(row(167, 0)[:11], id^1<<63)
}

// Somebody has inserted a very high id, has deleted that row, and has lowered the counter with
// FORCE. No compaction has removed the deletion since.
func TestForcedCounter(t *testing.T) {
	before, since := after(end, -24*time.Hour), after(end, time.Minute)
	const raise = "ALTER TABLE `shop`.`orders` AUTO_INCREMENT = 1000001;"
	for name, c := range map[string]struct {
		records   []report.Record
		sql       []string
		unchecked bool
	}{
		"old deletions": {records: []report.Record{deletion(order(math.MaxInt32), before),
			deletion(order(2_000_000_000), before)}},
		"an old deletion above a new row": {sql: []string{raise}, records: []report.Record{
			deletion(order(2_000_000_000), before), version(order(1_000_000), since-1, since)}},
		"a new deletion": {sql: []string{raise},
			records: []report.Record{deletion(order(1_000_000), since)}},
		"a row with the highest id": {unchecked: true,
			records: []report.Record{version(order(math.MaxInt32), before-1, before)}},
		"the counter is just below it": {unchecked: true, records: []report.Record{
			counter("TID", 167, "2147483646", end), version(order(math.MaxInt32), since-1, since)}},
		"the highest id above a new row": {unchecked: true, sql: []string{raise},
			records: []report.Record{version(order(math.MaxInt32), before-1, before),
				version(order(1_000_000), since-1, since)}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, _, _, _ := survivors(t)
			put(t, []string{dir + "/s1", dir + "/s4"}, c.records...)
			var res struct{ Plan plan.Plan }
			out := quiet(t, dir, append(slices.Clone(withoutT), "--dry-run", "--json")...)
			must(t, json.Unmarshal([]byte(out), &res))
			var sql []string
			for _, x := range res.Plan.Counters.Behind {
				sql = append(sql, x.SQL)
			}
			unchecked := slices.ContainsFunc(res.Plan.Counters.Unchecked,
				func(x restart.Counter) bool { return x.Table == "shop.orders" })
			if !slices.Equal(sql, c.sql) || unchecked != c.unchecked {
				t.Errorf("%q, unchecked: %t; want %q, %t", sql, unchecked, c.sql, c.unchecked)
			}
		})
	}
}
