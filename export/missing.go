package export

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Gap is a range of user keys. A nil key is no bound.
type Gap struct{ Lower, Upper []byte }

// whole tells whether the gap has all rows that are stored under an id.
func (g Gap) whole() (id int64, whole bool) {
	id, first := tidb.SplitRow(g.Lower)
	end, _ := tidb.SplitRow(g.Upper)
	return id, len(first) == 0 && end != id
}

// String names the rows of a table in the gap.
func (g Gap) String() string {
	id, whole := g.whole()
	if whole {
		return fmt.Sprintf("any rows with the table id %d", id)
	}
	from, to := "the first row", "the last row"
	if _, first := tidb.SplitRow(g.Lower); len(first) > 0 {
		from = mvcc.DescribeUserKey(g.Lower).String()
	}
	if end, _ := tidb.SplitRow(g.Upper); end == id {
		to = mvcc.DescribeUserKey(g.Upper).String()
	}
	return "the rows from " + from + " to " + to
}

// Estimate says how many rows the gaps of a table may have held.
type Estimate struct {
	Rows int64  // two digits are right at best; 0: nobody knows
	By   string // what it follows from
}

// estimate fills in Done.Missing where there are gaps. TiDB counts the rows of its tables in
// mysql.stats_meta. Without that, the gaps had as many rows as the numbers around them have.
func (c *Cluster) estimate(ctx context.Context, done []*Done) {
	var counted map[int64]int64
	for _, d := range done {
		if len(d.Gaps) == 0 || d.Kept > 0 { // the rows in kept files are not counted
			continue
		}
		if counted == nil {
			counted = c.counted(ctx)
		}
		n := counted[d.Table.Info.ID]
		if n == 0 {
			for _, id := range d.Table.Info.RowIDs() {
				n += counted[id]
			}
		}
		whole := c.Lower == nil && c.Upper == nil && c.handles == tidb.Handles{}
		if whole && n > d.Rows {
			d.Missing = Estimate{rounded(float64(n - d.Rows)), "TiDB's statistics"}
		} else {
			d.Missing = Estimate{rounded(d.dense()), "the rows around them"}
		}
	}
}

// rounded keeps two digits, and no fraction.
func rounded(n float64) int64 {
	if n > 0 && n < 1 {
		return 1
	}
	unit := math.Pow(10, max(0, math.Floor(math.Log10(max(n, 1)))-1))
	return int64(math.Round(n/unit) * unit)
}

// counted reads how many rows TiDB counted, by the id of the table or partition. Any error leaves
// some out.
func (c *Cluster) counted(ctx context.Context) map[int64]int64 {
	out := map[int64]int64{}
	if c.statistics == nil {
		return out
	}
	rows := tidb.NewRows(c.statistics)
	lower, upper := tidb.RowRange(c.statistics.ID)
	_ = c.read(ctx, lower, upper, 0, func(key, value []byte, err error) {
		if err != nil {
			return
		}
		values, _ := rows.Decode(key, value)
		number := map[string]int64{}
		for i, v := range values {
			number[string(rows.Columns[i].Name)], _ = strconv.ParseInt(string(v.Data), 10, 64)
		}
		out[number["table_id"]] = number["count"]
	})
	return out
}

// dense returns how many rows the gaps had if their numbers were as densely used as those of the
// rows that are there; 0 if the rows have no numbers, or if a gap has no end.
func (d *Done) dense() float64 {
	if d.Rows == 0 || d.last == 0 {
		return 0
	}
	first, last := d.first, d.last
	if t := d.Table; t.Last != nil && t.Info.Counts() {
		first, last = min(first, 1<<63+1), max(last, uint64(*t.Last)^1<<63)
	}
	lost := 0.0
	for _, g := range d.Gaps {
		if from, to := max(handle(g.Lower), first), min(handle(g.Upper), last+1); from < to {
			lost += float64(to - from)
		}
	}
	held := float64(last-first+1)*float64(len(d.Table.Info.RowIDs())) - lost
	if held <= 0 {
		return 0
	}
	return float64(d.Rows) / held * lost
}

// handle is the number in the border of a gap, as it sorts.
func handle(user []byte) uint64 {
	id, rest := tidb.SplitRow(user)
	if id == 0 {
		return math.MaxUint64 // behind the rows
	}
	return binary.BigEndian.Uint64(append(rest[:len(rest):len(rest)], make([]byte, 8)...))
}
