package page

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// The HTML page draws a map of the key space. The boundaries of all regions cut that space into
// numbered parts. This file labels the parts with readable keys and the names of SQL tables.

// maxBoundsWithFullKeys is the number of boundaries above which long keys are shortened.
const maxBoundsWithFullKeys = 20_000

// nameBoundaries labels the map. bounds are the sorted boundaries of all regions, beginning with
// "". Part i begins at bounds[i]. It fills three lists:
//   - m.Keys has the readable start key of each part.
//   - m.Bands has one label for each run of parts that begin in the same table or kind of keys.
//   - m.Tables has, for each table, the parts [First, End) that can hold its rows.
//
// For example, the bounds are "", the start of table 5, and row 100 of table 5. Parts 1 and 2 form
// one band. Table 5 is in the parts [1, 3), and table 6 in [2, 3).
func (m *mapper) nameBoundaries(bounds []string) {
	var in plan.Input
	if m.page.reports != nil {
		in = *m.page.reports
	}
	tableIDs := slices.Sorted(maps.Keys(in.Tables))
	tables := map[int64]*table{}
	previousTable := int64(0) // table of the boundary before
	// The added "" is the end of the key space.
	for i, bound := range append(bounds, "") {
		tableID, lastTable, bandName, key := describe(in, bound)
		if bound == "" && i > 0 {
			lastTable = math.MaxInt64 // the end of the last part
		}
		// This boundary ends part i-1, which covers the table ids from previousTable to lastTable.
		// Extend each of these tables to that part. The calls of max cover i == 0, which ends no
		// part.
		at, _ := slices.BinarySearch(tableIDs, previousTable)
		for ; at < len(tableIDs) && tableIDs[at] <= lastTable; at++ {
			t := tables[tableIDs[at]]
			if t == nil {
				t = &table{Name: in.TableName(tableIDs[at]), First: max(0, i-1)}
				tables[tableIDs[at]] = t
			}
			t.End = max(i, 1)
		}
		previousTable = tableID
		if i == len(bounds) {
			break
		}
		if len(bounds) > maxBoundsWithFullKeys {
			key = shorten(key)
		}
		m.Keys = append(m.Keys, key)
		if n := len(m.Bands); n == 0 || m.Bands[n-1].Name != bandName {
			m.Bands = append(m.Bands, band{bandName, i})
		}
	}
	for _, tableID := range slices.Sorted(maps.Keys(tables)) {
		m.Tables = append(m.Tables, *tables[tableID])
	}
}

// describe decodes a region boundary:
//   - id is the table that the boundary lies in. It is 0 before all tables, and MaxInt64 after
//     them.
//   - last is the highest table id that a key below the boundary can have.
//   - space is the label of its band: the name of the table, or else the kind of keys.
//   - key is the boundary in readable form.
func describe(in plan.Input, bound string) (id, last int64, space, key string) {
	if bound == "" {
		return 0, 0, "", ""
	}
	user, _, err := mvcc.DecodeBytes([]byte(bound))
	if err != nil {
		user = []byte(bound) // raw data of API V1 is not encoded
	}
	k := mvcc.DescribeKey(user, in.Keyspaces())
	space, key = k.Space(), k.String()
	switch {
	case k.TableID != 0:
		name := in.TableName(k.TableID)
		last = k.TableID
		if k.Kind == mvcc.KeyTable && k.Rest == "" {
			last-- // the boundary is the bare prefix of the table, so no key of it lies below
		}
		key = strings.Replace(key, fmt.Sprintf("table %d", k.TableID), name, 1)
		return k.TableID, last, name, key
	case bytes.Compare(user, []byte("t")) > 0: // all table keys begin with 't'
		id = math.MaxInt64
	}
	return id, id, space, key
}

// shorten cuts a quoted key, or each long number in a key. 12 digits are enough to find a row.
func shorten(key string) string {
	if strings.HasSuffix(key, `"`) {
		return text.Shorten(key)
	}
	words := strings.Fields(key)
	for i, w := range words {
		if len(w) > 12 && strings.Trim(w, "-0123456789ABCDEF") == "" {
			words[i] = w[:12] + "…"
		}
	}
	return strings.Join(words, " ")
}
