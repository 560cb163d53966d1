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

// shortKeys is the number of boundaries above which long keys are shortened.
const shortKeys = 20_000

// nameBoundaries fills Keys, Bands and Tables of the map. bounds are the sorted boundaries of all
// regions, beginning with "". They cut the key space into parts: part i begins at bounds[i].
func (m *mapper) nameBoundaries(bounds []string) {
	var in plan.Input
	if m.p.reports != nil {
		in = *m.p.reports
	}
	known := slices.Sorted(maps.Keys(in.Tables))
	spans := map[int64]*table{}
	previousTable := int64(0) // table of the boundary before
	// The added "" is the end of the key space.
	for i, b := range append(bounds, "") {
		id, lastTable, space, key := describe(in, b)
		if b == "" && i > 0 {
			lastTable = math.MaxInt64 // the end of the last part
		}
		// Part i-1 holds all tables from the one of its first key to the one of its end.
		at, _ := slices.BinarySearch(known, previousTable)
		for ; at < len(known) && known[at] <= lastTable; at++ {
			t := spans[known[at]]
			if t == nil {
				t = &table{Name: in.TableName(known[at]), First: max(0, i-1)}
				spans[known[at]] = t
			}
			t.End = max(i, 1)
		}
		previousTable = id
		if i == len(bounds) {
			break
		}
		if len(bounds) > shortKeys {
			key = shorten(key)
		}
		m.Keys = append(m.Keys, key)
		if n := len(m.Bands); n == 0 || m.Bands[n-1].Name != space {
			m.Bands = append(m.Bands, band{space, i})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(spans)) {
		m.Tables = append(m.Tables, *spans[id])
	}
}

// describe returns the table of a boundary, the last table that keys before it can belong to, the
// name of its part of the key space, and the key for people. The table is 0 for keys before all
// tables, and the largest number for those behind them.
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
			last-- // a region begins with the table
		}
		key = strings.Replace(key, fmt.Sprintf("table %d", k.TableID), name, 1)
		return k.TableID, last, name, key
	case bytes.Compare(user, []byte("t")) > 0:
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
