package real

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// idTables have each kind of counter. id is the number that it has given to a row, and between
// runs between two rounds of inserts after T.
var idTables = []struct{ name, definition, id, between string }{
	{"cached", "(id BIGINT PRIMARY KEY AUTO_INCREMENT, n INT)", "id",
		"INSERT INTO cached VALUES (30000, 1)"}, // the end of the first cache
	{"uncached", "(id BIGINT PRIMARY KEY AUTO_INCREMENT, n INT) AUTO_ID_CACHE=1", "id",
		"INSERT INTO uncached VALUES (4000, 1)"},
	{"hidden", "(n INT) AUTO_ID_CACHE=100", "_tidb_rowid", ""},
	{"apart", "(id INT AUTO_INCREMENT UNIQUE, n INT) AUTO_ID_CACHE=1", "id",
		"INSERT INTO apart VALUES (4000, 1)"},
	{"random", "(id BIGINT PRIMARY KEY AUTO_RANDOM, n INT) AUTO_ID_CACHE=100",
		"id & ((1 << 58) - 1)", ""},
	{"huge", "(id BIGINT UNSIGNED PRIMARY KEY AUTO_INCREMENT, n INT) AUTO_ID_CACHE=100 " +
		"AUTO_INCREMENT=9223372036854775700", "id", ""},
	{"up", "(id BIGINT DEFAULT NEXT VALUE FOR ascending, n INT)", "id", ""},
	{"down", "(id BIGINT DEFAULT NEXT VALUE FOR descending, n INT)", "id", ""},
	{"round", "(id BIGINT DEFAULT NEXT VALUE FOR cycling, n INT)", "id", ""},
	{"empty", smallCache, "id", ""}, // it has no counter at T
	{"truncated", smallCache, "id", "TRUNCATE TABLE truncated"},
	{"replaced", smallCache, "id", "DROP TABLE replaced; " +
		"CREATE TABLE replaced (id BIGINT PRIMARY KEY AUTO_INCREMENT, n INT) AUTO_ID_CACHE=1"},
	{"forced", smallCache, "id", "DELETE FROM forced; ALTER TABLE forced FORCE AUTO_INCREMENT = 1"},
	{"moved", smallCache, "id", "RENAME TABLE moved TO test.moved; " +
		"INSERT INTO test.moved (n) VALUES (1); RENAME TABLE test.moved TO moved"},
	{"immigrant", "", "id", ""}, // it was moved here before T
}

const smallCache = "(id BIGINT PRIMARY KEY AUTO_INCREMENT, n INT) AUTO_ID_CACHE=100"

// insertIDs adds n rows to a table of idTables, and returns their ids.
func (c *sqlBank) insertIDs(table, id string, n, mark int) []string {
	c.Helper()
	values := strings.Repeat(fmt.Sprintf(",(%d)", mark), n)[1:]
	check(c.T, c.try("INSERT INTO "+table+" (n) VALUES "+values))
	return column[string](c, fmt.Sprintf("SELECT %s FROM %s WHERE n = %d", id, table, mark))
}

// After a rewind, an application inserts as soon as TiDB answers. No row gets the id of a deleted
// one, although nobody has typed any SQL.
func TestSQLNoIDIsReused(t *testing.T) {
	c := newEmptyTiDB(t, threeStores)
	c.accounts = 1 // login has created the database
	c.exec("CREATE SEQUENCE ascending CACHE 3; CREATE SEQUENCE descending INCREMENT -1 NOCACHE; " +
		"CREATE SEQUENCE cycling START 90 MAXVALUE 100 CACHE 3 CYCLE")
	c.exec("CREATE TABLE test.immigrant " + smallCache)
	c.exec("RENAME TABLE test.immigrant TO immigrant")
	for _, x := range idTables {
		if x.definition != "" {
			c.exec(fmt.Sprintf("CREATE TABLE `%s` %s", x.name, x.definition))
		}
		if x.name != "empty" {
			c.insertIDs("`"+x.name+"`", x.id, 3, 0)
		}
	}
	to := c.now()
	deleted := map[string][]string{}
	for _, x := range idTables {
		first, second := 150, 150
		if strings.Contains(x.definition, "NEXT VALUE") { // these are slow
			first, second = 6, 6
		} else if x.name == "forced" {
			second = 1
		}
		deleted[x.name] = c.insertIDs("`"+x.name+"`", x.id, first, 1)
		if x.between != "" {
			c.exec(x.between)
		}
		deleted[x.name] = append(deleted[x.name], c.insertIDs("`"+x.name+"`", x.id, second, 2)...)
	}
	end := c.saveMoment()

	insertsAtOnce := func(c *sqlBank, repair []string) {
		args, _ := c.accept(repair, "most-rows-lost")
		c.run(0, args...)
		c.resume()
		c.startTiDB()
		for _, x := range idTables {
			ids := c.insertIDs("`"+x.name+"`", x.id, 5, 3)
			wasDeleted := func(id string) bool { return slices.Contains(deleted[x.name], id) }
			if i := slices.IndexFunc(ids, wasDeleted); i >= 0 {
				c.Errorf("%s gives out the id %s again", x.name, ids[i])
			}
			c.wantRows(0, "`"+x.name+"` WHERE n IN (1, 2)")
		}
		c.sameReplicas()
	}
	c.from(end, "reset", func(c *sqlBank) {
		insertsAtOnce(c, slices.Concat([]string{"reset", "--pd", "pd", "--to-ts", to.String()},
			c.dirs()))
	})
	c.from(end, "two stores are lost", func(c *sqlBank) {
		c.lose(1, 2)
		insertsAtOnce(c, c.recover("--quick", "--to-ts", to.String()))
	})
}
