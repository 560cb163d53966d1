package explain

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Key has the records of a key in its best replica, and what they mean.
type Key struct {
	*describe.KeyReport
	// Rows are the decoded values of the locks and versions, newest first.
	Rows []Row `json:"rows,omitempty"`
	// Transactions has one element for each lock.
	Transactions []Transaction `json:"transactions,omitempty"`
	// Replicas has the best one first.
	Replicas []Replica `json:"replicas"`

	// User is the user key, and IsStored tells whether any replica has records of it.
	User     []byte `json:"-"`
	IsStored bool   `json:"-"`
	// Table is the newest definition of the key's table; nil if the stores have none.
	Table *tidb.TableInfo `json:"-"`
}

// Row is a value, decoded with the newest definition of its table.
type Row struct {
	CommitTS mvcc.TS      `json:"commit_ts,omitempty"` // 0: the value is that of a lock
	Columns  tidb.JSONRow `json:"columns,omitempty"`
	// RowKey is the user key of the row to which an index entry points, in hex.
	RowKey string `json:"row_key,omitempty"`
	// Text is the one of these two that is set, for people.
	Text string `json:"-"`
}

// Transaction is the outcome of a lock's transaction.
type Transaction struct {
	StartTS mvcc.TS `json:"start_ts"`
	txn.Status
	// SessionQuery is the SQL that finds its session, if it may be open in a running cluster.
	SessionQuery string `json:"session_query,omitempty"`
}

// sessionQuery takes the start_ts, which is the id of a transaction in TiDB.
const sessionQuery = "SELECT instance, session_id, user " +
	"FROM information_schema.cluster_tidb_trx WHERE id = %s;"

// Replica compares the records of one store with those of the best replica.
type Replica struct {
	StoreID   uint64    `json:"store_id"`
	Dir       string    `json:"dir"`
	Index     uint64    `json:"log_index"`
	Agreement Agreement `json:"agreement"`
	// Records is nil if the replica is Equal.
	Records *describe.KeyReport `json:"records,omitempty"`
}

// Agreement says how the records of two replicas compare.
type Agreement string

// The values of Agreement.
const (
	Equal Agreement = "equal"
	// OlderVersions: clients read the same. Each store runs GC at its own time.
	OlderVersions Agreement = "older-versions-differ"
	// OtherIndex: clients would read different things, but one replica lags.
	OtherIndex Agreement = "other-log-index"
	// Different: they would read different things at the same log index.
	Different Agreement = "different"
)

// sentence finds two words in a row, with more text after them.
var sentence = regexp.MustCompile(`\pL{2}[:,]?\s+\pL+[:,]?\s+\S`)

var errNoKey = errors.New("this sentence contains no key: paste a key in hex, or name a row as " +
	`'table ID row HANDLE'; write a key that is a text in double quotes, '"like so"'`)

// ListReadings returns the user keys that a pasted text can mean, the most literal one first. An
// error beside keys holds unless one of them is stored.
func ListReadings(text string) (keys [][]byte, _ error) {
	if plain, ok := describe.PlainKey(text); ok {
		keys = append(keys, plain)
	}
	key, err := describe.ParseKey(text)
	trimmed, _ := describe.PlainKey(strings.TrimSpace(text))
	isOnlyLiteral := err != nil || bytes.Equal(key, trimmed)
	var unusable *describe.UnusableKeyError
	switch {
	case errors.As(err, &unusable):
		return append(keys, unusable.Candidates...), err
	case isOnlyLiteral && sentence.MatchString(text): // RawKV may have such a key
		return keys, errNoKey
	case err != nil && keys != nil: // the text can only be a plain key
		return keys, nil
	case err != nil:
		return nil, err
	}
	keys = append(keys, key)
	if user, encoded := describe.Decoded(key); encoded && !describe.IsTiDBKey(key) {
		keys = append(keys, user)
	}
	return slices.CompactFunc(keys, bytes.Equal), describe.CheckComplete(key)
}

// ExplainKey reads the first of some user keys that any replica has records of, or else the last.
// limit is that of describe.KeyQuery. Attach must have been called for the stores.
func ExplainKey(ctx context.Context, c *cluster.Cluster, keys [][]byte, limit int) (_ *Key,
	err error) {
	k := new(Key)
	var replicas []cluster.KeyReplica
	for _, k.User = range keys {
		q := describe.KeyQuery{User: k.User, Limit: limit, PastDamage: true}
		if replicas, err = c.ReadReplicas(ctx, q); err != nil {
			return nil, err
		}
		k.KeyReport = replicas[0].KeyReport
		k.IsStored = slices.ContainsFunc(replicas,
			func(r cluster.KeyReplica) bool { return !r.Empty() })
		if k.IsStored {
			break
		}
	}
	for _, r := range replicas {
		compared := Replica{StoreID: r.On.StoreID, Dir: r.On.Dir(), Index: r.Index,
			Agreement: compareReplicas(replicas[0], r)}
		if compared.Agreement != Equal {
			compared.Records = r.KeyReport
		}
		k.Replicas = append(k.Replicas, compared)
		if err := k.judgeLocks(ctx, c, r.Locks); err != nil {
			return nil, err
		}
	}
	id := k.KeyDecoded.TableID
	if id == 0 {
		return k, nil
	}
	x, err := collectSchema(ctx, clientsOf(c),
		schemaQuery{Prefix: keyspacePrefix(&k.KeyDecoded), First: id, Last: id})
	if err != nil {
		return nil, err
	}
	x.name(&k.KeyDecoded)
	if info, err := tidb.ParseTableInfo(x.Tables[id].Definition); err == nil {
		k.Table = info
		k.decodeValues(info, k.User)
	}
	return k, nil
}

// CheckPossible fails if the definition of the key's table allows no such key.
func (k *Key) CheckPossible() error {
	if k.Table == nil {
		return nil
	}
	why := k.Table.CheckKey(k.User)
	if why == nil {
		return nil
	}
	return &errs.Error{Class: errs.ErrUsage, Op: "mvcc", Advice: adviseRowName(k.Table),
		Reason: fmt.Sprintf("%s cannot have the key %s: %v", k.KeyDecoded.SQLName(),
			describe.DescribeInput(k.User), why)}
}

func clientsOf(c *cluster.Cluster) (stores []rpc.Client) {
	for _, m := range c.Members {
		stores = append(stores, m)
	}
	return stores
}

func (k *Key) judgeLocks(ctx context.Context, c *cluster.Cluster, locks []describe.LockView) error {
	for _, l := range locks {
		id, decodes := l.Txn()
		isSame := func(t Transaction) bool { return t.StartTS == l.StartTS }
		if !decodes || slices.ContainsFunc(k.Transactions, isSame) {
			continue
		}
		v, err := cluster.ObserveTxn(ctx, c, id)
		if errs.Unreadable(err) {
			v = txn.Status{Reason: txn.ErrHidden.Error()}
		} else if err != nil {
			return err
		}
		t := Transaction{StartTS: l.StartTS, Status: v}
		mayBeOpen := v.Outcome == txn.OutcomePending || v.Outcome == txn.OutcomeUnknown
		isRunning := func(m *cluster.Member) bool { return !m.AsOf.IsZero() }
		if mayBeOpen && slices.ContainsFunc(c.Members, isRunning) {
			t.SessionQuery = fmt.Sprintf(sessionQuery, l.StartTS)
		}
		k.Transactions = append(k.Transactions, t)
	}
	return nil
}

func compareReplicas(a, b cluster.KeyReplica) Agreement {
	isVisibleEqual := reflect.DeepEqual(a.Locks, b.Locks) &&
		findVisible(a.KeyReport) == findVisible(b.KeyReport)
	switch {
	case !isVisibleEqual && a.Index == b.Index:
		return Different
	case !isVisibleEqual:
		return OtherIndex
	case a.Total.Digest != b.Total.Digest:
		return OlderVersions
	}
	return Equal
}

// visible is what a client reads at a key now. The zero value is no row.
type visible struct {
	commitTS mvcc.TS
	value    string
}

func findVisible(r *describe.KeyReport) visible {
	if len(r.Raw) > 0 {
		return visible{value: r.Raw[0].Value}
	}
	for _, w := range r.Writes {
		switch {
		case w.Type == "delete":
			return visible{}
		case w.Type == "put" || w.Error != "":
			return visible{w.CommitTS, findValue(r, w.ShortValue, w.StartTS)}
		}
	}
	return visible{}
}

// findValue returns the value of a lock or a version in hex; "" if it has none.
func findValue(r *describe.KeyReport, short *string, start mvcc.TS) string {
	if short != nil {
		return *short
	}
	i, found := slices.BinarySearchFunc(r.Values, start,
		func(v describe.ValueView, ts mvcc.TS) int { return cmp.Compare(ts, *v.StartTS) })
	if !found || r.Values[i].Error != "" {
		return ""
	}
	return r.Values[i].Value
}

// decodeValues sets Rows. It leaves out the values that do not fit the table.
func (k *Key) decodeValues(info *tidb.TableInfo, user []byte) {
	add := func(commitTS mvcc.TS, inHex string) {
		value, _ := hex.DecodeString(inHex)
		if row, ok := decodeValue(info, k.KeyDecoded, user, value); ok {
			row.CommitTS = commitTS
			k.Rows = append(k.Rows, row)
		}
	}
	for _, l := range k.Locks {
		add(0, findValue(k.KeyReport, l.ShortValue, l.StartTS))
	}
	for _, w := range k.Writes {
		if w.Type == "put" {
			add(w.CommitTS, findValue(k.KeyReport, w.ShortValue, w.StartTS))
		}
	}
}

func decodeValue(info *tidb.TableInfo, k mvcc.KeyInfo, user, value []byte) (Row, bool) {
	if len(value) == 0 {
		return Row{}, false
	}
	if k.Kind == mvcc.KeyRow {
		rows := tidb.NewRows(info)
		values, err := rows.Decode(user, value)
		if err != nil {
			return Row{}, false
		}
		_, texts := (&export.Table{Info: info}).Versions(user, [][]byte{value})
		return Row{Columns: tidb.NewJSONRow(rows.Columns, values), Text: texts[0]}, true
	}
	for _, index := range info.Indexes {
		if k.Kind == mvcc.KeyIndex && index.ID == k.IndexID {
			row, _, err := tidb.NewProbe(info).ReadEntry(index, tidb.Bare(user), value)
			row = append(keyspacePrefix(&k), row...)
			return Row{RowKey: humanize.Hex(row),
				Text: "points to " + info.DescribeKey(row).String()}, err == nil
		}
	}
	return Row{}, false
}
