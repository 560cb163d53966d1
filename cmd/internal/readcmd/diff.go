package readcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/inspect/selection"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// diffOptions are the parsed flags of diff.
type diffOptions struct {
	// from and to are the two times to compare. With --transaction they are 0, until diff has found
	// the commit and sets them around it.
	from, to mvcc.TS
	// transaction is the commit or start timestamp of --transaction; 0: not given.
	transaction mvcc.TS
	// selection has --include and --exclude; nil: not given.
	selection *selection.Selection
	safePoint mvcc.TS // 0: not given
	tables    []string
	// sql is --format sql: print the statements that take the changes back.
	sql       bool
	keepNewer bool
	timeZone  zoneFlag
	// keys has --key-from and --key-to.
	keys *keyRange
}

func (a *App) diffCmd() *cobra.Command {
	var from, to, transaction, safePoint, format string
	var include, exclude []string
	o := diffOptions{}
	cmd := term.Command("diff", func(cmd *cobra.Command, args []string) error {
		if format != "text" && format != string(export.SQL) {
			return term.Usagef("--format is text or sql, not %q", format)
		}
		var timeErr error // reported below, together with an error in the keys
		if transaction == "" {
			o.from, o.to, timeErr = parseTimeRange("from", from, "to", to)
		} else {
			o.transaction, timeErr = ParseT("transaction", transaction)
			if from+to != "" || include != nil || exclude != nil {
				return term.Usagef("--transaction stands alone: omit --from, --to, --include " +
					"and --exclude")
			}
		}
		if o.keepNewer && format != string(export.SQL) {
			return term.Usagef("--keep-newer needs --format sql")
		}
		if o.timeZone.zone != nil && format != string(export.SQL) {
			return term.Usagef("--time-zone needs --format sql")
		}
		if safePoint != "" && timeErr == nil {
			o.safePoint, timeErr = ParseSafePoint(safePoint)
		}
		var selectionErr error
		if include != nil || exclude != nil {
			o.selection, selectionErr = selection.Parse(a.FS, include, exclude)
		}
		if err := errors.Join(timeErr, selectionErr, o.keys.parse(a)); err != nil {
			return err
		}
		o.sql = format == string(export.SQL)
		if o.sql {
			a.warnJSONIgnored(format)
		}
		request := a.requestOfDiff(cmd, &o)
		err := a.withRows(cmd.Context(), args, request, func(stores export.Stores) error {
			if err := refuseIfUnversioned("compare the rows", stores, args); err != nil {
				return err
			}
			err := a.diff(cmd, stores, &o)
			if o.sql && errors.Is(err, errs.ErrUsage) {
				// The tables or the safe point may only seem to be missing.
				damage, damageErr := stores.Damage(cmd.Context())
				err = cmp.Or(damageErr, damage.HidesRows.Unpack(), err)
			}
			return err
		})
		if o.sql && errors.Is(err, errs.ErrCorrupt) && errs.Advice(err) == nil {
			return &errs.Error{Class: errs.ErrCorrupt, Op: "make the statements", Err: err,
				Advice: hint.Words("leave out the damaged directory; without --format sql, " +
					"diff reads past damage")}
		}
		return err
	})
	f := cmd.Flags()
	f.StringVar(&transaction, "transaction", "",
		"commit or start `T` of the only transaction to show")
	f.StringVar(&from, "from", "", "the earlier time `T1`")
	f.StringVar(&to, "to", "", "the later time `T2`")
	f.StringArrayVar(&include, "include", nil, "only these `transactions`: ids, @FILE or T1..T2")
	f.StringArrayVar(&exclude, "exclude", nil, "not these `transactions`: ids, @FILE or T1..T2")
	f.StringVar(&format, "format", "text", "`form` of the changes: text or sql")
	f.BoolVar(&o.keepNewer, "keep-newer", false,
		"with --format sql: keep values that were written since")
	f.StringVar(&safePoint, "safe-point", "", "GC safe point `T`, if no directory has it")
	addTableFlags(cmd, &o.tables)
	addSchemaFlags(cmd)
	addZoneFlag(cmd, &o.timeZone)
	o.keys = addKeyRangeFlags(cmd)
	a.addReadFlags(f)
	return cmd
}

// requestOfDiff returns the rows that diff will read. The commit of --transaction is not known yet.
func (a *App) requestOfDiff(cmd *cobra.Command, o *diffOptions) rowRequest {
	r := rowRequest{since: o.from, at: o.to, reverts: o.sql}
	if o.transaction > 0 {
		r.since, r.at = max(o.transaction-1, 1), mvcc.MaxTS
	}
	if o.safePoint > 0 {
		r.known.SafePoint = export.SafePoint{TS: o.safePoint, Found: true, Certain: true}
	}
	query := tableQuery{readTS: cmp.Or(o.transaction, o.to), since: r.since, patterns: o.tables}
	r.findSpans = a.spanFinderOfWrites(cmd, query, o.keys)
	return r
}

// diff prints the rows that have changed between o.from and o.to, or the SQL statements that take
// these changes back. It reads the same stores as two MVCC snapshots, old and later, each with the
// schema of its time. With --transaction, it sets o.from and o.to itself.
func (a *App) diff(cmd *cobra.Command, stores export.Stores, o *diffOptions) error {
	ctx := cmd.Context()
	// --transaction stands for the two times just before and at its commit.
	var onlyTxn *export.One
	if o.transaction > 0 {
		scope, err := a.selectWrites(cmd, stores,
			tableQuery{readTS: o.transaction, patterns: o.tables}, o.keys)
		if err != nil {
			return err
		}
		onlyTxn, err = scope.Find(ctx, o.transaction, scope.tables, len(o.tables) == 0)
		if err != nil {
			return err
		}
		o.from, o.to = onlyTxn.Commit-1, onlyTxn.Commit
	}
	// Open the cluster at the earlier time. A range of keys needs no schema.
	old, _, _, err := a.readSchema(cmd, stores, tableQuery{readTS: o.from, patterns: o.tables})
	if err != nil && !(o.keys.isGiven() && errors.Is(err, export.ErrNoSchema)) {
		return err
	}
	if err := refuseIfCollected(ctx, old, o); err != nil {
		return err
	}
	// Open the cluster at the later time. tables is nil if the output has plain keys.
	scope, err := a.selectWrites(cmd, stores, tableQuery{readTS: o.to, patterns: o.tables}, o.keys)
	if err != nil {
		return err
	}
	later, tables := scope.Cluster, scope.tables
	later.Follows(old)
	if onlyTxn != nil {
		later.Only(onlyTxn)
		tables = append(tables, onlyTxn.SystemTables(later)...)
	}
	// Match --table at the earlier time too, so that dropped tables are noticed. Then leave out the
	// tables that a change of the schema has made incomparable. This step is skipped if the
	// operator has given the schema with --schema (hasSchemaFlag).
	var schemaNotes []string
	named := tables
	if tables != nil && !hasSchemaFlag(cmd) {
		oldTables, err := matchingTables(old.All(), o.tables)
		if err != nil {
			oldTables = nil // no such table at that time
		}
		named = append(tables, oldTables...)
		tables, schemaNotes, err = later.Comparable(ctx, old, slices.Clone(named), o.sql)
		if err != nil {
			return err
		}
		for _, line := range schemaNotes {
			a.Warn("%s", line)
		}
	}
	if err := checkAllPatternsMatch(named, o.tables); err != nil {
		return err
	}
	if o.selection != nil {
		if err := later.Select(ctx, old, named, o.selection); err != nil {
			return err
		}
	}
	if err := later.UseZone(ctx, o.timeZone.zone); err != nil {
		return err
	}
	var changes []*export.Changes
	switch {
	case tables == nil && o.sql:
		err = term.Usagef("--format sql needs tables of TiDB: leave it out")
	case a.JSON && !o.sql:
		changes, err = export.PrintChangesJSON(ctx, old, later, tables, a.Stdout)
	case o.sql:
		u := &export.Undo{From: old, To: later, Tables: tables, One: onlyTxn, About: schemaNotes,
			KeepNewer: o.keepNewer, Selected: len(o.tables) > 0,
			Warn: func(line string) { a.Warn("%s", line) }}
		changes, err = u.Print(ctx, a.Stdout)
	default:
		changes, err = printChanges(ctx, old, scope, tables, a.Stdout)
	}
	if err != nil {
		return err
	}
	a.sayChanges(scope, changes)
	verdict, err := later.Judge(ctx, tables)
	if err != nil {
		return err
	}
	return a.reportVerdict(verdict)
}

// printChanges prints the changed rows of the tables, and then the changed plain keys of the scope.
func printChanges(ctx context.Context, old *export.Cluster, later writeScope,
	tables []*export.Table, w io.Writer) (out []*export.Changes, err error) {
	for _, t := range tables {
		c, err := export.PrintChanges(ctx, old, later.Cluster, t, w)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	if tables != nil && !later.withOthers {
		return out, nil
	}
	c, err := export.PrintKeys(ctx, old, later.Cluster, w)
	return append(out, c), err
}

// refuseIfCollected refuses the earlier time of a diff, old.T, if it is before the GC safe point.
// GC may have deleted the versions of that time, so a row that was only changed would look new.
//
// With --format sql it also asks for an unknown safe point, because the statements would delete
// such a row.
func refuseIfCollected(ctx context.Context, old *export.Cluster, o *diffOptions) error {
	safePoint, err := old.SafePoint(ctx)
	if err = errs.IgnoreUnreadable(err); err != nil {
		return err
	}
	if safePoint.TS > old.T {
		next := fmt.Sprintf("choose a time from the GC safe point on: --from %s, that is %s",
			safePoint.TS, safePoint.TS.RFC3339())
		if o.transaction > 0 {
			next = "restore these rows from a backup"
		}
		return &errs.Error{Class: errs.ErrUsage, Op: "compare the rows",
			Reason: fmt.Sprintf(
				"garbage collection has deleted old rows of the time %s: rows that "+
					"were there would look new", old.T.RFC3339()), Advice: hint.Words(next)}
	}
	if !o.sql || safePoint.Found || old.IsTooRecentForGC(old.T) {
		return nil
	}
	return &errs.Error{Class: errs.ErrUsage, Op: "make the statements",
		Reason: "no directory has the GC safe point, a row of mysql.tidb: rows whose old " +
			"versions garbage collection has deleted would look new",
		Advice: hint.Words("add --safe-point with what TiDB answers to: SELECT " +
			"variable_value FROM mysql.tidb WHERE variable_name='tikv_gc_safe_point'")}
}

// sayChanges prints the sums.
func (a *App) sayChanges(later writeScope, changes []*export.Changes) {
	var sum export.Changes
	for _, c := range changes {
		sum.Added, sum.Changed = sum.Added+c.Added, sum.Changed+c.Changed
		sum.Deleted += c.Deleted
	}
	a.Say("%d added, %d changed, %d deleted", sum.Added, sum.Changed, sum.Deleted)
	a.sayUncounted(later, sum.Added+sum.Changed+sum.Deleted == 0)
}

func parseTimeRange(flag1, text1, flag2, text2 string) (t1, t2 mvcc.TS, err error) {
	t1, err1 := ParseT(flag1, text1)
	t2, err2 := ParseT(flag2, text2)
	if err := errors.Join(err1, err2); err != nil {
		return t1, t2, err
	}
	if t1 >= t2 {
		return t1, t2, term.Usagef("--%s must be before --%s", flag1, flag2)
	}
	return t1, t2, nil
}
