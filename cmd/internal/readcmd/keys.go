package readcmd

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/explain"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file parses the keys in flags. A key has three forms. The user key is the one that a client
// writes. The encoded key is its memcomparable form, as in region boundaries. The database key is
// the one in RocksDB: 'z', and then the encoded key.

// parseUserKey reads a user key; nil when the flag is not set. It decodes a key of a TiDB table
// that is encoded, as PD prints it. Another key that looks encoded may be a user key, and stays as
// it is.
func (a *App) parseUserKey(flag, text string) ([]byte, error) {
	b, err := parseKey(flag, text)
	if err != nil || b == nil {
		return nil, err
	}
	if err := describe.CheckComplete(b); err != nil {
		return nil, term.Usagef("--%s: %v", flag, err)
	}
	switch user, encoded := describe.Decoded(b); {
	case !encoded || describe.IsTiDBKey(b):
	case describe.IsTiDBKey(user):
		a.Say("--%s is encoded: its user key is %X", flag, user)
		return user, nil
	default:
		a.Warn("--%s is read as a user key, but looks encoded: "+
			"if it is from PD or from a log, pass %X", flag, user)
	}
	return b, nil
}

// parseDBBound reads a bound of database keys. It converts the other forms of a TiDB table's key,
// which would lie before all rows.
func (a *App) parseDBBound(flag, text string) ([]byte, error) {
	b, err := parseKey(flag, text)
	if err != nil {
		return nil, err
	}
	const local = 0x01 // begins the store's own keys
	// A key that begins with 0x00, 0x01, or 'z' and above is taken as a database key.
	if len(b) == 0 || b[0] <= local || b[0] >= mvcc.DataPrefix {
		return b, nil
	}
	switch user, encoded := describe.Decoded(b); {
	case describe.IsTiDBKey(b):
		b = mvcc.LockKey(b)
	case encoded && describe.IsTiDBKey(user):
		b = append([]byte{mvcc.DataPrefix}, b...)
	default:
		a.Warn("--%s lies before all rows: their database keys begin with 7A ('z')", flag)
		return b, nil
	}
	a.Say("--%s is not a database key: it is read as %X", flag, b)
	return b, nil
}

// parseEncodedKey reads an encoded key, and returns its database key. It converts the other forms
// of a TiDB table's key.
func (a *App) parseEncodedKey(flag, text string) ([]byte, error) {
	b, err := parseKey(flag, text)
	if err != nil {
		return nil, err
	}
	// An encoded key consists of groups of 8 bytes, each followed by a marker: 0xFF if more
	// follows. The first group of a table's key, alone, also looks like the user key of table 255.
	// It counts as encoded.
	const group = 9
	isOneGroup := len(b) == group && b[group-1] == 0xFF
	switch user, encoded := describe.Decoded(b); {
	case describe.IsTiDBKey(b) && !isOneGroup: // the user key of a table
		b = mvcc.LockKey(b) // its database key, without a timestamp
	case encoded && b[0] == mvcc.DataPrefix && describe.IsTiDBKey(user): // a database key already
	default: // an encoded key, as expected
		return append([]byte{mvcc.DataPrefix}, b...), nil
	}
	a.Say("--%s is not an encoded key: it is read as %X", flag, b[1:])
	return b, nil
}

// parseKey reads the bytes of a key; nil when the flag is not set.
func parseKey(flag, text string) ([]byte, error) {
	if text == "" {
		return nil, nil
	}
	b, err := describe.ParseKey(text)
	if err != nil {
		return nil, term.Usagef("--%s: %v", flag, err)
	}
	return b, nil
}

// oneKey has the flags that name one key. Exactly one of the three forms must be given.
type oneKey struct {
	user, db, table, handle string
	// flags is set by addFlags. It tells an empty --handle from a missing one.
	flags *pflag.FlagSet
}

func (k *oneKey) addFlags(f *pflag.FlagSet) {
	k.flags = f
	f.StringVar(&k.user, "key", "", "user `key`, as TiKV, PD and TiDB print it")
	f.StringVar(&k.db, "db-key", "", "database `key` in hex, or escaped as tikv-ctl prints it")
	f.StringVar(&k.table, "table", "", "`table` of the row: db.table or id, with --handle")
	f.StringVar(&k.handle, "handle", "", "`values` of the row's primary key, or its _tidb_rowid")
}

func (k *oneKey) check() error {
	if countGiven(k.user != "", k.db != "",
		k.flags.Changed("table") || k.flags.Changed("handle")) != 1 {
		return term.Usagef("missing flag: pass one of --key, --db-key, or --table with --handle")
	}
	if k.flags.Changed("table") != k.flags.Changed("handle") {
		return term.Usagef("--table and --handle go together")
	}
	if !k.flags.Changed("table") {
		return nil
	}
	_, err := k.rowName()
	return err
}

func (k *oneKey) rowName() (explain.RowName, error) {
	if id, err := strconv.ParseInt(k.table, 0, 64); err == nil {
		return explain.RowName{TableID: id, Handle: k.handle}, nil
	}
	name, ok := tableName(k.table, func(quoted string) string { return quoted })
	if !ok {
		return explain.RowName{}, term.Usagef("--table is db.table or an id, not %q", k.table)
	}
	return explain.RowName{Table: name, Handle: k.handle}, nil
}

// candidateKeys returns the user keys that the flags can mean, the most literal one first: a raw
// key can look like an encoded one.
//
// If there are keys beside an error, the error holds unless one of them is stored.
func (k *oneKey) candidateKeys(ctx context.Context, c *cluster.Cluster) (keys [][]byte, err error) {
	switch {
	case k.user != "":
		if keys, err = explain.ListReadings(k.user); err != nil {
			err = term.Usagef("--key: %v", err)
		}
		return keys, err
	case k.db == "":
		name, _ := k.rowName() // check has reported the error
		user, err := explain.FindRow(ctx, c, name)
		if err != nil {
			return nil, err
		}
		return [][]byte{user}, nil
	}
	db, err := parseKey("db-key", k.db)
	if err != nil {
		return nil, err
	}
	user, err := describe.UserKeyOf(c.Raw, db)
	if err != nil {
		return nil, term.Usagef("--db-key: %v; --key takes the other forms of a key", err)
	}
	return [][]byte{user}, nil
}

// keyRange has the flags that choose keys instead of tables.
type keyRange struct {
	from, to string
	// lower and upper are from and to as user keys; nil: no bound. parse sets them.
	lower, upper []byte
}

func addKeyRangeFlags(cmd *cobra.Command) *keyRange {
	k := &keyRange{}
	cmd.Flags().StringVar(&k.from, "key-from", "", "instead of tables: first user `key`, in hex")
	cmd.Flags().StringVar(&k.to, "key-to", "", "user `key` to stop before, in hex")
	return k
}

func (k *keyRange) isGiven() bool { return k.from != "" || k.to != "" }

func (k *keyRange) parse(a *App) (err error) {
	k.lower, k.upper, err = parseBounds(a.parseUserKey, "key-from", k.from, "key-to", k.to)
	return err
}

// parseBounds reads two flags with the ends of a range of keys.
func parseBounds(read func(flag, text string) ([]byte, error), fromFlag, from, toFlag,
	to string) (lower, upper []byte, err error) {
	if lower, err = read(fromFlag, from); err != nil {
		return lower, nil, err
	}
	if upper, err = read(toFlag, to); err != nil {
		return lower, upper, err
	}
	if lower != nil && upper != nil && bytes.Compare(lower, upper) > 0 {
		err = term.Usagef("--%s must be before --%s", fromFlag, toFlag)
	}
	return lower, upper, err
}

// warnOfBoundsWithoutKeyspace warns if --keyspace is given, and a bound lacks the prefix of that
// keyspace. dump prints keys without the prefix, but such a bound may exclude all of them.
func (a *App) warnOfBoundsWithoutKeyspace(cmd *cobra.Command, bounds ...[]byte) {
	space, _ := keyspace(cmd) // openCluster reports the error
	for _, key := range bounds {
		if space == nil || key == nil || bytes.Equal(key, []byte{0}) { // 00 is before all keys
			continue
		}
		const hasKeyspaces = true
		id := mvcc.DescribeKey(key, hasKeyspaces).KeyspaceID
		if id == nil || *id != *space && *id != *space+1 { // the next prefix ends the keyspace
			a.Warn("the bound %X is outside of the keyspace. %s", key, inKeyspace(*space, key))
		}
	}
}

// inKeyspace says how a client's key is stored in a keyspace of API V2.
func inKeyspace(id uint32, key []byte) string {
	return fmt.Sprintf("In keyspace %[1]d, it is 72%06[1]X%[2]X for RawKV, and 78%06[1]X%[2]X for "+
		"transactions", id, key)
}

// countGiven counts the forms of a key that the operator has given.
func countGiven(forms ...bool) int {
	return len(slices.DeleteFunc(forms, func(given bool) bool { return !given }))
}
