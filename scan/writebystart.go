package scan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The versions of a key are sorted by commit_ts. So the search for a start_ts must pass all newer
// versions, and thousands of transactions can ask about one counter. The first search therefore
// sums up the versions that it passes. Later searches read only the runs that can have their
// transaction.

// versionsPerRun is the length of a run. A million versions need 250 KB.
const versionsPerRun = 128

// versionRun sums up consecutive versions of a key.
type versionRun struct {
	newest, oldest     mvcc.TS // commit_ts
	minStart, maxStart mvcc.TS
}

// WriteByStart finds the write record with which a transaction committed one key. It searches the
// records from the newest down to commit_ts = start.
func (e *Evidence) WriteByStart(user []byte, start mvcc.TS) (commit mvcc.TS, w mvcc.Write,
	found bool, err error) {
	prefix := mvcc.LockKey(user)
	match := func(ts mvcc.TS, x mvcc.Write) bool {
		if found = x.StartTS == start && x.Type != mvcc.WriteRollback; found {
			x.ShortValue = bytes.Clone(x.ShortValue)
			commit, w = ts, x
		}
		return found
	}
	runs, rest := e.runs[string(prefix)], prefix
	for _, r := range runs {
		if start < r.minStart || start > r.maxStart {
			continue
		}
		err = e.searchWrites(prefix, mvcc.DataKey(user, r.newest), max(r.oldest, start), match)
		if found || err != nil {
			return commit, w, found, err
		}
	}
	if len(runs) > 0 {
		oldest := runs[len(runs)-1].oldest
		if oldest <= start {
			return 0, w, false, nil
		}
		rest = mvcc.DataKey(user, oldest-1)
	}
	run, length := versionRun{}, 0
	err = e.searchWrites(prefix, rest, start, func(ts mvcc.TS, x mvcc.Write) bool {
		if length == 0 {
			run = versionRun{newest: ts, minStart: x.StartTS}
		}
		run.oldest = ts
		run.minStart, run.maxStart = min(run.minStart, x.StartTS), max(run.maxStart, x.StartTS)
		if length++; length == versionsPerRun {
			e.runs[string(prefix)], length = append(e.runs[string(prefix)], run), 0
		}
		return match(ts, x)
	})
	return commit, w, found, err
}

// searchWrites passes the write records of a row to fn, until fn returns true. It begins at the
// database key from, and ends after commit_ts = oldest.
func (e *Evidence) searchWrites(row, from []byte, oldest mvcc.TS,
	fn func(mvcc.TS, mvcc.Write) bool) error {
	for ok := e.write.Jump(from); ok; ok = e.write.Next() {
		p, ts, isTxn := mvcc.SplitKey(e.write.User())
		if !isTxn || !bytes.Equal(p, row) || ts < oldest {
			break
		}
		w, err := e.parseCurrentWrite()
		if err != nil || fn(ts, w) {
			return err
		}
	}
	return e.write.Err()
}
