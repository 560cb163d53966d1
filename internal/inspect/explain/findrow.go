package explain

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// RowName is a row as the operator names it.
type RowName struct {
	// Table is db.table in lower case. If it is "", TableID is the id of a table or a partition.
	Table   string
	TableID int64
	// Handle has a form of tidb.TableInfo.SelectRows.
	Handle string
}

// rowSearch asks a store for the rows that a handle selects under some ids of a table.
type rowSearch struct {
	Definition []byte
	IDs        []int64
	Handle     string
}

// maxMatches is the number of rows after which a store ends a search.
const maxMatches = 5

// askRows returns the primary key of each matching row, by its user key in hex.
var askRows = rpc.New("forensics/rows", (*Store).searchRows)

// FindRow returns the user key of a row. If the key does not follow from the handle alone, the
// stores search for the row. FindRow then fails unless exactly one row matches.
func FindRow(ctx context.Context, c *cluster.Cluster, name RowName) ([]byte, error) {
	x, err := collectSchema(ctx, clientsOf(c),
		schemaQuery{First: name.TableID, Last: name.TableID, Name: name.Table})
	if err != nil {
		return nil, err
	}
	t := x.find(name)
	info, err := tidb.ParseTableInfo(t.Definition)
	if err != nil {
		if handle, ok := tidb.ParseRowID(name.Handle); ok && name.Table == "" {
			return describe.TableRowKey(name.TableID, handle), nil
		}
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "find the row",
			Reason: "these stores have no definition of table " +
				cmp.Or(name.Table, fmt.Sprint(name.TableID)),
			Advice: hint.Say("pass all stores; `tables DIR…` lists their tables")}
	}
	fail := func(reason string, next hint.Message) ([]byte, error) {
		return nil, &errs.Error{Class: errs.ErrUsage, Reason: reason, Advice: next,
			Op: "find the row of " + strings.TrimPrefix(x.Databases[t.DBID]+"."+t.Name, ".")}
	}
	rows, err := info.SelectRows(name.Handle)
	if err != nil {
		return fail(err.Error(), adviseRowName(info))
	}
	q := rowSearch{t.Definition, info.RowIDs(), name.Handle}
	if name.Table == "" && name.TableID != info.ID { // it is that of a partition
		q.IDs = []int64{name.TableID}
	}
	if len(q.IDs) == 1 && rows.IsExact {
		key, _ := rows.Range(q.IDs[0])
		return key, nil
	}
	answers, err := askRows.All(ctx, clientsOf(c), q, nil)
	if err != nil {
		return nil, err
	}
	found := map[string]string{}
	for _, one := range answers {
		maps.Copy(found, one)
	}
	keys := slices.Sorted(maps.Keys(found))
	switch len(keys) {
	case 0:
		return fail("no row in these stores matches "+name.Handle, hint.Say(
			"pass all stores; write each value as SQL shows it, and a TIMESTAMP in UTC; %s",
			adviseRowName(info)))
	case 1:
		return describe.ParseKey(keys[0])
	}
	lines := "pass more columns, or the key of one row, such as:"
	for _, key := range keys[:min(len(keys), maxMatches)] {
		lines += fmt.Sprintf("\n    --key %s  # %s", key, found[key])
	}
	return fail("several rows match "+name.Handle, hint.Words(lines))
}

// adviseRowName says how the flags name a row of a table.
func adviseRowName(t *tidb.TableInfo) hint.Message {
	return hint.Say("to specify a row, pass `--table %d --handle %s`", t.ID, t.HandleForm())
}

// find returns the table of a row; the zero table if there is none. A lagging store may have an
// older table of the same name.
func (x *schema) find(name RowName) (newest table) {
	if name.Table == "" {
		return x.Tables[name.TableID]
	}
	for _, t := range x.Tables {
		if strings.ToLower(x.Databases[t.DBID]+"."+t.Name) == name.Table &&
			t.CommitTS >= newest.CommitTS {
			newest = t
		}
	}
	return newest
}

func (s *Store) searchRows(ctx context.Context, q rowSearch) (map[string]string, error) {
	info, err := tidb.ParseTableInfo(q.Definition)
	if err != nil {
		return nil, err
	}
	rows, err := info.SelectRows(q.Handle)
	if err != nil {
		return nil, err
	}
	found := map[string]string{}
	for _, id := range q.IDs {
		lower, upper := rows.Range(id)
		for _, cf := range []string{scan.CFWrite, scan.CFLock} { // a new row has only a lock
			err := s.eachRow(ctx, cf, lower, upper, func(user, value []byte) bool {
				if text, ok := rows.Match(user, value); ok {
					found[humanize.Hex(user)] = strings.TrimSpace(text + info.PartitionOf(user))
				}
				return len(found) < maxMatches
			})
			if err != nil || len(found) >= maxMatches {
				return found, err
			}
		}
	}
	return found, nil
}

// eachRow calls fn for each key between two user keys that has a write record or a lock, until fn
// returns false. value is that of its newest put, even if the row is deleted; nil if there is none.
func (s *Store) eachRow(ctx context.Context, cf string, lower, upper []byte,
	fn func(user, value []byte) bool) error {
	records, err := s.store.DB.CF(cf).NewStream(mvcc.LockKey(lower), mvcc.LockKey(upper), nil)
	if err != nil {
		return err
	}
	defer records.Close()
	values := s.store.Values(mvcc.LockKey(upper))
	defer values.Close()
	for ok := records.First(); ok && ctx.Err() == nil; {
		row, _, _ := mvcc.SplitKey(records.User())
		if cf == scan.CFLock {
			row = records.User()
		}
		row = bytes.Clone(row)
		user, err := mvcc.UserKey(row)
		if err != nil {
			ok = records.Next()
			continue
		}
		put, isPut := parsePut(cf, records.Value())
		for !isPut && records.Next() && bytes.HasPrefix(records.User(), row) {
			put, isPut = parsePut(cf, records.Value())
		}
		value := put.ShortValue
		if isPut && !put.HasShortValue {
			value, _, err = values.Get(mvcc.DataKey(user, put.StartTS))
		}
		if errs.IgnoreUnreadable(err) != nil || !fn(user, value) {
			return errs.IgnoreUnreadable(err)
		}
		ok = records.Valid() && records.SeekGE(append(mvcc.AppendTS(row, 0), 0))
	}
	return cmp.Or(errs.Interrupted(ctx), records.Err())
}

// parsePut decodes a write record or a lock that writes a value.
func parsePut(cf string, record []byte) (_ mvcc.Write, isPut bool) {
	if cf == scan.CFWrite {
		if w, err := mvcc.ParseWrite(record); err == nil && w.Type == mvcc.WritePut {
			return w, true
		}
	} else if locks, _, _ := mvcc.ParseLocks(record); len(locks) == 1 {
		l := locks[0]
		return mvcc.Write{StartTS: l.StartTS, HasShortValue: l.HasShortValue,
			ShortValue: l.ShortValue}, l.Type == mvcc.LockPut
	}
	return mvcc.Write{}, false
}
