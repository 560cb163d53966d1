package reenter

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// EnterOptions select the transactions of Enter.
type EnterOptions struct {
	Options
	// Shapes are those of the transactions to enter. Without one, Enter only counts.
	Shapes []string
	// Amounts are columns, as DB.TABLE.COLUMN, to which an update adds its difference.
	Amounts []string
	// Include and Exclude have the values of those flags: see parseSelection.
	Include, Exclude []string
	// If the order of the lines does not fit into Memory bytes, Enter creates a file in TempDir.
	Memory  int64
	TempDir string
	// OnConflict is called for each transaction that is not entered.
	OnConflict func(Conflict)
}

// EnterResult counts the transactions of the file, without those of TiDB's own tables.
type EnterResult struct {
	T      mvcc.TS             `json:"to_ts"`
	Doubts []deletedrows.Doubt `json:"doubts,omitempty"`
	// Each transaction counts in one of these three. Partial ones are known to be missing rows.
	Excluded int64   `json:"excluded"`
	Partial  int64   `json:"partial"`
	Shapes   []Shape `json:"shapes"`

	// Server is "" if no transaction is selected.
	Server string `json:"server,omitempty"`
	DryRun bool   `json:"dry_run"`
	// Each selected transaction counts in one of these three.
	Entered       int64 `json:"entered"`
	EnteredBefore int64 `json:"entered_before"`
	Failed        int64 `json:"failed"`
	// Conflicts has the first maxConflicts of the failed transactions.
	Conflicts []Conflict `json:"conflicts"`
}

const maxConflicts = 1000

// Shape is a number of rows in each table, such as shop.accounts=2,shop.orders=1.
type Shape struct {
	Shape        string `json:"shape"`
	Transactions int64  `json:"transactions"`
	IsSelected   bool   `json:"selected"`
}

// Conflict says why a transaction was rolled back.
type Conflict struct {
	Transaction mvcc.TS `json:"transaction"`
	// Table and Key are those of a line of the file. Row is its key in SQL, such as "id = 7".
	Table string `json:"table,omitempty"`
	Key   string `json:"key,omitempty"`
	Row   string `json:"row,omitempty"`
	// Columns no longer have the values that the transaction has found.
	Columns []string `json:"columns,omitempty"`
	Reason  string   `json:"reason"`
}

func (c Conflict) String() string {
	if c.Table == "" {
		return fmt.Sprintf("transaction %s: %s", c.Transaction, c.Reason)
	}
	return fmt.Sprintf("transaction %s: %s, %s: %s", c.Transaction, c.Table,
		cmp.Or(c.Row, "key "+c.Key), c.Reason)
}

// Enter repeats the selected transactions in the order of their commits. It enters each one
// entirely or not at all, and only once, however often it runs. A conflict is no error.
func Enter(ctx context.Context, o EnterOptions) (*EnterResult, error) {
	e := &enterer{EnterOptions: o, index: newIndex(o.FS, o.TempDir, o.Memory),
		tables: map[string]*table{}, streak: confidentStreak,
		result: &EnterResult{DryRun: o.DryRun, Shapes: []Shape{}, Conflicts: []Conflict{}}}
	defer e.index.close()
	var err error
	if e.include, err = parseSelection(o.FS, "include", o.Include); err != nil {
		return nil, err
	}
	if e.exclude, err = parseSelection(o.FS, "exclude", o.Exclude); err != nil {
		return nil, err
	}
	if e.file, err = openFile(o.FS, o.File); err != nil {
		return nil, err
	}
	defer e.file.Close()
	if err := e.buildIndex(); err != nil {
		return nil, err
	}
	selected, err := e.countShapes()
	if err != nil {
		return nil, err
	}
	if selected == 0 {
		return e.result, nil
	}
	if e.session, err = connect(ctx, o.FS, o.Server); err != nil {
		return nil, err
	}
	defer e.session.close()
	e.result.Server = e.session.address
	if err := e.markAmounts(); err != nil {
		return nil, e.describeStop(ctx, err)
	}
	e.phase = progress.Begin(o.FS, "entering").Items(int(selected), "transactions").Main()
	defer e.phase.End()
	if err := e.enterAll(); err != nil {
		return nil, e.describeStop(ctx, err)
	}
	return e.result, nil
}

// enterer is one run of Enter. journal.go has the part that writes.
type enterer struct {
	EnterOptions
	file             *file
	index            *index
	include, exclude *selection
	session          *session
	tables           map[string]*table
	phase            *progress.Phase
	result           *EnterResult
	// streak counts the transactions since the last conflict.
	streak int
	// hasCommitted is true once a COMMIT has been sent.
	hasCommitted bool
}

func (e *enterer) buildIndex() error {
	end, err := e.file.scan(io.Discard, func(l *line, at extent) error {
		if !l.isRow || l.isIn("mysql") {
			return nil
		}
		return e.index.add(l, at)
	})
	if err != nil {
		return err
	}
	e.result.T, e.result.Doubts = end.to, end.doubts
	return e.index.sort()
}

func (e *enterer) isExcluded(t transaction) bool {
	isIncluded, isExcluded := e.include.has(t), e.exclude.has(t) // both must see each transaction
	return isExcluded || !isIncluded && !e.include.isEmpty()
}

func (e *enterer) isSelected(t transaction) bool {
	return !t.lacksRows && slices.Contains(e.Shapes, t.shape) && !e.isExcluded(t)
}

// countShapes returns the number of selected transactions. It fails if a flag names none.
func (e *enterer) countShapes() (selected int64, err error) {
	r, counts := e.result, map[string]int64{}
	partialShapes := map[string]bool{}
	err = e.index.eachTransaction(func(t transaction) error {
		switch {
		case e.isExcluded(t):
			r.Excluded++
			counts[t.shape] += 0 // the shape exists
		case t.lacksRows:
			r.Partial++
			partialShapes[t.shape] = true
		default:
			counts[t.shape]++
		}
		return progress.Stopped(e.FS)
	})
	if err := cmp.Or(err, e.include.checkAllFound(), e.exclude.checkAllFound()); err != nil {
		return 0, err
	}
	for _, shape := range e.Shapes {
		if _, ok := counts[shape]; !ok && partialShapes[shape] {
			return 0, usagef("each transaction of the shape %s is known to be partial", shape)
		} else if !ok {
			return 0, &errs.Error{Class: errs.ErrUsage, Op: "usage",
				Reason: "no transaction has the shape " + shape,
				Advice: hint.Say("list the shapes: `reenter %F`", e.File)}
		}
	}
	for shape, n := range counts {
		isSelected := slices.Contains(e.Shapes, shape)
		if n > 0 {
			r.Shapes = append(r.Shapes, Shape{shape, n, isSelected})
		}
		if isSelected {
			selected += n
		}
	}
	slices.SortFunc(r.Shapes, func(a, b Shape) int {
		return cmp.Or(cmp.Compare(b.Transactions, a.Transactions), cmp.Compare(a.Shape, b.Shape))
	})
	return selected, nil
}

// findTable is session.findTable with a cache. A missing table has a flaw.
func (e *enterer) findTable(name string) (t *table, err error) {
	if t = e.tables[name]; t != nil {
		return t, nil
	}
	if t, err = e.session.findTable(name); err != nil {
		return nil, err
	}
	if t == nil {
		t = &table{flaw: mismatch("the table is missing: repeat the schema change first")}
	}
	e.tables[name] = t
	return t, nil
}

func (e *enterer) markAmounts() error {
	for _, amount := range e.Amounts {
		var found *column
		for i := range amount { // each part can contain dots
			if _, isTable := e.index.tableIDs[amount[:i]]; !isTable || amount[i] != '.' {
				continue
			}
			t, err := e.findTable(amount[:i])
			if err != nil {
				return err
			}
			if position, ok := t.positions[amount[i+1:]]; ok {
				found = t.columns[position]
			}
		}
		if found == nil || !found.kind.isNumber() {
			return usagef("--amount: %s is no numeric column of a table that both the file and "+
				"the server have", amount)
		}
		found.isAmount = true
	}
	return nil
}

// describeStop returns the error of a run that could not try all transactions.
func (e *enterer) describeStop(ctx context.Context, err error) error {
	class := classify(ctx, err)
	if class == errs.ErrUsage {
		return err
	}
	stop := &errs.Error{Class: class, Op: "enter the transactions on", Path: e.session.address,
		Err: err, Advice: hint.Words("nothing was written. Correct the cause, and run the same " +
			"command again")}
	if e.hasCommitted {
		stop.Reason = fmt.Sprintf("stopped after %d", e.result.Entered)
		stop.Advice = hint.Words("run the same command again: it enters no transaction twice")
		if class != errs.ErrInterrupted {
			stop.Class = errs.ErrPartial
		}
	}
	return stop
}
