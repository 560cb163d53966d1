package htmlreport

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The HTML page draws a map of the key space. The boundaries of all regions cut that space into
// numbered parts. This file labels the parts with readable keys and the names of SQL tables.

// maxBoundsWithFullKeys is the number of boundaries above which long keys are shortened.
const maxBoundsWithFullKeys = 20_000

// nameBoundaries labels the map. bounds are the sorted boundaries of all regions, beginning with
// "". Part i begins at bounds[i].
func (m *mapper) nameBoundaries(bounds []string) {
	var reports report.Input
	if m.page.reports != nil {
		reports = *m.page.reports
	}
	starts := make([]boundary, len(bounds))
	for part, bound := range bounds {
		starts[part] = decodeBoundary(reports, bound)
		key, name := starts[part].key, starts[part].bandName
		if len(bounds) > maxBoundsWithFullKeys {
			key = shorten(key)
		}
		m.Keys = append(m.Keys, key)
		// Each run of parts that begin in the same table or kind of keys has one label.
		if n := len(m.Bands); n == 0 || m.Bands[n-1].Name != name {
			m.Bands = append(m.Bands, band{name, part})
		}
	}
	m.addTables(reports, starts)
}

// boundary is the decoded start key of a part.
type boundary struct {
	key      string // in readable form
	bandName string // the name of its table, or else the kind of its key
	// tableID is the table that the key lies in: 0 before all tables, and MaxInt64 after them.
	tableID int64
	// maxTableBelow is the highest table id that a smaller key can have.
	maxTableBelow int64
}

func decodeBoundary(reports report.Input, bound string) boundary {
	if bound == "" {
		return boundary{}
	}
	user, _, err := mvcc.DecodeBytes([]byte(bound))
	if err != nil {
		user = []byte(bound) // raw data of API V1 is not encoded
	}
	k := mvcc.DescribeKey(user, reports.Keyspaces())
	b := boundary{bandName: k.Space(), key: k.String()}
	switch {
	case k.TableID != 0:
		b.bandName = reports.TableName(k.TableID)
		b.key = strings.Replace(b.key, fmt.Sprintf("table %d", k.TableID), b.bandName, 1)
		b.tableID, b.maxTableBelow = k.TableID, k.TableID
		if k.Kind == mvcc.KeyTable && k.Rest == "" {
			b.maxTableBelow-- // no key of a table lies below its bare prefix
		}
	case bytes.Compare(user, []byte("t")) > 0: // all table keys begin with 't'
		b.tableID, b.maxTableBelow = math.MaxInt64, math.MaxInt64
	}
	return b
}

// addTables lists each table with the parts [First, End) that can hold its rows.
func (m *mapper) addTables(reports report.Input, starts []boundary) {
	ids := slices.Sorted(maps.Keys(reports.Tables))
	tables := map[int64]*table{}
	for part, start := range starts {
		for _, id := range idsBetween(ids, start.tableID, maxTableIn(starts, part)) {
			if tables[id] == nil {
				tables[id] = &table{Name: reports.TableName(id), First: part}
			}
			tables[id].End = part + 1
		}
	}
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		m.Tables = append(m.Tables, *tables[id])
	}
}

// maxTableIn returns the highest table id that a key of a part can have.
func maxTableIn(starts []boundary, part int) int64 {
	switch part {
	case len(starts) - 1: // the last part has no end
		return math.MaxInt64
	case 0: // the first part always includes id 0
		return max(0, starts[1].maxTableBelow)
	}
	return starts[part+1].maxTableBelow
}

// idsBetween returns the ids from low to high, both included.
func idsBetween(sorted []int64, low, high int64) []int64 {
	first, _ := slices.BinarySearch(sorted, low)
	end := first
	for end < len(sorted) && sorted[end] <= high {
		end++
	}
	return sorted[first:end]
}

// shorten cuts a quoted key, or each long number in a key. 12 digits are enough to find a row.
func shorten(key string) string {
	if strings.HasSuffix(key, `"`) {
		return humanize.Shorten(key)
	}
	words := strings.Fields(key)
	for i, w := range words {
		if len(w) > 12 && strings.Trim(w, "-0123456789ABCDEF") == "" {
			words[i] = w[:12] + "…"
		}
	}
	return strings.Join(words, " ")
}
