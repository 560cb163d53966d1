package tidb

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file finds the parts of a table that plain SQL may not bring back as they were.

// Caveat names one such part.
type Caveat struct {
	Kind CaveatKind
	Of   string // such as "column day" or "index by_day"
}

// CaveatKind is the reason for a Caveat.
type CaveatKind string

// The kinds that follow from the definition of a table: see TableInfo.Caveats.
const (
	// ByZone is an expression whose result depends on the time zone of the session that writes.
	ByZone CaveatKind = "zone"
	// ByMode is an expression that depends on other settings of that session, such as the SQL mode.
	ByMode CaveatKind = "mode"
	// LocalDefault is a default of a TIMESTAMP that an early TiDB 2 has stored without its zone.
	LocalDefault CaveatKind = "local-default"
	// GeneratedYear is a generated column of the type YEAR, at which Lightning 8.5 crashes.
	GeneratedYear CaveatKind = "generated-year"
	// Definer is the account with whose rights a view runs, unless each cluster has it.
	Definer CaveatKind = "definer"
)

// The kinds that show in a row: see Rows.Caveats.
const (
	// TypedJSON is JSON with a time, an unsigned number or bytes. The text of JSON lacks these
	// types, but an expression can make them.
	TypedJSON CaveatKind = "typed-json"
	// OpaqueJSON is JSON that no expression can make, such as a copy of a BLOB column.
	OpaqueJSON CaveatKind = "opaque-json"
	// ForeignText has characters that its character set lacks. TiDB's check for that can be off.
	ForeignText CaveatKind = "foreign-text"
	// MovingDate is a column that the row lacks, and for which TiDB answers the date of each read.
	MovingDate CaveatKind = "moving-date"
	// EmptyMember is a value of an ENUM or SET with an empty member. Only its number identifies it.
	EmptyMember CaveatKind = "empty-member"
	// NoMember is the number 0 in an ENUM, which a server takes only without a strict SQL mode.
	// Only DecodeJSON notes it.
	NoMember CaveatKind = "no-member"
	// RepeatedHour is a TIMESTAMP that a session in Rows.Zone takes for another one, because the
	// clocks have shown this time twice.
	RepeatedHour CaveatKind = "repeated-hour"
)

// Caveat returns a caveat about the column.
func (c *Column) Caveat(kind CaveatKind) Caveat { return Caveat{kind, "column " + string(c.Name)} }

// Caveats returns the caveats that follow from the definition of a table or a view.
func (t *TableInfo) Caveats() (all []Caveat) {
	const asDefiner = 0
	if v := t.View; v != nil && v.Security == asDefiner && v.Definer != nil {
		if account := v.Definer.Username + "@" + v.Definer.Hostname; account != "root@%" {
			return []Caveat{{Definer, "definer " + account}}
		}
	}
	if !t.HasRows() {
		return nil
	}
	for _, c := range t.Columns {
		if kind := t.resultDependence(c); kind != "" {
			all = append(all, t.resultCaveat(c, kind))
		}
		if c.Generated != "" && c.Type.Tp == typeYear {
			all = append(all, t.resultCaveat(c, GeneratedYear))
		}
		if c.hasLocalDefault() {
			all = append(all, c.Caveat(LocalDefault))
		}
	}
	// The SQL mode of a load is the most lenient one, so only the zone can break a constraint.
	for _, k := range t.Checks {
		if k.Enforced && t.termsOf(k.Expr).dependence() == ByZone {
			all = append(all, Caveat{ByZone, "constraint " + string(k.Name)})
		}
	}
	if t.hashesTimestamp() {
		all = append(all, Caveat{ByZone, "the partition key"})
	}
	return all
}

// resultCaveat names a generated column. Users know a hidden one only by its index.
func (t *TableInfo) resultCaveat(c *Column, kind CaveatKind) Caveat {
	if indexes := t.indexesWith(c); c.Hidden && len(indexes) > 0 {
		return Caveat{kind, "index " + string(indexes[0].Name)}
	}
	return c.Caveat(kind)
}

func (c *Column) hasLocalDefault() bool {
	isTime := func(value any) bool {
		text, _ := value.(string)
		_, err := time.Parse(time.DateTime, text)
		return err == nil
	}
	return c.Type.Tp == typeTimestamp && c.Version == 0 &&
		(isTime(c.Default) || isTime(c.OriginDefault))
}

// resultDependence returns ByZone or ByMode if the writer's session decides what TiDB keeps of a
// generated column: in the row, in an index, or by its choice of a partition. Otherwise it returns
// "". A virtual column that is kept nowhere follows the session of each reader.
func (t *TableInfo) resultDependence(c *Column) CaveatKind {
	if c.Generated == "" || c.State != Public {
		return ""
	}
	if !c.Stored && len(t.indexesWith(c)) == 0 && !t.partitionTerms().columns[c] {
		return ""
	}
	terms := t.termsOf(Quote(string(c.Name)))
	// A multi-valued index takes the elements of JSON as they are: its CAST converts nothing.
	if c.Type.Array && !terms.hasType(typeTimestamp) {
		return ""
	}
	return terms.dependence()
}

// indexesWith returns the public indexes that have a column.
func (t *TableInfo) indexesWith(c *Column) (all []*Index) {
	for _, x := range t.Indexes {
		if x.State == Public && slices.Contains(t.columnsOf(x), c) {
			all = append(all, x)
		}
	}
	return all
}

func (t *TableInfo) columnsOf(x *Index) (all []*Column) {
	for _, part := range x.Columns {
		all = append(all, t.Columns[part.Offset])
	}
	return all
}

// partitionTerms returns the terms that choose the partition of a row.
func (t *TableInfo) partitionTerms() terms {
	if t.Partition == nil || !t.Partition.Enable {
		return terms{}
	}
	return t.termsOf(t.Partition.Expr + " " + quoteAll(t.Partition.Columns))
}

// hashesTimestamp tells whether PARTITION BY KEY has a TIMESTAMP. TiDB hashes its local text.
func (t *TableInfo) hashesTimestamp() bool {
	return t.partitionTerms().hasType(typeTimestamp) && t.Partition.Type == byKey
}

// terms are the parts of an expression, and of the generated columns that it reads.
type terms struct {
	columns map[*Column]bool
	// words are the functions and keywords in lower case, and the operators - and /.
	words []string
}

// token matches a string, a quoted name, a word, or an operator that terms needs. It matches "->"
// so that this is not taken for a minus.
var token = regexp.MustCompile(`(?s)'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|` +
	"(?:`[^`]*`)+" + `|[\pL\w$]+|->|[-/]`)

func (t *TableInfo) termsOf(expression string) terms {
	all := terms{columns: map[*Column]bool{}}
	for todo := token.FindAllString(expression, -1); len(todo) > 0; todo = todo[1:] {
		word := todo[0]
		if !strings.ContainsAny(word[:1], "'\"`") {
			all.words = append(all.words, strings.ToLower(word))
			word = Quote(word) // old releases have stored names without quotes
		}
		for _, c := range t.Columns {
			if !all.columns[c] && strings.EqualFold(Quote(string(c.Name)), word) {
				all.columns[c] = true
				todo = append(todo, token.FindAllString(c.Generated, -1)...)
			}
		}
	}
	return all
}

var (
	zoneWord = regexp.MustCompile(`^(from_unixtime|unix_timestamp|convert_tz|tidb_parse_tso)$`)
	// timeWord matches the functions, types and units of dates and times.
	timeWord = regexp.MustCompile(`date|time|year|quarter|month|week|day|hour|minute|second`)
	// settingWord matches the readers of div_precision_increment and block_encryption_mode.
	settingWord = regexp.MustCompile(`^(/|aes_.*)$`)
)

// dependence returns the setting on which the result may depend: ByZone, ByMode, or "". It errs on
// the side of a dependence.
func (x terms) dependence() CaveatKind {
	hasWord := func(r *regexp.Regexp) bool { return slices.ContainsFunc(x.words, r.MatchString) }
	hasDates := hasWord(timeWord) || x.hasType(typeDate) || x.hasType(typeDatetime)
	readsText := x.hasColumn(func(c *Column) bool {
		return c.Generated == "" && (c.Type.isString() || c.Type.Tp == typeJSON)
	})
	hasUnsigned := slices.Contains(x.words, "unsigned") ||
		x.hasColumn(func(c *Column) bool { return c.Type.has(flagUnsigned) })
	switch {
	case x.hasType(typeTimestamp) || hasWord(zoneWord):
		return ByZone
	case hasDates && readsText: // a text such as 2024-05-17T03:00:00Z becomes a local time
		return ByZone
	case hasDates: // NO_ZERO_DATE, ALLOW_INVALID_DATES, default_week_format
		return ByMode
	case hasUnsigned && slices.Contains(x.words, "-"): // NO_UNSIGNED_SUBTRACTION
		return ByMode
	case hasWord(settingWord):
		return ByMode
	}
	return ""
}

func (x terms) hasColumn(fits func(*Column) bool) bool {
	for c := range x.columns {
		if fits(c) {
			return true
		}
	}
	return false
}

func (x terms) hasType(tp byte) bool {
	return x.hasColumn(func(c *Column) bool { return c.Type.Tp == tp })
}

// repeatedHour returns the time of a TIMESTAMP in a zone, and whether a session in that zone would
// store another time. TiDB holds a TIMESTAMP as a local time, and turns it back with time.Date.
func repeatedHour(v Value, zone *time.Location) (local time.Time, shifts bool) {
	at, err := time.Parse(time.DateTime+"Z07:00", string(v.Data))
	if err != nil { // NULL, or the zero date
		return local, false
	}
	local = at.In(zone)
	back := time.Date(local.Year(), local.Month(), local.Day(), local.Hour(), local.Minute(),
		local.Second(), local.Nanosecond(), zone)
	return local, !back.Equal(at)
}
