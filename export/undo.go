package export

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Undo prints the statements that take the changes between two times back, on a running cluster.
//
// They are one transaction. Each statement touches a row only if it still has all values of the
// later time. At the end, the transaction counts the rows that are as they were at the earlier
// time. If one is missing, it rolls back. So a row that somebody has written since stops all of it,
// and a second run changes nothing.
//
// With KeepNewer, values that somebody has written since stay, and all others come back. Only rows
// that change a unique key must still be as the transactions left them.
type Undo struct {
	From, To *Cluster
	Tables   []*Table
	One      *One     // the only transaction between the two times; nil: all of them
	About    []string // more lines for the top of the file
	Warn     func(line string)
	// Whole, if it is set, returns an error if the rows that were read may be incomplete.
	Whole func() error

	KeepNewer bool

	out   *bufio.Writer
	holds int64 // how much the transaction must count
	rows  int64 // how many rows it counts with KeepNewer
}

// undone is what happens to the rows of one table.
type undone struct {
	*Table
	name     string // with the database, in backticks
	columns  []*tidb.Column
	count    *Changes
	rows     [3]int64 // by Change: those that the statements take back
	unique   map[*tidb.Column]bool
	computed bool // a unique key has a generated column
	// moved rows change a unique key. They are deleted and inserted, so that rows can swap values.
	moved int64
	// back has the primary keys that rows get back, if rows are not stored under their primary key.
	back map[string]bool
	kept []change // all changes; nil if they take too much memory
	size int

	keepNewer bool
}

type change struct {
	what   Change
	values [2][]tidb.Value
	key    []byte
}

// maxKept is how many bytes of changes are kept for each table. Above it, they are read again for
// each kind of statement.
const maxKept = 32 << 20

// Print writes the statements, and returns the changes of each table.
func (u *Undo) Print(ctx context.Context, w io.Writer) (done []*Changes, err error) {
	u.out = bufio.NewWriter(w)
	var all []*undone
	for _, t := range u.Tables {
		if t.Info.ComputedKey() {
			return nil, &base.Error{Class: base.ErrUnsupported, Op: "make the statements",
				Reason: "the primary key of " + t.Name() + " has a generated column",
				Advice: advice.Say("name the other tables with `--table`")}
		}
		x, err := u.prepare(ctx, t)
		if err != nil {
			return nil, err
		}
		done = append(done, x.count)
		if x.rows != [3]int64{} {
			all = append(all, x)
		}
	}
	what, err := u.title(ctx)
	if err == nil && u.Whole != nil {
		err = u.Whole()
	}
	if err != nil {
		return nil, err
	}
	if lines := u.To.Incomplete(u.Tables).Lines(); len(lines) > 0 {
		u.out.WriteString(comment(append(lines, "these statements may take back only a part.")))
	}
	u.head(append(what, u.About...), all)
	if len(all) == 0 {
		return done, base.IO("write", "the output", u.out.Flush())
	}
	moved := int64(0)
	for _, x := range all {
		moved += x.moved
	}
	for i, step := range []func(*undone, change) piece{remove, update, insert} {
		if i == 1 && moved > 0 {
			if err := u.mayInsert(ctx, all, moved); err != nil {
				return nil, err
			}
		}
		for _, x := range all {
			out := &shared{w: u.out}
			err = u.each(ctx, x, func(c change) {
				if p := step(x, c); p.head != "" {
					out.add(p)
				}
			})
			out.end()
			if err != nil {
				return nil, err
			}
		}
	}
	for _, x := range all {
		if err := u.verify(ctx, x); err != nil {
			return nil, err
		}
	}
	if err := u.references(ctx, all); err != nil {
		return nil, err
	}
	u.end()
	return done, base.IO("write", "the output", u.out.Flush())
}

// prepare counts the changes of a table.
func (u *Undo) prepare(ctx context.Context, t *Table) (x *undone, err error) {
	x = &undone{Table: t, name: t.quoted(), columns: tidb.NewRows(t.Info).Columns,
		back: map[string]bool{}, kept: []change{}, keepNewer: u.KeepNewer}
	x.unique, x.computed = t.Info.Unique()
	stored := t.Info.PKIsHandle || t.Info.IsCommonHandle || t.Info.HiddenKey()
	x.count, err = Diff(ctx, u.From, u.To, t, true, func(what Change,
		values [2][]tidb.Value, key []byte) error {
		c := change{what, values, key}
		if !c.whole() {
			return nil
		}
		x.rows[what]++
		if x.moves(c) {
			x.moved++
		}
		if what != Added && !stored {
			x.back[t.Info.Where(x.columns, values[0], key)] = true
		}
		if x.kept != nil {
			c = c.clone(&x.size)
			x.kept = append(x.kept, c)
		}
		if x.size > maxKept {
			x.kept = nil
		}
		return nil
	})
	return x, err
}

// each calls fn for all changes that decode.
func (u *Undo) each(ctx context.Context, x *undone, fn func(change)) error {
	if x.kept != nil {
		for _, c := range x.kept {
			fn(c)
		}
		return nil
	}
	_, err := Diff(ctx, u.From, u.To, x.Table, true, func(what Change,
		values [2][]tidb.Value, key []byte) error {
		if c := (change{what, values, key}); c.whole() {
			fn(c)
		}
		return nil
	})
	return err
}

// whole tells whether the values are known, and differ: they are the same if only a dropped column
// has changed.
func (c change) whole() bool {
	switch c.what {
	case Added:
		return c.values[1] != nil
	case Deleted:
		return c.values[0] != nil
	}
	return c.values[0] != nil && c.values[1] != nil && len(c.differ()) > 0
}

// differ returns the places of the columns with another value.
func (c change) differ() (out []int) {
	for i := range c.values[1] {
		if !same(c.values[0][i], c.values[1][i]) {
			out = append(out, i)
		}
	}
	return out
}

func (c change) clone(size *int) change {
	c.key = bytes.Clone(c.key)
	for i, values := range c.values {
		c.values[i] = nil
		for _, v := range values {
			c.values[i] = append(c.values[i], tidb.Value{Form: v.Form, Data: bytes.Clone(v.Data)})
			*size += len(v.Data) + 32
		}
	}
	return c
}

func (x *undone) moves(c change) bool {
	if c.what != Changed {
		return false
	}
	for _, i := range c.differ() {
		if x.computed || x.unique[x.columns[i]] {
			return true
		}
	}
	return false
}

func (t *Table) quoted() string {
	return tidb.Quote(t.DB.Name) + "." + tidb.Quote(string(t.Info.Name))
}

// at finds the row of a change: as it was before, or as it is now.
func (x *undone) at(c change, side int) string {
	return x.Info.Where(x.columns, c.values[side], c.key)
}

func remove(x *undone, c change) (p piece) {
	if c.what != Added && !x.moves(c) {
		return p
	}
	p = piece{head: "DELETE FROM " + x.name + " WHERE ", or: orRow,
		row: x.at(c, 1) + x.equal(c.values[1], nil)}
	if c.what == Changed {
		p.tail = ";\nSET @tikv_repair_moved=@tikv_repair_moved+ROW_COUNT()"
	}
	return p
}

func update(x *undone, c change) (p piece) {
	if c.what != Changed || x.moves(c) {
		return p
	}
	written := x.written(c)
	p = piece{head: "UPDATE " + x.name + " SET ", or: orRow, key: x.at(c, 1)}
	for i, column := range x.columns {
		if slices.Contains(written, i) || column.OnUpdateNow() && !x.keepNewer {
			p.set = append(p.set, tidb.Quote(string(column.Name)))
			p.values = append(p.values, string(tidb.AppendSQL(nil, c.values[0][i])))
			p.alone = p.alone || !column.Mixes(c.values[0][i])
		}
	}
	if !x.keepNewer {
		written = nil
	}
	p.row = p.key + x.equal(c.values[1], written)
	return p
}

// written returns the places of the columns that must come back. With keepNewer, the time of the
// last change does not, because the row changes now.
func (x *undone) written(c change) (out []int) {
	out = c.differ()
	if x.keepNewer {
		rest := slices.DeleteFunc(slices.Clone(out), func(i int) bool {
			return x.columns[i].OnUpdateNow()
		})
		if len(rest) > 0 {
			return rest
		}
	}
	return out
}

// insert leaves rows alone whose primary key or unique key is taken.
func insert(x *undone, c change) (p piece) {
	if c.what != Deleted && !x.moves(c) {
		return p
	}
	var names, values []string
	for i, column := range x.columns {
		names = append(names, tidb.Quote(string(column.Name)))
		values = append(values, string(tidb.AppendSQL(nil, c.values[0][i])))
	}
	if x.Info.HiddenKey() {
		_, handle := tidb.SplitRow(c.key)
		names = append(names, "_tidb_rowid")
		values = append(values, fmt.Sprint(int64(binary.BigEndian.Uint64(handle)^1<<63)))
	}
	into, row := "INSERT INTO "+x.name+" ("+strings.Join(names, ",")+") ", strings.Join(values, ",")
	return piece{head: into + "VALUES\n", row: "(" + row + ")", or: ",\n",
		tail: "\nON DUPLICATE KEY UPDATE " + names[0] + "=" + names[0]}
}

// equal is the condition that a row has these values: in the given places, or in all.
func (x *undone) equal(values []tidb.Value, places []int) string {
	var b strings.Builder
	add := func(i int) {
		if x.columns[i].Compares() {
			b.WriteString(" AND " + x.columns[i].Equals(values[i]))
		}
	}
	for _, i := range places {
		add(i)
	}
	for i := range values {
		if places == nil {
			add(i)
		}
	}
	return b.String()
}

// title says which transactions the statements take back, and what does not come back with them.
func (u *Undo) title(ctx context.Context) (lines []string, err error) {
	if o := u.One; o != nil {
		lines = append(lines,
			fmt.Sprintf("This takes back 1 transaction: it committed at %s = %s, "+
				"and began at %s.", o.Commit, o.Commit.RFC3339(), o.Start))
	} else {
		n, err := u.To.transactions(ctx, u.From.T, u.Tables)
		if err != nil {
			return nil, err
		}
		line := fmt.Sprintf("This takes back %s: all that committed after %s and until %s.",
			text.Plural(int64(n), "transaction", "transactions"), u.From.T.RFC3339(),
			u.To.T.RFC3339())
		lines = append(lines, line)
		if n > 1 {
			u.Warn(line + " --transaction takes back a single one.")
		}
	}
	for _, name := range u.To.cascades(u.Tables) {
		line := "Rows of " + name + " that changed through a foreign key do not come back: add " +
			"--table " + name
		lines = append(lines, line)
		u.Warn(line)
	}
	return lines, nil
}

// head writes what the statements do, and prepares the session.
func (u *Undo) head(about []string, all []*undone) {
	say := func(format string, args ...any) {
		u.out.WriteString(tidb.Comment(fmt.Sprintf(format, args...)))
	}
	for _, line := range about {
		say("%s", line)
	}
	if len(all) == 0 {
		say("There is nothing to take back.")
		return
	}
	random, hidden := "", ""
	for _, x := range all {
		var parts []string
		for i, what := range []string{"deleted", "changed back", "inserted again"} {
			if n := x.rows[i]; n > 0 {
				parts = append(parts, text.Plural(n, "row is ", "rows are ")+what)
			}
		}
		say("%s: %s", x.Name(), strings.Join(parts, ", "))
		if x.count.Unfit > 0 {
			say("%s: %s not decode, and left alone", x.Name(),
				text.Plural(x.count.Unfit, "row does", "rows do"))
		}
		if x.Info.AutoRandomBits > 0 {
			random = "/*T! SET @@allow_auto_random_explicit_insert=1 */;\n"
		}
		if x.Info.HiddenKey() {
			hidden = "/*T! SET @@tidb_opt_write_row_id=1 */;\n"
		}
	}
	since := "If somebody has written one of these rows since, it changes nothing and ends with an " +
		"error."
	if u.KeepNewer {
		since = "Values that somebody has written since stay."
	}
	say("All of it is one transaction. %s Run it with: mysql --comments < FILE", since)
	// Each statement must see what others have committed before it, and lock what it writes.
	u.out.WriteString(sqlHead + random + hidden +
		"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;\n" +
		"/*T! SET @@tidb_txn_mode='pessimistic' */;\nSET autocommit=0;\nSTART TRANSACTION;\n" +
		"SET @tikv_repair=0, @tikv_repair_rows=0, @tikv_repair_moved=0, @tikv_repair_was=0;\n")
}

// end commits if everything holds. If not, it fails: with text that is no statement, because TiDB
// has no SIGNAL. PREPARE makes this work with clients that continue after an error, too.
func (u *Undo) end() {
	why := "nothing was changed: a row was written since. See --keep-newer"
	if u.KeepNewer {
		why = "nothing was changed: a unique key or a foreign key needs newer rows"
	}
	for _, x := range [][2]string{{"COMMIT", "ROLLBACK"}, {"DO 0", why}} {
		fmt.Fprintf(u.out, "SET @tikv_repair_end=IF(@tikv_repair=%d,'%s','%s');\n"+
			"PREPARE tikv_repair FROM @tikv_repair_end;\n", u.holds, x[0], x[1])
		if x[0] == "COMMIT" {
			u.out.WriteString("EXECUTE tikv_repair;\n")
		}
	}
	if u.KeepNewer {
		fmt.Fprintf(u.out, "SELECT CONCAT(@tikv_repair_rows,' of %d') AS `rows as they were`;\n",
			u.rows)
	}
}
