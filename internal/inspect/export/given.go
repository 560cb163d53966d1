package export

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/ddl"
)

// This file serves --schema: TiDB's schema is lost, and the operator gives CREATE TABLE statements.
// A statement lacks the table id under which the rows are stored. So Given reads a sample of rows
// for each id, and tries which statement decodes them.

// sampleSize is how many rows of each table id are tried against the statements.
const sampleSize = 200

// sample has the first rows that are stored under the id of a table or a partition.
type sample struct {
	id   int64
	rows []sampledRow
}

type sampledRow struct{ key, value []byte }

// match is one possible answer to the question where a given table has its rows.
type match struct {
	// info is one of ddl.Table.Forms: a way in which TiDB may have stored the table.
	info *tidb.TableInfo
	// samples are those that fit info: one, or one for each partition with rows.
	samples []sample
	// score is the highest sample.score among samples.
	score int
}

// Matched is the result of Given.
type Matched struct {
	Tables []*Table
	// Unmatched are the tables that no rows fit, unless the operator has declared them empty. They
	// have only their names. If the id of such a table is known, it is also among Tables.
	Unmatched []*Table
	Unused    []int64 // ids of tables and partitions whose rows fit no statement
}

// Given loads the schema from the operator's CREATE TABLE statements. Call it instead of Tables if
// the cluster has lost its schema. It finds the rows of each table by their shape. known has the
// ids that the operator has named, by table in lower case. The other tables take their ids from
// the stores' schema, if that still has their names. If more than one match is possible, Given
// returns an error that names all of them.
func (c *Cluster) Given(ctx context.Context, statements *Statements, known map[string][]int64) (
	out Matched, err error) {
	given := statements.tables
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if !slices.ContainsFunc(given, func(t *ddl.Table) bool {
			return strings.EqualFold(t.Name(), name)
		}) {
			return out, &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: "--table-id names " + name + ", but no statement defines this table"}
		}
	}
	if known, err = c.addStoredIDs(ctx, given, known); err != nil {
		return out, err
	}
	samples, err := c.readSamples(ctx, sampleSize)
	if err != nil {
		return out, err
	}
	// Find the matches of each statement. candidates has the tables that fit each id.
	matches, candidates := make([][]match, len(given)), map[int64][]string{}
	for i, t := range given {
		ids, named := known[strings.ToLower(t.Name())]
		rows := slices.DeleteFunc(slices.Clone(samples), func(s sample) bool {
			// Obey --table-id: skip the ids of other tables and, if this table has ids, all others.
			name := owner(known, s.id)
			ofOtherTable := name != "" && !strings.EqualFold(name, t.Name())
			notListed := named && !slices.Contains(ids, s.id)
			return ofOtherTable || notListed
		})
		matches[i] = matchesOf(t, rows, named)
		for _, m := range matches[i] {
			for _, s := range m.samples {
				candidates[s.id] = append(candidates[s.id], t.Name())
			}
		}
	}
	// Accept a match only if it is unique both ways: one match for the table, one table for the id.
	var unclear []string
	for i, t := range given {
		switch ms := matches[i]; {
		case len(ms) == 0:
			if !slices.Equal(known[strings.ToLower(t.Name())], []int64{0}) {
				out.Unmatched = append(out.Unmatched,
					&Table{DB: tidb.Database{Name: t.Database}, Info: t.Forms[0]})
			}
		case len(ms) > 1:
			unclear = append(unclear, t.Name()+" can be "+oneOf(ms))
		case len(candidates[ms[0].samples[0].id]) > 1:
			unclear = append(unclear,
				ms[0].String()+" can be "+oneOf(candidates[ms[0].samples[0].id]))
		default:
			table := ms[0].table(t)
			out.Tables = append(out.Tables, table)
			if slices.ContainsFunc(ms[0].samples, func(s sample) bool {
				return s.score(table.Info) == 0
			}) {
				out.Unmatched = append(out.Unmatched, table)
			}
			c.mayLackTables = c.mayLackTables || len(ms[0].samples) < len(ms[0].info.RowIDs())
		}
	}
	if len(unclear) > 0 {
		slices.Sort(unclear)
		return out, &errs.Error{Class: errs.ErrUsage, Op: "match the tables with the rows",
			Reason: strings.Join(slices.Compact(unclear), "\n"),
			Advice: hint.Say("specify the right ids: `--table-id db.table=ID`, where 0 is a " +
				"table without rows, and ID,ID are partitions")}
	}
	c.schemaGiven, c.tables = true, map[int64]*Table{}
	for _, t := range out.Tables {
		c.tables[t.Info.ID] = t
	}
	for _, s := range samples {
		if len(candidates[s.id]) == 0 {
			out.Unused = append(out.Unused, s.id)
		}
	}
	slices.SortFunc(out.Tables, compareNames)
	return out, nil
}

// addStoredIDs returns known with the ids that the stores' schema has for the other statements.
func (c *Cluster) addStoredIDs(ctx context.Context, given []*ddl.Table,
	known map[string][]int64) (map[string][]int64, error) {
	view := &Cluster{Snapshot: c.Snapshot, prefix: c.prefix} // its doubts do not concern c
	tables, _, err := view.Tables(ctx)
	stored, all := map[string][]int64{}, map[string][]int64{}
	for _, t := range tables {
		stored[strings.ToLower(t.Name())] = t.Info.RowIDs()
	}
	for _, t := range given {
		name := strings.ToLower(t.Name())
		if ids := stored[name]; ids != nil && owner(known, ids[0]) == "" {
			all[name] = ids
		}
	}
	maps.Copy(all, known)
	return all, errs.IgnoreUnreadable(err)
}

// NoteUnmatched tells Judge that the operator has asked for tables of Matched.Unmatched. Their rows
// may be lost, or have other columns than the statement.
func (c *Cluster) NoteUnmatched(tables []*Table) {
	for _, t := range tables {
		d := doubtOf(t, unmatchedTable, "no rows on the disks match this table. If columns were "+
			"added or dropped, pass its first CREATE TABLE and these ALTER TABLE statements")
		d.table, d.Next = nil, hint.Say("if the table has no rows, add `--table-id DB.TABLE=0`")
		if c.tables[t.Info.ID] == t {
			d = doubtOf(t, unfitRows, "most rows have other columns than the statement: values "+
				"may be missing, or in the wrong columns")
			d.Next = hint.Words("pass the first CREATE TABLE, and all later ALTER TABLE statements")
		}
		c.note(d)
	}
}

// oneOf lists the first alternatives. A cluster can have thousands of tables of one shape.
func oneOf[T match | string](all []T) string {
	const shown = 10
	names := humanize.First(all[:min(len(all), shown)], shown)
	if len(all) > shown {
		names = append(names, fmt.Sprintf("one of %d more", len(all)-shown))
	}
	return strings.Join(names, " or ")
}

// owner returns the table to which the operator has assigned id; "": none.
func owner(known map[string][]int64, id int64) string {
	for name, ids := range known {
		if slices.Contains(ids, id) {
			return name
		}
	}
	return ""
}

// matchesOf returns the ways to match a table with the samples, which are sorted by id. TiDB gives
// the partitions of a table ids that follow one another. Rows with more of the columns fit better.
//
// If the operator has named the ids, they may be far apart, as after REORGANIZE PARTITION.
// Each sample then belongs to the table, even if its rows do not fit.
func matchesOf(t *ddl.Table, samples []sample, named bool) (out []match) {
	bestScore := 0
	// A statement may leave open whether rows are stored under the primary key. Try each form.
	for _, info := range t.Forms {
		partitions := int64(1)
		if info.Partition != nil {
			partitions = int64(len(info.Partition.Definitions))
		}
		for _, s := range samples {
			score := s.score(info)
			bestScore = max(bestScore, score)
			if score == 0 && !named {
				continue
			}
			// An id close enough to the start of the last match is another partition of it.
			if len(out) > 0 {
				last := &out[len(out)-1]
				isNear := named || s.id-last.samples[0].id < partitions
				if last.info == info && isNear && int64(len(last.samples)) < partitions {
					last.samples, last.score = append(last.samples, s), max(last.score, score)
					continue
				}
			}
			out = append(out, match{info, []sample{s}, score})
		}
	}
	if bestScore == 0 && len(out) > 0 {
		// Further columns fail in each form, but the wrong kind of key also spoils a value.
		form := out[max(0, slices.IndexFunc(out, func(m match) bool {
			_, err := m.info.Fits(m.samples[0].rows[0].key, m.samples[0].rows[0].value)
			return !errors.As(err, new(*tidb.Misfit))
		}))].info
		return slices.DeleteFunc(out, func(m match) bool { return m.info != form })
	}
	return slices.DeleteFunc(out, func(m match) bool { return m.score < bestScore })
}

// score says how well the rows fit t: 1 plus the most columns that one row stores. It is 0 unless
// more than half of the rows fit. Not all must fit, because a few can be damaged.
func (s sample) score(t *tidb.TableInfo) (best int) {
	good := 0
	for _, r := range s.rows {
		if n, err := t.Fits(r.key, r.value); err == nil {
			good, best = good+1, max(best, n+1)
		}
	}
	if good <= len(s.rows)/2 {
		return 0
	}
	return best
}

// String names the ids and shows the first row.
func (m match) String() string {
	var ids []uint64
	for _, s := range m.samples {
		ids = append(ids, uint64(s.id))
	}
	r := tidb.NewRows(m.info)
	first := m.samples[0].rows[0]
	values, _ := r.Decode(first.key, first.value)
	var shown []string
	const most = 4 // columns
	for i, v := range values[:min(len(values), most)] {
		value := []rune(string(tidb.AppendSQL(nil, v)))
		shown = append(shown, fmt.Sprintf("%s=%s", r.Columns[i].Name,
			string(value[:min(len(value), 20)])))
	}
	return fmt.Sprintf("table id %s (first row: %s)", humanize.IDs(ids), strings.Join(shown, ", "))
}

// table returns the table with its ids.
func (m match) table(t *ddl.Table) *Table {
	info := *m.info
	info.ID = m.samples[0].id
	if info.Partition != nil {
		p := *info.Partition
		info.Partition, p.Definitions = &p, slices.Clone(p.Definitions[:len(m.samples)])
		for i, s := range m.samples {
			info.Partition.Definitions[i].ID = s.id
		}
	}
	return &Table{DB: tidb.Database{Name: t.Database}, Info: &info, givenCreate: t.Create}
}

// readSamples reads the first rows of each table and partition, by id.
func (c *Cluster) readSamples(ctx context.Context, most int) (out []sample, err error) {
	// The keys of tables are "t", the id, and more. Read one key to learn the next id, sample its
	// rows, and skip the rest of them.
	for next := []byte("t"); ; {
		var key []byte
		err := c.read(ctx, next, []byte("u"), 1, func(k, _ []byte, err error) {
			if err == nil {
				key = bytes.Clone(k)
			}
		})
		if err != nil || key == nil {
			return out, err
		}
		next = append(key, 0)
		if len(key) <= 8 {
			continue // no key of a table
		}
		// The id has 8 bytes, with the sign bit flipped.
		s := sample{id: int64(binary.BigEndian.Uint64(key[1:]) ^ 1<<63)}
		lower, upper := tidb.RowRange(s.id)
		err = c.read(ctx, lower, upper, most, func(key, value []byte, err error) {
			if err == nil {
				s.rows = append(s.rows, sampledRow{bytes.Clone(key), bytes.Clone(value)})
			}
		})
		if err != nil {
			return nil, err
		}
		if len(s.rows) > 0 {
			out = append(out, s)
		}
		next = scan.MaxKey(next, upper)
	}
}
