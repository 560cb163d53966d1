package collect

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// repairedRow is a row as the repair will leave it. The questions about TiDB's schema, jobs and
// dropped ranges read such rows, through eachRepairedRow.
type repairedRow struct {
	// user is the decoded key, and versions are its committed Puts and Deletes, the newest first.
	// read sets both.
	user     []byte
	versions []version
	// cursor is at this row, and reads its values.
	cursor *scan.Cursor
}

type version struct {
	commit mvcc.TS
	mvcc.Write
}

// errUnreadable is the error of a row whose value is missing, or does not decode.
var errUnreadable = errors.New("the row cannot be read")

// asUnreadable turns the error of a decoder into errUnreadable, so eachRepairedRow skips the row.
func asUnreadable(err error) error {
	if err != nil {
		return errUnreadable
	}
	return nil
}

func isUnreadableRow(err error) bool {
	return errs.Unreadable(err) || errors.Is(err, errUnreadable)
}

// at returns the value that the row has at a time; nil if it has none.
func (r *repairedRow) at(ts mvcc.TS) ([]byte, error) {
	i := slices.IndexFunc(r.versions, func(v version) bool { return v.commit <= ts })
	if i < 0 {
		return nil, nil
	}
	return r.value(r.versions[i])
}

// value returns the value of a version; nil for a delete. It is valid until the next call.
func (r *repairedRow) value(v version) ([]byte, error) {
	if !v.NeedsDefault() {
		return v.ShortValue, nil
	}
	value, found, err := r.cursor.Value(v.StartTS)
	if err == nil && !found {
		err = errUnreadable
	}
	return value, err
}

// eachRepairedRow calls fn for each row in q.Spans, as the repair will leave it. That differs from
// the stored row in two ways:
//   - The raft log entries of q.Logs are applied, for the time of this call.
//   - The lock of a committed transaction counts as a version.
//
// An unreadable row is skipped, also if fn returns the error. partial is then true. It is also true
// if some log entries cannot be applied.
func (c *collector) eachRepairedRow(ctx context.Context, q report.KeptRows,
	fn func(*repairedRow) error) (partial bool, _ error) {
	skipUnreadable := func(err error) error {
		if isUnreadableRow(err) {
			partial = true
			return nil
		}
		return err
	}
	err := c.withLogsApplied(q.Logs, func(incomplete []keyrange.Span) error {
		partial = len(incomplete) > 0
		evidence, err := c.store.Evidence()
		if err != nil {
			return err
		}
		defer evidence.Close()
		// For locks that q.Commits does not list, judge looks for the outcome of the transaction in
		// the records of this store. With MaxTS, a commit at any time counts.
		judge := txn.NewJudge(mvcc.MaxTS, struct {
			*scan.Evidence
			*scan.Commits
		}{evidence, scan.NewCommits(c.store, mvcc.MaxTS)})
		eachRowOf := func(cursor *scan.Cursor) error {
			for cursor.Next() {
				row := &repairedRow{cursor: cursor}
				err := row.read(q.Commits, judge)
				if err == nil {
					err = fn(row)
				}
				if err := skipUnreadable(err); err != nil {
					return err
				}
			}
			return nil
		}
		for _, span := range q.Spans {
			lower, upper := scan.Bounds(span)
			cursor := c.store.NewCursor(ctx, scan.Selection{Lower: lower, Upper: upper})
			rowErr := eachRowOf(cursor)
			closeErr := skipUnreadable(cursor.Close())
			if err := cmp.Or(rowErr, closeErr); err != nil {
				return err
			}
		}
		return nil
	})
	err = skipUnreadable(err)
	return partial, err
}

// commitOf returns the commit_ts of a lock's transaction: from commits, or else from judge. It is 0
// if no commit is known. Records that damage hides are no error.
func commitOf(l mvcc.Lock, commits []report.FoundCommit, judge *txn.Judge) (mvcc.TS, error) {
	for _, c := range commits {
		if c.StartTS == l.StartTS {
			return c.CommitTS, nil
		}
	}
	verdict, err := judge.Verdict(txn.KeyOf(l))
	if err != nil && !errors.Is(err, txn.ErrHidden) {
		return 0, err
	}
	return verdict.CommitTS, nil
}

// read takes the current row of the cursor. commits and judge know which locks have committed.
func (r *repairedRow) read(commits []report.FoundCommit, judge *txn.Judge) (err error) {
	if r.user, err = mvcc.UserKey(r.cursor.Key); err != nil {
		return errUnreadable
	}
	add := func(commit mvcc.TS, w mvcc.Write) {
		if w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete {
			r.versions = append(r.versions, version{commit, w})
		}
	}
	// A prewrite whose transaction has committed is the newest version of the row.
	if l, err := mvcc.ParseLock(r.cursor.Lock()); err == nil && !l.Pessimistic() {
		commit, err := commitOf(l, commits, judge)
		if err != nil {
			return err
		}
		if commit != 0 {
			add(commit, l.CommitRecord(commit))
		}
	}
	for record := range r.cursor.Versions {
		w, err := mvcc.ParseWrite(bytes.Clone(record.Value))
		if err != nil || !record.Stamped { // Stamped: the key ends with a timestamp
			return errUnreadable
		}
		add(record.TS, w)
	}
	return r.cursor.Err()
}
