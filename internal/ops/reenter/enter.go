package reenter

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/selection"
	"github.com/tikv-repair/tikv-repair/internal/ops/sqlclient"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// EnterOptions select the transactions of Enter.
type EnterOptions struct {
	Options
	// Shapes are those of the transactions to enter, and All selects each one that is entire.
	// Without either, Enter only counts.
	Shapes []string
	All    bool
	// Amounts are columns, as DB.TABLE.COLUMN, to which an update adds its difference.
	Amounts []string
	// Include and Exclude have the values of those flags: see selection.Parse.
	Include, Exclude []string
	// Repeated has the ids of the DDL that the operator has run on the server.
	Repeated []mvcc.TS
	// If the order of the lines does not fit into Memory bytes, Enter creates a file in TempDir.
	Memory  int64
	TempDir string
	// OnConflict is called for each selected transaction that is not entered.
	OnConflict func(Conflict)
}

// EnterResult counts the transactions of the file, without those of TiDB's schema.
type EnterResult struct {
	T      mvcc.TS             `json:"to_ts"`
	Doubts []deletedrows.Doubt `json:"doubts,omitempty"`
	// A transaction is excluded, has a shape, or is unenterable. One that is MaybePartial has a
	// shape, too. Partial repeats the count of that obstacle.
	Excluded    int64         `json:"excluded"`
	Shapes      []Shape       `json:"shapes"`
	Unenterable []Unenterable `json:"unenterable"`
	Partial     int64         `json:"partial"`
	// DDL is that of the selected tables; without a selection, of all tables with rows.
	DDL []*DDL `json:"ddl"`

	// OnlyCounted is true if no flag has selected transactions.
	OnlyCounted bool `json:"-"`

	// Server is "" if no transaction is selected.
	Server string `json:"server,omitempty"`
	DryRun bool   `json:"dry_run"`
	// Each selected transaction counts in one of these four. Waiting ones follow StoppedAt.
	Entered       int64 `json:"entered"`
	EnteredBefore int64 `json:"entered_before"`
	Failed        int64 `json:"failed"`
	Waiting       int64 `json:"waiting"`
	StoppedAt     *DDL  `json:"stopped_at,omitempty"`
	// Conflicts has the first maxConflicts of the failed transactions.
	Conflicts []Conflict `json:"conflicts"`
	Zoned     *Zoned     `json:"zoned,omitempty"`
}

const maxConflicts = 1000

// IsComplete tells whether the server has all that the operator has asked for.
func (r *EnterResult) IsComplete() bool { return r.Failed+r.Lost() == 0 && r.StoppedAt == nil }

// Lost counts the transactions that no run enters, although the operator has asked for them. If the
// file has no others, that is all of them.
func (r *EnterResult) Lost() (n int64) {
	for _, u := range r.Unenterable {
		switch {
		case u.Reason == Bookkeeping:
		case r.OnlyCounted && len(r.Shapes) == 0:
			n += u.Transactions
		case u.Reason != Unreadable: // those have failed
			n += u.Selected
		}
	}
	return n
}

// Conflict says why a transaction was left out.
type Conflict struct {
	Transaction mvcc.TS `json:"transaction"`
	// Table and Key are those of a line of the file. Row is its key in SQL, such as "id = 7".
	Table string `json:"table,omitempty"`
	Key   string `json:"key,omitempty"`
	Row   string `json:"row,omitempty"`
	// Columns no longer have the values that the transaction has found.
	Columns []string `json:"columns,omitempty"`
	// DependsOn is the transaction that has created the row, and that was left out.
	DependsOn mvcc.TS `json:"depends_on,omitempty"`
	Reason    string  `json:"reason"`

	commit mvcc.TS
}

func newConflict(t *transaction, reason string) *Conflict {
	return &Conflict{Transaction: t.start, Reason: reason, commit: t.commit}
}

func (c Conflict) String() string {
	if c.Table == "" {
		return fmt.Sprintf("transaction %s: %s", c.Transaction, c.Reason)
	}
	return fmt.Sprintf("transaction %s: %s, %s: %s", c.Transaction, c.Table,
		cmp.Or(c.Row, "key "+c.Key), c.Reason)
}

// Enter repeats the selected transactions, as if in the order of their commits. It enters each one
// entirely or not at all, and only once, however often it runs. A conflict is no error, and neither
// is a stop at DDL.
func Enter(ctx context.Context, o EnterOptions) (_ *EnterResult, err error) {
	e := &enterer{EnterOptions: o, index: newIndex(o.FS, o.TempDir, o.Memory),
		effects: effects{numbers: map[effect]uint32{}}, shapes: map[string]*shapeCount{},
		firstStart: math.MaxUint64,
		lineage:    lineage{all: creators{}, limit: int(max(o.Memory/4/creatorBytes, 1<<16))},
		result: &EnterResult{DryRun: o.DryRun, OnlyCounted: !o.All && len(o.Shapes) == 0,
			Shapes: []Shape{}, Unenterable: []Unenterable{}, DDL: []*DDL{},
			Conflicts: []Conflict{}}}
	defer e.index.close()
	if e.selection, err = selection.Parse(o.FS, o.Include, o.Exclude); err != nil {
		return nil, err
	}
	if e.file, err = openFile(o.Options); err != nil {
		return nil, err
	}
	defer e.file.Close()
	if err := e.readFile(); err != nil {
		return nil, err
	}
	selected, err := e.survey()
	if err != nil {
		return nil, err
	}
	if selected == 0 {
		return e.result, nil
	}
	if e.client, err = sqlclient.New(o.FS, o.Server); err != nil {
		return nil, err
	}
	defer e.client.Close()
	e.result.Server = e.client.Address
	if err := e.enterAll(ctx, selected); err != nil {
		return nil, e.describeStop(ctx, err)
	}
	r := e.result
	r.Waiting, r.Zoned = selected-r.Entered-r.EnteredBefore-r.Failed, e.catalog.listZoned()
	slices.SortStableFunc(r.Conflicts,
		func(a, b Conflict) int { return cmp.Compare(a.commit, b.commit) })
	return r, nil
}

// enterer is one run of Enter.
type enterer struct {
	EnterOptions
	selection *selection.Selection
	file      *file

	// readFile sets these. The start_ts of each row of the users is from firstStart to lastStart.
	index                 *index
	effects               effects
	ddl                   []*DDL
	firstStart, lastStart mvcc.TS
	// survey sets these.
	shapes          map[string]*shapeCount
	selectedEffects []*effect

	client  *sqlclient.Client
	catalog *catalog
	lanes   []*lane
	lineage lineage
	phase   *progress.Phase
	// hasCommitted is true once a COMMIT may have succeeded.
	hasCommitted atomic.Bool

	// While lanes run, counting guards result and OnConflict.
	counting sync.Mutex
	result   *EnterResult
}

func (e *enterer) enterAll(ctx context.Context, selected int64) error {
	s, err := connect(ctx, e.client)
	if err != nil {
		return err
	}
	defer s.close()
	if e.catalog, err = newCatalog(s, e.Zone); err != nil {
		return err
	}
	for _, step := range []func() error{e.markAmounts, e.catalog.readForeignKeys, e.checkRewound,
		e.prepareJournal} {
		if err := step(); err != nil {
			return err
		}
	}
	defer func() {
		for _, l := range e.lanes {
			l.session.close()
		}
	}()
	if err := e.openLanes(ctx, selected); err != nil {
		return err
	}
	e.phase = progress.Begin(e.FS, "entering").Items(int(selected), "transactions").Main()
	defer e.phase.End()
	return e.enterWindows()
}

func (e *enterer) markAmounts() error {
	for _, amount := range e.Amounts {
		isFound := false
		for _, x := range e.effects.list { // each part of the name can contain dots
			name, ok := strings.CutPrefix(amount, x.table+".")
			if !ok || !x.hasRow() || isFound {
				continue
			}
			t, err := e.catalog.findTable(x.table)
			if err != nil {
				return err
			}
			// The server gets some tables and columns only with the DDL of the file.
			isFound = slices.ContainsFunc(e.ddl,
				func(d *DDL) bool { return d.hasColumn(x.table, name) })
			if t.flaw != nil {
				continue
			}
			for _, c := range tidb.NewRows(t.info).Columns {
				if string(c.Name) == name && c.IsNumber() {
					t.amounts, isFound = append(t.amounts, c), true
				}
			}
		}
		if !isFound {
			return usagef("--amount: %s is no numeric column of a table that both the file and "+
				"the server have", amount)
		}
	}
	return nil
}

// prepareJournal creates the journal, and finds out which DDL is repeated.
func (e *enterer) prepareJournal() error {
	if !e.DryRun {
		// After a crash, the first DDL waits until the lease of the old TiDB has expired.
		creating := progress.Begin(e.FS, "creating "+journal)
		err := e.catalog.createJournal()
		creating.End()
		if err != nil {
			return err
		}
	}
	var ids []mvcc.TS
	for _, d := range e.ddl {
		ids = append(ids, d.Transaction)
	}
	recorded, err := e.catalog.readJournal(ids)
	for _, d := range e.ddl {
		if _, ok := recorded[d.Transaction]; ok {
			d.isRepeated = true
		} else if d.isRepeated && err == nil {
			err = e.noteRepeated(d)
		}
	}
	return err
}

// openLanes connects as often as the server allows, if that is worth it. Otherwise the only lane
// shares the session of the catalog, as it does in the one transaction of a dry run.
func (e *enterer) openLanes(ctx context.Context, selected int64) (err error) {
	for !e.DryRun && selected >= 2*maxLanes && len(e.lanes) < maxLanes {
		s, err := connectAgain(ctx, e.client)
		if err != nil {
			break
		}
		e.lanes = append(e.lanes, &lane{e, s, confidentStreak})
	}
	if e.lanes == nil {
		e.lanes = []*lane{{e, e.catalog.session, confidentStreak}}
	}
	if e.DryRun {
		_, err = e.catalog.exec(beginDryRun)
	}
	return err
}

// count adds the transactions of a committed attempt to the result.
func (e *enterer) count(a *attempt) error {
	e.counting.Lock()
	defer e.counting.Unlock()
	r := e.result
	r.Entered += int64(len(a.group))
	r.EnteredBefore += int64(a.enteredBefore)
	for _, c := range a.conflicts {
		r.Failed++
		if len(r.Conflicts) < maxConflicts {
			r.Conflicts = append(r.Conflicts, *c)
		}
		e.OnConflict(*c)
	}
	return e.phase.Did(int64(len(a.group) + a.enteredBefore + len(a.conflicts)))
}

// describeStop returns the error of a run that could not try all transactions.
func (e *enterer) describeStop(ctx context.Context, err error) error {
	class := classify(ctx, err)
	if !e.hasCommitted.Load() && (class == errs.ErrUsage || errs.Advice(err) != nil) {
		return err
	}
	stop := &errs.Error{Class: class, Op: "enter the transactions on", Path: e.result.Server,
		Err: err, Advice: hint.Words("nothing was written. Correct the cause, and run the same " +
			"command again")}
	if e.hasCommitted.Load() {
		stop.Reason = fmt.Sprintf("stopped after %d", e.result.Entered)
		stop.Advice = errs.Advice(err)
		if stop.Advice == nil {
			stop.Advice = hint.Words("run the same command again: it enters no transaction twice")
		}
		if class != errs.ErrInterrupted {
			stop.Class = errs.ErrPartial
		}
	}
	return stop
}
