// Package catalog reads TiDB's schema from its keys and values, and knows which ids are in use.
//
// TiDB keeps its schema in ordinary rows. The callers get them from different places: one store, a
// cluster, or the replicas that a plan keeps. They all pass them to Catalog.Add.
//
// The package is pure: no files, no clock, no logging.
package catalog

import (
	"bytes"
	"strconv"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Kind says what a key of the schema holds.
type Kind int

// The kinds of keys.
const (
	KindOther    Kind = iota
	KindDatabase      // the definition of a database
	KindTable         // the definition of a table, a view or a sequence
	KindCounter       // the last number that a table has given out
	KindLastID        // the last id that TiDB has given to a table, a partition or a job
)

// Key is a decoded key of the schema.
type Key struct {
	Kind          Kind
	DBID, TableID int64
	Counter       string // its name, see tidb.CounterKey
}

// ParseKey decodes a user key without the prefix of a keyspace.
func ParseKey(user []byte) Key {
	if db, table, ok := tidb.TableKey(user); ok {
		return Key{Kind: KindTable, DBID: db, TableID: table}
	}
	if name, db, table, ok := tidb.CounterKey(user); ok {
		return Key{Kind: KindCounter, DBID: db, TableID: table, Counter: name}
	}
	if db, ok := tidb.DatabaseKey(user); ok {
		return Key{Kind: KindDatabase, DBID: db}
	}
	if lastID, _ := tidb.GlobalIDRange(); bytes.Equal(user, lastID) {
		return Key{Kind: KindLastID}
	}
	return Key{}
}

// Catalog collects the schema. The zero value is ready for use.
//
// A cluster can have a million tables, so the catalog does not keep them and their counters. It
// passes them to OnTable and OnCounter, which may be nil.
type Catalog struct {
	// Databases has the first definition of each database that Add has got.
	Databases map[int64]tidb.Database
	LastID    int64

	OnTable   func(Table) error
	OnCounter func(k Key, value int64)
}

// Add takes a key with its value. It fails if the value does not decode, or if OnTable fails.
func (c *Catalog) Add(k Key, value []byte) (err error) {
	switch k.Kind {
	case KindDatabase:
		return c.addDatabase(k.DBID, value)
	case KindTable:
		if c.OnTable != nil {
			return c.OnTable(Table{ID: k.TableID, DBID: k.DBID, JSON: value})
		}
	case KindCounter:
		if c.OnCounter == nil {
			return nil
		}
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return err
		}
		c.OnCounter(k, n)
	case KindLastID:
		c.LastID, err = strconv.ParseInt(string(value), 10, 64)
	}
	return err
}

func (c *Catalog) addDatabase(id int64, value []byte) error {
	db, err := tidb.ParseDatabase(value)
	if _, isKnown := c.Databases[id]; err != nil || isKnown {
		return err
	}
	if c.Databases == nil {
		c.Databases = map[int64]tidb.Database{}
	}
	c.Databases[id] = db
	return nil
}

// DatabaseNames returns the names of the databases by id.
func (c *Catalog) DatabaseNames() map[int64]string {
	names := make(map[int64]string, len(c.Databases))
	for id, db := range c.Databases {
		names[id] = db.Name
	}
	return names
}
