package export

import (
	"bufio"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// maxStatement is the size of an INSERT after which a new one begins.
const maxStatement = 1 << 20

// meterStep is how many rows a thread counts before it tells the meter.
const meterStep = 1000

// session returns the statements that prepare a session for rows of the table. In files with rows,
// TiDB Lightning takes comments and INSERT only.
func (t *Table) session() string {
	head := rowsql.Head + rowsql.AllowForeignText
	if t.Info.AutoRandomBits > 0 {
		return head + rowsql.AllowAutoRandom
	}
	return head
}

// writer writes the rows of one table.
type writer struct {
	out    *bufio.Writer
	unfit  io.Writer // rows as they are, in hex
	format Format
	insert string // the beginning of a statement
	// head is written before the first row: the session settings of SQL, or the header of CSV.
	head string
	rows *tidb.Rows
	size int // of the current statement; 0: none
	// zone is the one in which the table is written, and sessionZone the one that was last set.
	zone, sessionZone string
	// buf is scratch space for the text of one row.
	buf   []byte
	meter *scan.Meter

	// writeRow counts the rows for w in written, and the rows for unfit in unfitRows.
	written   cluster.Tally
	unfitRows int64
	caveats   caveats
	// results is nil if the table has no generated columns to check. resultSum is of all rows.
	results   *tidb.ResultSum
	resultSum uint64
}

func (c *Cluster) newWriter(t *Table, opts Options, w, unfit io.Writer) *writer {
	f := opts.Format
	rows := tidb.NewRows(t.Info)
	rows.ForSQL, rows.Today, rows.Zone = f == SQL, c.today(), c.zoneFor(t)
	result := &writer{out: bufio.NewWriterSize(w, 256<<10), unfit: unfit, format: f,
		rows: rows, meter: opts.Meter, zone: rowsql.ZoneName(rows.Zone), sessionZone: rowsql.UTC}
	result.results, _ = tidb.NewResultSum(t.Info)
	var names, quoted []string
	for _, c := range result.rows.Columns {
		names = append(names, tidb.Quote(string(c.Name)))
		quoted = append(quoted, string(tidb.AppendCSV(nil, tidb.Value{Form: tidb.Text,
			Data: []byte(c.Name)})))
	}
	result.insert = "INSERT INTO " + tidb.Quote(string(t.Info.Name)) + " (" +
		strings.Join(names, ",") + ") VALUES\n"
	result.head = t.session()
	if f == CSV {
		result.head = strings.Join(quoted, ",") + "\r\n"
	}
	return result
}

// writeRow writes one row. If the row does not fit its table, it writes key, value and reason to
// w.unfit. Such a row is also written normally if the decoder has returned values.
func (w *writer) writeRow(r *cluster.Row) error {
	var values []tidb.Value
	err := r.Err
	if err == nil {
		values, err = w.rows.Decode(r.Key, r.Value)
	}
	if err != nil {
		w.unfitRows++
		reason := strings.ReplaceAll(err.Error(), "\n", "; ")
		if _, err := fmt.Fprintf(w.unfit, "%s\t%s\t%s\n", hex.EncodeToString(r.Key),
			hex.EncodeToString(r.Value), reason); err != nil {
			return err
		}
	}
	if values == nil {
		return nil
	}
	if w.written.Rows == 0 {
		if _, err := w.out.WriteString(w.head); err != nil {
			return err
		}
	}
	w.written.Add(r)
	w.caveats.add(w.rows.Caveats...)
	if w.results != nil {
		w.resultSum += w.results.Of(r.Key, r.Value)
	}
	if w.written.Rows%meterStep == 0 {
		w.meter.Rows.Add(meterStep)
	}
	// In SQL, rows share an INSERT until it has maxStatement bytes. w.size is 0 if none is open.
	appendValue := tidb.AppendSQL
	w.buf = w.buf[:0]
	if w.rows.Zone != nil && w.format == SQL {
		w.switchZone(cmp.Or(w.rows.Offset, w.zone))
	}
	switch {
	case w.format == CSV:
		appendValue = tidb.AppendCSV
	case w.size == 0:
		w.buf = append(append(w.buf, w.insert...), '(')
	default:
		w.buf = append(w.buf, ",\n("...)
	}
	for i, v := range values {
		if i > 0 {
			w.buf = append(w.buf, ',')
		}
		w.buf = appendValue(w.buf, v)
	}
	if w.format == CSV {
		w.buf = append(w.buf, "\r\n"...)
	} else {
		w.buf = append(w.buf, ')')
		if w.size += len(w.buf); w.size >= maxStatement {
			w.buf, w.size = append(w.buf, ";\n"...), 0
		}
	}
	_, err = w.out.Write(w.buf)
	return err
}

// switchZone ends the open INSERT and sets a zone, unless the session has it.
func (w *writer) switchZone(zone string) {
	if zone == w.sessionZone {
		return
	}
	if w.size > 0 {
		w.buf, w.size = append(w.buf, ";\n"...), 0
	}
	w.buf, w.sessionZone = append(w.buf, rowsql.SetZone(zone)...), zone
}

// finish ends the open INSERT, and flushes the output.
func (w *writer) finish() error {
	w.meter.Rows.Add(w.written.Rows % meterStep)
	if w.size > 0 {
		if _, err := w.out.WriteString(";\n"); err != nil {
			return err
		}
	}
	w.size = 0
	return w.out.Flush()
}

// Print writes the rows of one table to w, and rows that do not fit its schema to unfit. In SQL,
// comments at the top say why rows may be missing. Damage that is found while reading is named at
// the end, before the check of generated columns.
func (c *Cluster) Print(ctx context.Context, t *Table, opts Options, w, unfit io.Writer) (*Done,
	error) {
	tables := []*Table{t}
	in, done, err := c.startResults(tables)
	if err != nil {
		return nil, err
	}
	chunks, err := c.Cut(ctx, opts.ChunkSize, in.spans...)
	if err != nil {
		return nil, err
	}
	out := c.newWriter(t, opts, w, unfit)
	var commented []string
	// writeSQL writes the comments of the verdict that are new, and then statements.
	writeSQL := func(statements string) error {
		verdict, err := c.Judge(ctx, tables)
		if err != nil {
			return err
		}
		comments := slices.DeleteFunc(verdict.comments(),
			func(comment string) bool { return slices.Contains(commented, comment) })
		commented = append(commented, comments...)
		_, err = io.WriteString(w, strings.Join(comments, "")+statements)
		return err
	}
	if opts.Format == SQL {
		if err := writeSQL(out.head + t.Create()); err != nil {
			return nil, err
		}
		out.head = ""
	}
	for _, k := range chunks {
		opts.Meter.Total.Add(k.Size)
	}
	const threads = 1 // keeps the rows in order
	err = c.readInParallel(ctx, chunks, threads, func(_ context.Context, i int,
		r *cluster.Reader) error {
		defer opts.Meter.Done.Add(chunks[i].Size)
		return r.Next(out.writeRow)
	})
	if err != nil {
		return nil, err
	}
	if err := out.finish(); err != nil {
		return nil, err
	}
	done[t].add(out.written, out.unfitRows)
	done[t].caveats, done[t].resultSum = out.caveats, out.resultSum
	result := c.finishResults(ctx, tables, done)[0]
	if opts.Format != SQL {
		c.noteUnchecked(result, tidb.NewProbe(t.Info).Stored,
			hint.Say("add `-o FOLDER`: its load.sh compares the values"))
		return result, nil
	}
	return result, writeSQL(c.resultCheck(result))
}

// Create returns the statement that makes the table, the view or the sequence.
func (t *Table) Create() string {
	switch {
	case t.givenCreate != "":
		return t.givenCreate
	case t.Info.View != nil:
		return t.Info.CreateView()
	case t.Info.Sequence != nil:
		return t.Info.CreateSequence(t.Last)
	case t.Last == nil:
		const unknownNextID = 0
		return t.Info.CreateTable(unknownNextID)
	case uint64(*t.Last) == math.MaxUint64: // there is no next number
		return t.Info.CreateTable(*t.Last)
	}
	return t.Info.CreateTable(*t.Last + 1)
}
