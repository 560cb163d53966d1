package export

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // the container image has no zones

	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// TiDB computes generated columns in the time zone of the session that writes a row. The files have
// only the cluster's default: each session can set another zone, and leaves no trace of that.

// zoneOffset matches the offsets that SET TIME_ZONE takes: -12:59 to +14:00.
var zoneOffset = regexp.MustCompile(`^([+-](0?\d|1[0-2])|\+13):[0-5]\d$|^\+14:00$`)

// ParseZone reads a time zone as SET TIME_ZONE does.
func ParseZone(name string) (*time.Location, error) {
	if zoneOffset.MatchString(name) {
		offset, err := time.ParseDuration(strings.Replace(name, ":", "h", 1) + "m")
		return time.FixedZone(name, int(offset.Seconds())), err
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" || zone == time.Local {
		return nil, errors.New("write it as +08:00 or Asia/Shanghai")
	}
	return zone, nil
}

// zoneFor returns the zone in which a session must write the rows of a table; nil: UTC.
func (c *Cluster) zoneFor(t *Table) *time.Location { return rowsql.ZoneFor(t.Info, c.Zone) }

// UseZone sets c.Zone. For nil, it takes the default of the cluster, or else UTC. Call it after
// Tables or Given.
func (c *Cluster) UseZone(ctx context.Context, zone *time.Location) error {
	if zone != nil {
		c.Zone = zone
		return nil
	}
	name, err := c.readVariable(ctx, "mysql.global_variables", "time_zone")
	if err == nil && strings.EqualFold(name, "SYSTEM") {
		name, err = c.readVariable(ctx, "mysql.tidb", "system_tz")
	}
	c.Zone, _ = ParseZone(name) // each message that depends on the zone names it
	return err
}

// readVariable returns a value from a system table of names and values; "" if no store has it.
func (c *Cluster) readVariable(ctx context.Context, table, name string) (value string, err error) {
	for _, t := range c.tables {
		if !strings.EqualFold(t.Name(), table) {
			continue
		}
		rows := tidb.NewRows(t.Info)
		lower, upper := tidb.RowRange(t.Info.ID)
		err = c.read(ctx, lower, upper, noLimit, func(key, stored []byte, _ error) {
			if v, _ := rows.Decode(key, stored); len(v) >= 2 && string(v[0].Data) == name {
				value = string(v[1].Data)
			}
		})
	}
	return value, err
}

// today returns the date that TiDB has answered for CURRENT_DATE at the time of c. A time in the
// future stands for the newest data, and so for now.
func (c *Cluster) today() string {
	at := c.T.Time().UTC()
	if now := time.Now().UTC(); at.After(now) {
		at = now
	}
	if c.Zone != nil {
		at = at.In(c.Zone)
	}
	return at.Format(time.DateOnly)
}
