package reenter

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Obstacle is the reason why no run can enter a transaction. Scripts rely on the values.
type Obstacle string

// The obstacles.
const (
	// Partial transactions are known to be missing rows.
	Partial Obstacle = "partial"
	// MaybePartial ones have a part of the rows of another shape, in a file that may be missing
	// rows. Only --all has this obstacle, because --shape says which shapes are entire.
	MaybePartial Obstacle = "maybe-partial"
	// Unreadable ones have a row that is destroyed or disputed, or that matches no schema.
	Unreadable Obstacle = "unreadable"
	// OtherKeys are those of applications other than TiDB.
	OtherKeys Obstacle = "other-keys"
	// SystemTables are those of the database mysql that SQL statements write, such as the accounts.
	SystemTables Obstacle = "system-tables"
	// Bookkeeping is written by TiDB for itself, so it is no loss.
	Bookkeeping Obstacle = "bookkeeping"
)

// bookkeepingTables begin the names of the tables with Bookkeeping.
var bookkeepingTables = []string{"mysql.tidb", "mysql.stats_", "mysql.analyze_", "mysql.gc_",
	"mysql.column_stats_", "mysql.dist_framework_", "mysql.request_unit_", "mysql.plan_replayer_",
	"mysql.advisory_locks", "mysql.schema_index_usage", "mysql.table_cache_meta",
	"mysql.index_advisor_results"}

// verb is what a line does to its row.
type verb string

const (
	inserts verb = "insert"
	updates verb = "update"
	deletes verb = "delete"
)

// effect describes a line without its values. Many lines share one, so the index has only a number.
type effect struct {
	// tableID is that of the table or of its partition.
	table, keyspace string
	tableID         int64
	verb            verb
	// columns are the names of those that an update changes, each after a zero byte.
	columns  string
	obstacle Obstacle
}

// hasRow tells whether the line is one of a table of the users.
func (e *effect) hasRow() bool { return e.table != "" }

// effects numbers the effects of a file.
type effects struct {
	list    []effect
	numbers map[effect]uint32
}

// With more than maxEffects, as from a very wide table, the others go without their columns.
const maxEffects = 100_000

func (all *effects) numberOf(l *line) uint32 {
	e := effect{obstacle: obstacleOf(l)}
	if l.kind == mvcc.KeyRow && !l.isIn("mysql") {
		e.table, e.keyspace, e.tableID, e.verb = l.table, l.keyspace, l.tableID, updates
		switch {
		case l.isDelete:
			e.verb = deletes
		case l.isInsert():
			e.verb = inserts
		case e.obstacle != Unreadable:
			e.columns = changedColumns(l)
		}
	}
	n, ok := all.numbers[e]
	if !ok && len(all.list) >= maxEffects {
		e.columns = ""
		n, ok = all.numbers[e]
	}
	if !ok {
		e.table, e.keyspace = strings.Clone(e.table), strings.Clone(e.keyspace)
		n = uint32(len(all.list))
		all.list, all.numbers[e] = append(all.list, e), n
	}
	return n
}

func obstacleOf(l *line) Obstacle {
	begins := func(prefix string) bool { return strings.HasPrefix(l.table, prefix) }
	switch {
	case l.kind != mvcc.KeyRow:
		return OtherKeys
	case l.isIn("mysql") && slices.ContainsFunc(bookkeepingTables, begins):
		return Bookkeeping
	case l.isIn("mysql"):
		return SystemTables
	case l.lacksRows:
		return Partial
	case l.checkColumns() != nil:
		return Unreadable
	}
	return ""
}

// changedColumns returns effect.columns. Both rows of a line have their columns in the same order.
func changedColumns(l *line) string {
	before := make([]string, 0, 32)
	l.before.ForEach(func(_, v gjson.Result) bool { before = append(before, v.Raw); return true })
	var names []byte
	l.row.ForEach(func(name, v gjson.Result) bool {
		if len(before) == 0 {
			return false
		}
		if before[0] != v.Raw {
			names = append(append(names, 0), name.Str...)
		}
		before = before[1:]
		return true
	})
	return string(names)
}

// transaction is count entries of the index, beginning with number first.
type transaction struct {
	start, commit mvcc.TS
	first, count  int64
	// rows counts the lines in tables of the users, and bytes their length.
	rows, bytes int64
	shape       string      // such as shop.accounts=2,shop.orders=1
	tables      []tableRows // the parts of the shape
	effects     []*effect
	obstacle    Obstacle
	// isOverwritten is true if the file has a later version of one of its rows.
	isOverwritten bool
}

// mayMoveRowsOf tells whether a row of a table can have got another clustered key or partition.
// That takes two lines, and one of them has a row.
func (t *transaction) mayMoveRowsOf(table string) bool {
	hasTwo := func(r tableRows) bool { return r.table == table && r.rows > 1 }
	hasRow := func(e *effect) bool { return e.table == table && e.verb != deletes }
	return slices.ContainsFunc(t.tables, hasTwo) && slices.ContainsFunc(t.effects, hasRow)
}

type tableRows struct {
	table string
	rows  int64
}

// eachTransaction calls use for each transaction of an index, in the order of the commits.
func (all *effects) eachTransaction(x *index, use func(*transaction) error) error {
	t := new(transaction)
	var used []uint32 // the effects of t
	lines := make([]int64, len(all.list))
	finish := func() error {
		if t.count == 0 {
			return nil
		}
		slices.SortFunc(used,
			func(a, b uint32) int { return strings.Compare(all.list[a].table, all.list[b].table) })
		all.describe(t, used, lines)
		for _, n := range used {
			lines[n] = 0
		}
		used = used[:0]
		return use(t)
	}
	err := x.eachEntry(0, x.count, func(e *entry) error {
		if e.start() != t.start || e.commit() != t.commit {
			if err := finish(); err != nil {
				return err
			}
			t = &transaction{start: e.start(), commit: e.commit(), first: t.first + t.count}
		}
		if lines[e.effect()]++; lines[e.effect()] == 1 {
			used = append(used, e.effect())
		}
		t.count, t.bytes = t.count+1, t.bytes+e.extent().length
		t.isOverwritten = t.isOverwritten || e.newest() != e.extent().offset
		return nil
	})
	if err != nil {
		return err
	}
	return finish()
}

// describe sets the fields of t that follow from its effects. used is sorted by table, and lines
// has the number of lines with each effect.
func (all *effects) describe(t *transaction, used []uint32, lines []int64) {
	var shape []byte
	var rows int64 // of the current table
	for i, n := range used {
		e := &all.list[n]
		if e.obstacle != "" && e.obstacle != Bookkeeping && t.obstacle != Partial {
			t.obstacle = e.obstacle
		}
		if !e.hasRow() {
			continue
		}
		t.effects, t.rows, rows = append(t.effects, e), t.rows+lines[n], rows+lines[n]
		if i+1 == len(used) || all.list[used[i+1]].table != e.table {
			t.tables = append(t.tables, tableRows{e.table, rows})
			shape = append(append(append(shape, ','), e.table...), '=')
			shape, rows = strconv.AppendInt(shape, rows, 10), 0
		}
	}
	t.shape = strings.TrimPrefix(string(shape), ",")
	if t.shape == "" && t.obstacle == "" {
		t.obstacle = Bookkeeping
	}
}
