package rowsql

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/tidb"
)

// Head prepares a session. Strings are UTF-8, whatever the character set of their column, and times
// are in UTC. The statements are comments, because TiDB Lightning takes no others beside INSERT.
const Head = "/*!40014 SET FOREIGN_KEY_CHECKS=0*/;\n/*!40101 SET NAMES utf8mb4*/;\n" +
	"/*!40103 SET TIME_ZONE='" + UTC + "'*/;\n/*!40101 SET SQL_MODE='" + Mode + "'*/;\n"

// Mode is the SQL mode that lets a server take each value that a row can have.
const Mode = "NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES"

// The settings with which TiDB takes a value for AUTO_RANDOM, one for _tidb_rowid, and a
// tidb.ForeignText, in which it would otherwise store ? for a character.
const (
	AllowAutoRandom  = "/*T! SET @@allow_auto_random_explicit_insert=1 */;\n"
	AllowRowID       = "/*T! SET @@tidb_opt_write_row_id=1 */;\n"
	AllowForeignText = "/*T! SET @@tidb_skip_utf8_check=1, @@tidb_skip_ascii_check=1 */;\n"
)

// UTC stands for that zone in SQL: not every server knows the names of zones.
const UTC = "+00:00"

// ZoneName returns a zone as SET TIME_ZONE takes it; nil is UTC.
func ZoneName(zone *time.Location) string {
	if name := zone.String(); name != "UTC" && name != "Etc/UTC" {
		return name
	}
	return UTC
}

// SetZone returns the statement that gives the session a zone.
func SetZone(name string) string { return "/*!40103 SET TIME_ZONE='" + name + "'*/;\n" }

// NeedsZone tells whether the rows or the indexes of a table depend on the zone of their writer.
func NeedsZone(t *tidb.TableInfo) bool {
	return slices.ContainsFunc(t.Caveats(),
		func(c tidb.Caveat) bool { return c.Kind == tidb.ByZone })
}

// ZoneFor returns the zone in which a session must write a table whose applications use a zone.
// Most tables can have UTC, for which it returns nil. That is the safest zone, because it repeats
// no hour.
func ZoneFor(t *tidb.TableInfo, applications *time.Location) *time.Location {
	if ZoneName(applications) == UTC || !NeedsZone(t) {
		return nil
	}
	return applications
}
