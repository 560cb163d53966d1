package preview

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
)

// This file describes the versions newer than T, which a rewind deletes on purpose.

// Rewound says in one line what the rewind of a plan deletes; "" if nothing. l is nil if the stores
// have not counted it.
func Rewound(p *plan.Plan, l *repair.Loss) string {
	counts := logicalCounts(l)
	switch {
	case p.ToTS == 0: // no rewind
		return ""
	case counts == nil && p.Consistent: // the planner has chosen T
		return consistent.Price(p.Consistency)
	case counts == nil:
		return "all commits after T"
	case counts.Versions+counts.RawEntries == 0:
		return ""
	}
	var what []string
	if counts.Versions > 0 {
		what = append(what, text.Count(counts.Versions, "version", "versions")+" of "+
			text.Count(counts.Rows, "row", "rows"))
	}
	if counts.RawEntries > 0 {
		what = append(what, text.Count(counts.RawEntries, "raw entry", "raw entries"))
	}
	return strings.Join(what, " and ") + ", the last " + timeBetween(p.ToTS, l.Newest)
}

// logicalCounts returns the loss as a client sees it, not once for each replica; nil without l.
func logicalCounts(l *repair.Loss) *repair.Counts {
	if l == nil {
		return nil
	}
	return &l.Logical
}

// addRewoundVersions adds the versions that a rewind deletes, by table and by time.
func (s *screen) addRewoundVersions(d *console.Doc, c *repair.Counts) {
	table := func(d *console.Doc, maxTables int) {
		t := d.Table("TABLE", "ROWS CHANGED", "VERSIONS").Right(1, 2)
		var rest rewrite.TableLoss
		for i, l := range c.Tables {
			// A single further table is listed, too: "1 more" would take the same line.
			if i < maxTables || len(c.Tables) == maxTables+1 {
				t.Add(l.Name, text.Number(l.Rows), text.Number(l.Versions))
			} else {
				rest.Rows, rest.Versions = rest.Rows+l.Rows, rest.Versions+l.Versions
			}
		}
		if rest.Versions > 0 {
			t.Add(text.Number(len(c.Tables)-maxTables)+" more", text.Number(rest.Rows),
				text.Number(rest.Versions))
		}
	}
	table(d.Brief(), min(s.listLimit+2, 5))
	table(d.Verbose(), verboseLimit)
	if bars := c.Times.Buckets(32); len(bars) > 1 {
		s.ifRoomy(d).Verbatim(chart(bars))
	}
	about := ""
	if c.Estimated {
		about = "about "
	}
	d.Line("Clients find %s%s afterwards, and %s%s today.", about,
		text.Count(c.RowsAtT, "row", "rows"), about, text.Number(c.RowsNow))
}

// chart draws the versions over time in one line.
func chart(bars []rewrite.Bucket) string {
	blocks := []rune("▁▂▃▄▅▆▇█")
	tallest := slices.Max(mapSlice(bars, func(b rewrite.Bucket) int64 { return b.Versions }))
	line := mapSlice(bars, func(b rewrite.Bucket) rune {
		if b.Versions == 0 {
			return '·'
		}
		return blocks[(b.Versions*int64(len(blocks))-1)/tallest]
	})
	return "T " + string(line) + " newest commit"
}
