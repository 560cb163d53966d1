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

// This file names the rows of a table that no given store has, its gaps, and estimates how many
// they are. A handle is the part of a row's key after the table id; often it is an integer.

// Gap is a range of user keys. A nil key is no bound.
type Gap struct{ Lower, Upper []byte }

// coversAllRows returns the id of the table or partition in which the gap begins, and whether the
// gap covers all of its rows.
func (g Gap) coversAllRows() (id int64, all bool) {
	id, firstHandle := tidb.SplitRow(g.Lower)
	upperID, _ := tidb.SplitRow(g.Upper)
	return id, len(firstHandle) == 0 && upperID != id
}

// String names the rows of a table in the gap.
func (g Gap) String() string { return g.describeRows(mvcc.DescribeUserKey) }

func (g Gap) describeRows(describe func(user []byte) mvcc.KeyInfo) string {
	id, allRows := g.coversAllRows()
	if allRows {
		return fmt.Sprintf("any rows with the table id %d", id)
	}
	from, to := "the first row", "the last row"
	if _, first := tidb.SplitRow(g.Lower); len(first) > 0 {
		from = describe(g.Lower).String()
	}
	if upperID, _ := tidb.SplitRow(g.Upper); upperID == id {
		to = describe(g.Upper).String()
	}
	return "the rows from " + from + " to " + to
}

// Estimate says how many rows the gaps of a table may have held.
type Estimate struct {
	Rows int64  // two digits are right at best; 0: nobody knows
	By   string // the source of the estimate, for people
}

// estimateMissing sets Done.Missing for each table with gaps. It subtracts the rows that were read
// from TiDB's count in mysql.stats_meta. If that count is of no use, it uses estimateByDensity.
func (c *Cluster) estimateMissing(ctx context.Context, done []*Done) {
	var counted map[int64]int64
	for _, d := range done {
		// Kept counts the output files that an earlier run has finished. d.Rows lacks their rows,
		// so an estimate would be wrong.
		if len(d.Gaps) == 0 || d.Kept > 0 {
			continue
		}
		if counted == nil {
			counted = c.readRowCounts(ctx)
		}
		// If the table has no count of its own, add up those of its partitions.
		n := counted[d.Table.Info.ID]
		if n == 0 {
			for _, id := range d.Table.Info.RowIDs() {
				n += counted[id]
			}
		}
		// TiDB counts the entire table, which says nothing about a range of it.
		unbounded := c.Lower == nil && c.Upper == nil && c.handles == tidb.Handles{}
		if unbounded && n > d.Rows {
			d.Missing = Estimate{roundToTwoDigits(float64(n - d.Rows)), "TiDB's statistics"}
		} else {
			d.Missing = Estimate{roundToTwoDigits(d.estimateByDensity()), "the rows around them"}
		}
	}
}

// roundToTwoDigits rounds to an integer with two significant digits. A positive n gives at least 1.
func roundToTwoDigits(n float64) int64 {
	if n > 0 && n < 1 {
		return 1
	}
	unit := math.Pow(10, max(0, math.Floor(math.Log10(max(n, 1)))-1))
	return int64(math.Round(n/unit) * unit)
}

// readRowCounts reads how many rows TiDB counted, by the id of the table or partition. Any error
// leaves some out.
func (c *Cluster) readRowCounts(ctx context.Context) map[int64]int64 {
	out := map[int64]int64{}
	if c.statistics == nil {
		return out
	}
	rows := tidb.NewRows(c.statistics)
	lower, upper := tidb.RowRange(c.statistics.ID)
	_ = c.read(ctx, lower, upper, noLimit, func(key, value []byte, err error) {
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

// estimateByDensity returns how many rows the gaps had, if their integer handles were used as
// densely as the others. For example, with 500 rows on 1,000 surviving handles, a gap of 200
// handles had 100 rows. It returns 0 if the rows have no integer handles, or if all gaps lie
// outside of the handles that are known to be in use.
func (d *Done) estimateByDensity() float64 {
	if d.Rows == 0 || d.maxHandle == 0 {
		return 0
	}
	// Find the range of handles in use. It includes all handles that were read. If TiDB takes the
	// handles from a counter (Counts), the range also includes 1 and the counter's value, t.Last.
	// As in a key, all handles here have the sign bit flipped.
	const signBit = 1 << 63
	first, last := d.minHandle, d.maxHandle
	if t := d.Table; t.Last != nil && t.Info.Counts() {
		first, last = min(first, signBit+1), max(last, uint64(*t.Last)^signBit)
	}
	// Count the handles inside and outside the gaps. Each partition counts with the entire range of
	// handles.
	inGaps := 0.0
	for _, g := range d.Gaps {
		from := max(sortableHandle(g.Lower), first)
		to := min(sortableHandle(g.Upper), last+1)
		if from < to {
			inGaps += float64(to - from)
		}
	}
	outsideGaps := float64(last-first+1)*float64(len(d.Table.Info.RowIDs())) - inGaps
	if outsideGaps <= 0 {
		return 0
	}
	return float64(d.Rows) / outsideGaps * inGaps
}

// sortableHandle returns the integer handle in a bound of a gap. Its sign bit stays flipped as in
// the key, so handles compare as unsigned numbers.
func sortableHandle(user []byte) uint64 {
	id, rest := tidb.SplitRow(user)
	if id == 0 {
		return math.MaxUint64 // after the rows
	}
	var padded [8]byte
	copy(padded[:], rest)
	return binary.BigEndian.Uint64(padded[:])
}
