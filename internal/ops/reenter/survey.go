package reenter

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Shape is a number of rows in each table, such as shop.accounts=2,shop.orders=1.
type Shape struct {
	Shape        string `json:"shape"`
	Transactions int64  `json:"transactions"`
	IsSelected   bool   `json:"selected"`
	// Writes show what the transactions do, so that the operator can tell good ones from bad.
	Writes []Write `json:"writes"`
}

// Write counts the transactions that insert into a table, delete from it, or update one column.
type Write struct {
	Table        string `json:"table"`
	Change       string `json:"change"`
	Column       string `json:"column,omitempty"`
	Transactions int64  `json:"transactions"`
}

// Unenterable counts the transactions with an obstacle.
type Unenterable struct {
	Reason       Obstacle `json:"reason"`
	Transactions int64    `json:"transactions"`
	// Selected counts those of them that the operator has asked for.
	Selected int64 `json:"selected"`
}

// shapeCount collects the transactions of a shape that are not excluded, and have no obstacle.
type shapeCount struct {
	tables       []tableRows
	transactions int64
	// writes has no Transactions in its keys.
	writes map[Write]int64
	// effects has those of all transactions of the shape.
	effects        map[*effect]bool
	isMaybePartial bool
}

// readFile builds the index, and finds the DDL.
func (e *enterer) readFile() error {
	history := newSchemaHistory()
	var key string
	var newest int64
	end, err := e.file.scan(io.Discard, func(l *line, at extent) error {
		if l.key != key {
			key, newest = l.key, at.offset
		}
		history.add(l)
		if l.kind == mvcc.KeyMeta || history.isCopy(l) {
			return nil
		}
		effect := e.effects.numberOf(l)
		if e.effects.list[effect].hasRow() {
			e.firstStart, e.lastStart = min(e.firstStart, l.start), max(e.lastStart, l.start)
		}
		return e.index.add(newEntry(l, at, effect, newest))
	})
	if err != nil {
		return err
	}
	e.result.T, e.result.Doubts, e.ddl = end.to, end.doubts, history.list(e.effects.list)
	return e.index.sort()
}

func (e *enterer) eachTransaction(use func(*transaction) error) error {
	return e.effects.eachTransaction(e.index, use)
}

// isAskedFor tells whether the flags select a transaction.
func (e *enterer) isAskedFor(t *transaction) bool {
	return e.selection.Has(t.start, t.commit) && t.obstacle != Bookkeeping &&
		(e.All || slices.Contains(e.Shapes, t.shape))
}

// isSelected tells whether the run tries a transaction. One with an unreadable row is tried, so
// that its conflict names that row.
func (e *enterer) isSelected(t *transaction) bool {
	return e.isAskedFor(t) && (t.obstacle == Unreadable ||
		t.obstacle == "" && !e.shapes[t.shape].isMaybePartial)
}

// survey counts the transactions, and keeps only the DDL of the selected tables. It returns the
// number of selected transactions, and fails if a flag names none.
func (e *enterer) survey() (selected int64, err error) {
	obstacles := map[Obstacle]Unenterable{}
	count := func(o Obstacle, n int64, isAskedFor bool) {
		u := obstacles[o]
		u.Reason, u.Transactions = o, u.Transactions+n
		if isAskedFor {
			u.Selected += n
		}
		obstacles[o] = u
	}
	err = e.eachTransaction(func(t *transaction) error {
		if e.shapes[t.shape] == nil {
			e.shapes[t.shape] = &shapeCount{tables: t.tables, writes: map[Write]int64{},
				effects: map[*effect]bool{}}
		}
		switch {
		case t.obstacle != Bookkeeping && !e.selection.Has(t.start, t.commit):
			e.result.Excluded++
		case t.obstacle != "":
			count(t.obstacle, 1, e.isAskedFor(t))
		default:
			e.shapes[t.shape].add(t)
		}
		return progress.Stopped(e.FS)
	})
	if err != nil {
		return 0, err
	}
	if err := e.checkFlags(); err != nil {
		return 0, err
	}
	e.markMaybePartial()
	var effects []*effect // of the selected shapes; without any, of all
	for shape, c := range e.shapes {
		isSelected := (e.All || slices.Contains(e.Shapes, shape)) && !c.isMaybePartial
		if c.transactions > 0 {
			e.result.Shapes = append(e.result.Shapes,
				Shape{shape, c.transactions, isSelected, c.list()})
		}
		if c.isMaybePartial {
			count(MaybePartial, c.transactions, true)
		}
		if isSelected {
			selected += c.transactions
		}
		if isSelected || e.result.OnlyCounted {
			effects = slices.AppendSeq(effects, maps.Keys(c.effects))
		}
	}
	slices.SortFunc(e.result.Shapes, func(a, b Shape) int {
		return cmp.Or(cmp.Compare(b.Transactions, a.Transactions), cmp.Compare(a.Shape, b.Shape))
	})
	for _, o := range slices.Sorted(maps.Keys(obstacles)) {
		e.result.Unenterable = append(e.result.Unenterable, obstacles[o])
	}
	e.result.Partial = obstacles[Partial].Transactions
	e.selectedEffects = effects
	e.ddl = slices.DeleteFunc(e.ddl, func(d *DDL) bool {
		return !d.touches(effects) && !d.isRepeated
	})
	e.result.DDL = append(e.result.DDL, e.ddl...)
	return selected + obstacles[Unreadable].Selected, e.checkKeyspaces(effects)
}

func (c *shapeCount) add(t *transaction) {
	c.transactions++
	var seen []Write
	count := func(w Write) {
		if !slices.Contains(seen, w) {
			seen = append(seen, w)
			c.writes[w]++
		}
	}
	for _, e := range t.effects {
		c.effects[e] = true
		if e.columns == "" {
			count(Write{Table: e.table, Change: string(e.verb)})
			continue
		}
		for column := range strings.SplitSeq(e.columns[1:], "\x00") {
			count(Write{Table: e.table, Change: string(e.verb), Column: column})
		}
	}
}

func (c *shapeCount) list() (all []Write) {
	for w, n := range c.writes {
		w.Transactions = n
		all = append(all, w)
	}
	slices.SortFunc(all, func(a, b Write) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Change, b.Change),
			cmp.Compare(a.Column, b.Column))
	})
	return all
}

// checkFlags fails if an id, a period or a shape matches nothing. It marks the repeated DDL.
func (e *enterer) checkFlags() error {
	list := hint.Say("list the shapes and the DDL: `reenter %F`", e.File)
	for _, d := range e.ddl {
		d.isRepeated = slices.Contains(e.Repeated, d.Transaction)
		if e.selection.Excludes(d.Transaction, d.Commit) && d.isRepeated {
			return usagef("both --repeated and --exclude have the DDL %s", d.Transaction)
		}
	}
	for _, id := range e.Repeated {
		if !slices.ContainsFunc(e.ddl, func(d *DDL) bool { return d.Transaction == id }) {
			return &errs.Error{Class: errs.ErrUsage, Op: "usage", Advice: list,
				Reason: "--repeated: no DDL of the file has the id " + id.String()}
		}
	}
	for _, shape := range e.Shapes {
		if e.shapes[shape] == nil || shape == "" {
			return &errs.Error{Class: errs.ErrUsage, Op: "usage", Advice: list,
				Reason: "no transaction has the shape " + shape}
		}
	}
	return e.selection.CheckAllFound()
}

// checkKeyspaces fails if the rows of several tenants would go to one server.
func (e *enterer) checkKeyspaces(effects []*effect) error {
	differs := func(x *effect) bool { return x.keyspace != effects[0].keyspace }
	if e.result.OnlyCounted || !slices.ContainsFunc(effects, differs) {
		return nil
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "use", Path: e.File,
		Reason: "the selected rows are in several keyspaces, and a server has only one",
		Advice: hint.Say("pass the transactions of one key_decoded.keyspace_id: `--include @FILE`")}
}

// hidingDoubts are those with which a transaction can be partial without a mark.
var hidingDoubts = []deletedrows.Doubt{deletedrows.OtherLoss, deletedrows.OtherStores,
	deletedrows.Unlisted, noEnd}

// markMaybePartial marks the shapes with the obstacle MaybePartial.
func (e *enterer) markMaybePartial() {
	hides := func(d deletedrows.Doubt) bool { return slices.Contains(hidingDoubts, d) }
	if !e.All || !slices.ContainsFunc(e.result.Doubts, hides) {
		return
	}
	shapes := slices.SortedFunc(maps.Keys(e.shapes),
		func(a, b string) int { return cmp.Compare(e.shapes[b].total(), e.shapes[a].total()) })
	var largest []*shapeCount // no other shape contains one of these
	for _, shape := range shapes {
		c := e.shapes[shape]
		if !slices.ContainsFunc(largest, c.isPartOf) {
			largest = append(largest, c)
		} else if c.transactions > 0 && !slices.Contains(e.Shapes, shape) {
			c.isMaybePartial = true
		}
	}
}

func (c *shapeCount) total() (rows int64) {
	for _, t := range c.tables {
		rows += t.rows
	}
	return rows
}

func (c *shapeCount) isPartOf(other *shapeCount) bool {
	return !slices.ContainsFunc(c.tables, func(t tableRows) bool {
		return !slices.ContainsFunc(other.tables,
			func(o tableRows) bool { return o.table == t.table && o.rows >= t.rows })
	})
}
