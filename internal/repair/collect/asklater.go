package collect

import (
	"context"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/catalog"
)

var _ = define(report.AskLaterCounters, (*collector).laterCounters)

// laterCounters reads what TiDB has written to its schema after q.After. It skips unreadable rows:
// the planner learns of those from AskSchema.
func (c *collector) laterCounters(ctx context.Context,
	q report.LaterQuery) (out report.LaterCounters, _ error) {
	prefixes, err := c.store.Keyspaces()
	if errs.IgnoreUnreadable(err) != nil {
		return out, err
	}
	rows := report.KeptRows{Logs: q.Logs}
	for _, prefix := range prefixes {
		rows.Spans = append(rows.Spans, report.DefinitionKeysIn(prefix)...)
	}
	_, err = c.eachRepairedRow(ctx, rows, func(r *repairedRow) error {
		later := r.putsAfter(q.After)
		if len(later) == 0 {
			return nil
		}
		key := tidb.Bare(r.user)
		prefix, n := r.user[:len(r.user)-len(key)], len(out.Keyspaces)
		if n == 0 || !slices.Equal(out.Keyspaces[n-1].Prefix, prefix) {
			out.Keyspaces = append(out.Keyspaces,
				report.LaterSchema{Prefix: prefix, Databases: map[int64]string{}})
		}
		return addLater(&out.Keyspaces[len(out.Keyspaces)-1], catalog.ParseKey(key), r, later)
	})
	return out, err
}

// putsAfter returns the Puts of a row after a time. The Put of a lock always counts, because only a
// lost store may have its commit.
func (r *repairedRow) putsAfter(ts mvcc.TS) (puts []version) {
	if l, err := mvcc.ParseLock(r.cursor.Lock()); err == nil && l.Type == mvcc.LockPut {
		puts = append(puts, version{mvcc.MaxTS, l.CommitRecord(mvcc.MaxTS)})
	}
	for _, v := range r.versions {
		if v.commit > ts && v.Type == mvcc.WritePut {
			puts = append(puts, v)
		}
	}
	return puts
}

// addLater adds some versions of the row r, which has the key k.
func addLater(s *report.LaterSchema, k catalog.Key, r *repairedRow, puts []version) error {
	var counter report.LaterCounter
	for _, v := range puts {
		value, err := r.value(v)
		if err != nil && !isUnreadableRow(err) {
			return err
		}
		switch k.Kind {
		case catalog.KindCounter:
			if n, err := strconv.ParseInt(string(value), 10, 64); err == nil {
				counter = counter.With(report.OneValue(k.Counter, k.TableID, n, v.StartTS))
			}
		case catalog.KindDatabase:
			if db, err := tidb.ParseDatabase(value); err == nil {
				s.Databases[k.DBID] = db.Name
			}
		case catalog.KindTable:
			if info, err := tidb.ParseTableInfo(value); err == nil {
				s.Tables = append(s.Tables, report.LaterTable{ID: k.TableID, DBID: k.DBID,
					Name: string(info.Name), AutoIDs: info.AutoIDs()})
			}
		}
	}
	if counter.Kind != "" {
		s.Counters = append(s.Counters, counter)
	}
	return nil
}
