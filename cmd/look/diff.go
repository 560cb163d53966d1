package look

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cluster"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// diffOptions are the parsed flags of diff.
type diffOptions struct {
	// from and to are the two times to compare. With --transaction they are 0, until diff has found
	// the commit and sets them around it.
	from, to mvcc.TS
	// transaction is the commit or start timestamp of --transaction; 0: not given.
	transaction mvcc.TS
	safePoint   mvcc.TS // 0: not given
	tables      []string
	// sql is --format sql: print the statements that take the changes back.
	sql       bool
	keepNewer bool
	timeZone  zoneFlag
	// keys has --key-from and --key-to.
	keys *keyRange
}

func (a *App) diffCmd() *cobra.Command {
	var from, to, transaction, safePoint, format string
	o := diffOptions{}
	cmd := console.Command("diff", func(cmd *cobra.Command, args []string) error {
		if format != "text" && format != string(export.SQL) {
			return console.Usagef("--format is text or sql, not %q", format)
		}
		var timeErr error // reported below, together with an error in the keys
		if transaction == "" {
			o.from, o.to, timeErr = parseTimeRange("from", from, "to", to)
		} else {
			o.transaction, timeErr = ParseT("transaction", transaction)
			if from+to != "" {
				return console.Usagef("--transaction stands alone: omit --from and --to")
			}
		}
		if o.keepNewer && format != string(export.SQL) {
			return console.Usagef("--keep-newer needs --format sql")
		}
		if o.timeZone.zone != nil && format != string(export.SQL) {
			return console.Usagef("--time-zone needs --format sql")
		}
		if safePoint != "" && timeErr == nil {
			o.safePoint, timeErr = ParseSafePoint(safePoint)
		}
		keysErr := o.keys.parse(a)
		if err := errors.Join(timeErr, keysErr); err != nil {
			return err
		}
		o.sql = format == string(export.SQL)
		if o.sql {
			a.warnJSONIgnored(format)
		}
		// The text output also shows rows whose region records are lost (Strays). SQL statements
		// will change a running cluster, so they must not rely on such rows, and need the raft log.
		how := openMode{Strays: !o.sql, NeedsLog: o.sql, FindsLags: true}
		err := a.withCluster(cmd.Context(), args, how, func(stores *cluster.Cluster) error {
			if err := refuseIfUnversioned("compare the rows", stores, args); err != nil {
				return err
			}
			return a.diff(cmd, stores, &o)
		})
		if o.sql && errors.Is(err, base.ErrCorrupt) && base.Next(err) == "" {
			return &base.Error{Class: base.ErrCorrupt, Op: "make the statements", Err: err,
				Advice: advice.Words("leave out the damaged directory; without --format sql, " +
					"diff reads past damage")}
		}
		return err
	})
	f := cmd.Flags()
	f.StringVar(&transaction, "transaction", "",
		"commit or start `T` of the only transaction to show")
	f.StringVar(&from, "from", "", "the earlier time `T1`")
	f.StringVar(&to, "to", "", "the later time `T2`")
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

// diff prints the rows that have changed between o.from and o.to, or the SQL statements that take
// these changes back. It reads the same stores as two MVCC snapshots, old and later, each with the
// schema of its time. With --transaction, it sets o.from and o.to itself.
func (a *App) diff(cmd *cobra.Command, stores *cluster.Cluster, o *diffOptions) error {
	ctx := cmd.Context()
	// --transaction stands for the two times just before and at its commit.
	var onlyTxn *export.One
	if o.transaction > 0 {
		scope, err := a.selectWrites(cmd, stores,
			tableQuery{readTS: o.transaction, patterns: o.tables}, o.keys)
		if err != nil {
			return err
		}
		if onlyTxn, err = scope.Find(ctx, o.transaction, scope.tables); err != nil {
			return err
		}
		o.from, o.to = onlyTxn.Commit-1, onlyTxn.Commit
	}
	a.failAtEndIfTooRecent(stores, o.to)
	// Open the cluster at the earlier time. A range of keys needs no schema. But without one, the
	// GC safe point in mysql.tidb is unknown (Blind).
	old, _, _, err := a.readSchema(cmd, stores, o.from)
	if o.keys.isGiven() && errors.Is(err, export.ErrNoSchema) {
		old.Blind, err = true, nil
	}
	if err != nil {
		return err
	}
	if o.sql {
		// A row that damage hides would look added or deleted, and would get a wrong statement.
		if err := checkNoHiddenRows(ctx, stores); err != nil {
			return err
		}
	}
	if err := a.refuseIfCollected(old, o); err != nil {
		return err
	}
	// Open the cluster at the later time. tables is nil if the output has plain keys.
	scope, err := a.selectWrites(cmd, stores, tableQuery{readTS: o.to, patterns: o.tables}, o.keys)
	if err != nil {
		return err
	}
	later, tables := scope.Cluster, scope.tables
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
	if onlyTxn != nil {
		later.Only(onlyTxn)
	}
	if err := later.UseZone(ctx, o.timeZone.zone); err != nil {
		return err
	}
	var changes []*export.Changes
	switch {
	case tables == nil && o.sql:
		err = console.Usagef("--format sql needs tables of TiDB: leave it out")
	case a.JSON && !o.sql:
		changes, err = export.PrintChangesJSON(ctx, old, later, tables, a.Stdout)
	case o.sql:
		u := &export.Undo{From: old, To: later, Tables: tables, One: onlyTxn, About: schemaNotes,
			KeepNewer: o.keepNewer, Whole: func() error { return checkNoHiddenRows(ctx, stores) },
			Warn: func(line string) { a.Warn("%s", line) }}
		if changes, err = u.Print(ctx, a.Stdout); err == nil && scope.others != nil {
			err = a.warnOfUnrevertedKeys(ctx, old, later)
		}
	default:
		changes, err = printChanges(ctx, old, scope, tables, a.Stdout)
	}
	if err != nil {
		return err
	}
	if o.safePoint > 0 { // refuseIfCollected has judged by that one
		later.Blind = false
	}
	return a.reportChanges(scope, tables, changes)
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
	if tables != nil && later.others == nil {
		return out, nil
	}
	c, err := export.PrintKeys(ctx, old, later.Cluster, w)
	return append(out, c), err
}

// warnOfUnrevertedKeys counts the changed keys of other applications, which no SQL can revert.
func (a *App) warnOfUnrevertedKeys(ctx context.Context, old, later *export.Cluster) error {
	c, err := export.PrintKeys(ctx, old, later, io.Discard)
	if n := c.Added + c.Changed + c.Deleted; n > 0 {
		a.Warn("%s changed outside of TiDB's tables, and the statements do not revert that. To "+
			"see the keys, omit --format sql", text.Plural(n, "key has", "keys have"))
	}
	return err
}

// minGCLifeTime is how long TiDB keeps old versions at least: it takes no smaller
// tidb_gc_life_time.
const minGCLifeTime = 10 * time.Minute

// refuseIfCollected refuses the earlier time of a diff, old.T, if it is before the GC safe point.
// GC may have deleted the versions of that time, so a row that was only changed would look new.
//
// If the safe point is unknown, it warns. With --format sql it refuses then too, because the
// statements would delete such a row.
func (a *App) refuseIfCollected(old *export.Cluster, o *diffOptions) error {
	// laterSafePoint is the GC safe point if that is after old.T, and otherwise 0. If no store has
	// the safe point (Blind), --safe-point takes its place.
	laterSafePoint := old.Collected
	if old.Blind && o.safePoint > old.T {
		laterSafePoint = o.safePoint
	}
	if laterSafePoint > 0 {
		next := fmt.Sprintf("choose a time from the GC safe point on: --from %s, that is %s",
			laterSafePoint, laterSafePoint.RFC3339())
		if o.transaction > 0 {
			next = "restore these rows from a backup"
		}
		return &base.Error{Class: base.ErrUsage, Op: "compare the rows",
			Reason: fmt.Sprintf(
				"garbage collection has deleted old rows of the time %s: rows that "+
					"were there would look new", old.T.RFC3339()), Advice: advice.Words(next)}
	}
	// TiDB keeps old rows for at least minGCLifeTime. They are surely there if all stores run, and
	// were read less than that after old.T. AsOf is zero for a stopped store.
	tooRecentForGC := len(old.All()) > 0 &&
		!slices.ContainsFunc(old.Members, func(s *cluster.Member) bool {
			return s.AsOf.IsZero() || s.AsOf.Sub(old.T.Time()) >= minGCLifeTime
		})
	if !old.Blind || o.safePoint > 0 || tooRecentForGC {
		return nil
	}
	const why = "no directory has the GC safe point, a row of mysql.tidb: rows whose old versions " +
		"garbage collection has deleted would look new"
	if o.sql {
		return &base.Error{Class: base.ErrUsage, Op: "make the statements", Reason: why,
			Advice: advice.Words("add --safe-point with what TiDB answers to: SELECT " +
				"variable_value FROM mysql.tidb WHERE variable_name='tikv_gc_safe_point'")}
	}
	a.Warn(why)
	return nil
}

// reportChanges prints the sums, and says what is missing.
func (a *App) reportChanges(later writeScope, tables []*export.Table,
	changes []*export.Changes) error {
	var sum export.Changes
	for _, c := range changes {
		sum.Added, sum.Changed = sum.Added+c.Added, sum.Changed+c.Changed
		sum.Deleted, sum.Unfit = sum.Deleted+c.Deleted, sum.Unfit+c.Unfit
	}
	a.Say("%d added, %d changed, %d deleted", sum.Added, sum.Changed, sum.Deleted)
	a.sayUncounted(later, sum.Added+sum.Changed+sum.Deleted == 0)
	const exact = true // the output claims to have all changes up to the later time
	if err := a.reportMissing(later.Cluster, tables, nil, later.unread, exact); err != nil {
		return err
	}
	if sum.Unfit > 0 {
		return &base.Error{Class: base.ErrCorrupt, Op: "compare the rows",
			Reason: text.Plural(sum.Unfit, "row does", "rows do") + " not match the schema: diff " +
				"cannot compare their columns",
			Advice: advice.Say("`dump --format sql --at T -o FOLDER DIR…` writes them as they are")}
	}
	return nil
}

func parseTimeRange(flag1, text1, flag2, text2 string) (t1, t2 mvcc.TS, err error) {
	t1, err1 := ParseT(flag1, text1)
	t2, err2 := ParseT(flag2, text2)
	if err := errors.Join(err1, err2); err != nil {
		return t1, t2, err
	}
	if t1 >= t2 {
		return t1, t2, console.Usagef("--%s must be before --%s", flag1, flag2)
	}
	return t1, t2, nil
}
