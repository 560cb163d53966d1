package tidb

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file writes the CREATE statements of tables, views and sequences. TiDB executes a clause
// inside /*T![feature] ... */, and MySQL takes it for a comment.

var typeNames = map[byte]string{typeTiny: "tinyint", typeShort: "smallint", typeLong: "int",
	typeFloat: "float", typeDouble: "double", typeTimestamp: "timestamp", typeLonglong: "bigint",
	typeInt24: "mediumint", typeDate: "date", typeTime: "time", typeDatetime: "datetime",
	typeYear: "year", typeVarchar: "varchar", typeVarString: "varchar", typeBit: "bit",
	typeVector: "vector", typeJSON: "json", typeDecimal: "decimal", typeEnum: "enum",
	typeSet:      "set",
	typeTinyBlob: "tinytext", typeMediumBlob: "mediumtext", typeLongBlob: "longtext",
	typeBlob: "text", typeString: "char"}

var binaryNames = map[byte]string{typeVarchar: "varbinary", typeVarString: "varbinary",
	typeTinyBlob: "tinyblob", typeMediumBlob: "mediumblob", typeLongBlob: "longblob",
	typeBlob: "blob", typeString: "binary"}

// sqlType is the type as CREATE TABLE has it.
//
// Source: pingcap/tidb v8.5 pkg/parser/types/field_type.go (CompactStr).
func (t *FieldType) sqlType() string {
	s := typeNames[t.Tp]
	if t.isString() && !t.isText() {
		s = binaryNames[t.Tp]
	}
	size := func(n int64) {
		if n >= 0 {
			s += fmt.Sprintf("(%d)", n)
		}
	}
	switch t.Tp {
	case typeTiny, typeShort, typeLong, typeInt24, typeLonglong, typeVarchar, typeVarString,
		typeString, typeBit, typeYear:
		size(t.Flen)
	case typeVector:
		if t.Flen > 0 {
			size(t.Flen)
		}
	case typeDecimal:
		s += fmt.Sprintf("(%d,%d)", t.Flen, max(t.Decimal, 0))
	case typeFloat, typeDouble:
		// SHOW CREATE TABLE hides a scale of 0, but TiDB rounds by it.
		if t.Decimal >= 0 && t.Flen > 0 {
			s += fmt.Sprintf("(%d,%d)", t.Flen, t.Decimal)
		}
	case typeTime, typeDatetime, typeTimestamp:
		if t.Decimal > 0 {
			size(t.Decimal)
		}
	case typeEnum, typeSet:
		var all []string
		for _, e := range t.Elems {
			all = append(all, quoteText(e))
		}
		s += "(" + strings.Join(all, ",") + ")"
	}
	if t.has(flagUnsigned) && t.Tp != typeBit && t.Tp != typeYear {
		s += " unsigned"
	}
	if t.has(flagZerofill) && t.Tp != typeYear {
		s += " zerofill"
	}
	return s
}

// CreateTable returns the statement that makes the table. next is the next AUTO_INCREMENT or
// AUTO_RANDOM number; 0 leaves it out. A negative one stands for an unsigned number from 1<<63 on.
//
// It omits the parts that not every cluster supports. TableInfo.Later has statements for them.
//
// Source: pingcap/tidb v8.5 pkg/executor/show.go (constructResultOfShowCreateTable).
func (t *TableInfo) CreateTable(next int64) string {
	var lines []string
	for _, c := range t.visibleColumns() {
		lines = append(lines, t.columnClause(c))
	}
	// A primary key of one integer column is the row key itself, and is not among t.Indexes.
	if c := t.firstKeyColumn(); c != nil && t.PKIsHandle && t.Primary() == nil {
		lines = append(lines, "PRIMARY KEY ("+Quote(string(c.Name))+
			") /*T![clustered_index] CLUSTERED */")
	}
	for _, x := range t.Indexes {
		if x.State == Public && !x.isSpecial() { // special: needs TiFlash or a new release
			lines = append(lines, t.indexClause(x))
		}
	}
	for _, f := range t.ForeignKeys {
		if f.Enforced() { // TableInfo.Later lists the others in comments
			lines = append(lines, f.clause())
		}
	}
	for _, k := range t.Checks {
		if k.State == Public {
			line := "CONSTRAINT " + Quote(string(k.Name)) + " CHECK (" + k.Expr + ")"
			if !k.Enforced {
				line += " /*!80016 NOT ENFORCED */"
			}
			lines = append(lines, line)
		}
	}
	create, end := "CREATE TABLE ", ""
	if t.Temporary == 1 { // global temporary
		create, end = "CREATE GLOBAL TEMPORARY TABLE ", " ON COMMIT DELETE ROWS"
	}
	return create + Quote(string(t.Name)) + " (\n  " + strings.Join(lines, ",\n  ") + "\n)" +
		t.optionsClause(next) + t.partitionClause() + end + ";\n" + t.raiseUnsigned(next)
}

// raiseUnsigned returns the statement for an AUTO_INCREMENT from 1<<63 on, which CREATE TABLE would
// ignore; "" for a lower one.
func (t *TableInfo) raiseUnsigned(next int64) string {
	if next >= 0 || !t.hasAutoIncrement() {
		return ""
	}
	return fmt.Sprintf("ALTER TABLE %s AUTO_INCREMENT=%d;\n", Quote(string(t.Name)), uint64(next))
}

func (t *TableInfo) columnClause(c *Column) string {
	ty := &c.Type
	s := Quote(string(c.Name)) + " " + ty.sqlType()
	if ty.isText() || ty.Tp == typeEnum || ty.Tp == typeSet {
		if ty.Charset != "" && ty.Charset != t.Charset {
			s += " CHARACTER SET " + ty.Charset
		}
		if ty.Collate != "" && ty.Collate != t.Collate {
			s += " COLLATE " + ty.Collate
		}
	}
	if c.Generated != "" {
		kind := "VIRTUAL"
		if c.Stored {
			kind = "STORED"
		}
		s += " GENERATED ALWAYS AS (" + c.Generated + ") " + kind
	}
	if ty.has(flagNotNull) {
		s += " NOT NULL"
	}
	switch {
	case ty.has(flagAutoIncrement):
		s += " AUTO_INCREMENT"
	case c.Generated == "" && !ty.has(flagNoDefault):
		s += c.defaultClause()
	}
	if ty.has(flagOnUpdateNow) {
		s += " ON UPDATE CURRENT_TIMESTAMP" + precisionSuffix(ty)
	}
	if t.AutoRandomBits > 0 && c == t.firstKeyColumn() {
		s += fmt.Sprintf(" /*T![auto_rand] AUTO_RANDOM(%d", t.AutoRandomBits)
		if t.AutoRandomRange != 0 && t.AutoRandomRange != 64 { // 64 bits are the default
			s += fmt.Sprintf(", %d", t.AutoRandomRange)
		}
		s += ") */"
	}
	return s + commentClause(c.Comment)
}

// commentClause is the clause with the comment of a column, an index or a partition.
func commentClause(s string) string {
	if s == "" {
		return ""
	}
	return " COMMENT " + quoteText(s)
}

func precisionSuffix(t *FieldType) string {
	if t.Decimal > 0 {
		return fmt.Sprintf("(%d)", t.Decimal)
	}
	return ""
}

func (c *Column) defaultClause() string {
	ty := &c.Type
	value, hasDefault := c.Default.(string)
	switch {
	case !hasDefault && ty.Tp == typeBit && len(c.DefaultBit) > 0: // handled after the switch
	case !hasDefault && ty.has(flagNotNull):
		return ""
	case !hasDefault && ty.Tp == typeTimestamp:
		return " NULL DEFAULT NULL"
	case !hasDefault:
		return " DEFAULT NULL"
	case c.DefaultIsExpr && strings.HasPrefix(strings.ToLower(value), "nextval("):
		return " DEFAULT " + value // older grammars take no brackets here
	case c.DefaultIsExpr:
		return " DEFAULT (" + value + ")"
	case ty.hasDate() && value == "CURRENT_TIMESTAMP":
		return " DEFAULT CURRENT_TIMESTAMP" + precisionSuffix(ty)
	case ty.hasDate() && value == "CURRENT_DATE":
		return " DEFAULT (CURRENT_DATE)"
	}
	if ty.Tp == typeBit {
		u := uint64(0)
		for _, b := range c.DefaultBit {
			u = u<<8 | uint64(b)
		}
		return " DEFAULT b'" + strconv.FormatUint(u, 2) + "'"
	}
	return " DEFAULT " + quoteText(value)
}

func (t *TableInfo) indexClause(x *Index) string {
	var parts []string
	for _, p := range x.Columns {
		c := t.Columns[p.Offset]
		part := Quote(string(c.Name))
		if c.Hidden { // TiDB indexes an expression through a hidden generated column
			part = "(" + c.Generated + ")"
		} else if p.Length != -1 { // only a prefix of the column
			part += fmt.Sprintf("(%d)", p.Length)
		}
		parts = append(parts, part)
	}
	s := "KEY " + Quote(string(x.Name))
	switch {
	case x.Primary:
		s = "PRIMARY KEY"
	case x.Unique:
		s = "UNIQUE " + s
	}
	s += " (" + strings.Join(parts, ",") + ")"
	if x.Invisible {
		s += " /*!80000 INVISIBLE */"
	}
	s += commentClause(x.Comment)
	if x.Primary && t.IsCommonHandle {
		s += " /*T![clustered_index] CLUSTERED */"
	} else if x.Primary {
		s += " /*T![clustered_index] NONCLUSTERED */"
	}
	if x.Global {
		s += " /*T![global_index] GLOBAL */"
	}
	return s
}

// referenceActions is indexed by ForeignKey.OnDelete and OnUpdate.
var referenceActions = []string{"", "RESTRICT", "CASCADE", "SET NULL", "NO ACTION", "SET DEFAULT"}

func (f *ForeignKey) clause() string {
	table := Quote(string(f.RefTable))
	if f.RefSchema != "" {
		table = Quote(string(f.RefSchema)) + "." + table
	}
	s := "CONSTRAINT " + Quote(string(f.Name)) + " FOREIGN KEY (" + quoteAll(f.Columns) +
		") REFERENCES " + table + " (" + quoteAll(f.RefColumns) + ")"
	if n := f.OnDelete; n > 0 && n < len(referenceActions) {
		s += " ON DELETE " + referenceActions[n]
	}
	if n := f.OnUpdate; n > 0 && n < len(referenceActions) {
		s += " ON UPDATE " + referenceActions[n]
	}
	return s
}

// intervals is indexed by TTL.Unit.
var intervals = []string{"", "MICROSECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH",
	"QUARTER", "YEAR", "SECOND_MICROSECOND", "MINUTE_MICROSECOND", "MINUTE_SECOND",
	"HOUR_MICROSECOND", "HOUR_SECOND", "HOUR_MINUTE", "DAY_MICROSECOND", "DAY_SECOND", "DAY_MINUTE",
	"DAY_HOUR", "YEAR_MONTH"}

func (t *TableInfo) optionsClause(nextAutoID int64) string {
	s := " ENGINE=InnoDB"
	if t.Charset != "" {
		s += " DEFAULT CHARSET=" + t.Charset
	}
	if t.Collate != "" {
		s += " COLLATE=" + t.Collate
	}
	if nextAutoID > 0 && t.hasAutoIncrement() {
		s += fmt.Sprintf(" AUTO_INCREMENT=%d", nextAutoID)
	}
	if nextAutoID > 0 && t.AutoRandomBits > 0 {
		s += fmt.Sprintf(" /*T![auto_rand_base] AUTO_RANDOM_BASE=%d */", nextAutoID)
	}
	if t.AutoIDCache != 0 {
		s += fmt.Sprintf(" /*T![auto_id_cache] AUTO_ID_CACHE=%d */", t.AutoIDCache)
	}
	if t.ShardRowIDBits > 0 {
		s += fmt.Sprintf(" /*T! SHARD_ROW_ID_BITS=%d", t.ShardRowIDBits)
		if t.PreSplitRegions > 0 {
			s += fmt.Sprintf(" PRE_SPLIT_REGIONS=%d", t.PreSplitRegions)
		}
		s += " */"
	}
	if t.AutoRandomBits > 0 && t.PreSplitRegions > 0 {
		s += fmt.Sprintf(" /*T! PRE_SPLIT_REGIONS=%d */", t.PreSplitRegions)
	}
	if t.Comment != "" {
		s += " COMMENT=" + quoteText(t.Comment)
	}
	if ttl := t.TTL; ttl != nil && ttl.Unit > 0 && ttl.Unit < len(intervals) {
		// TTL is switched off, or TiDB would delete old rows while they are loaded.
		column := Quote(string(ttl.Column))
		begin, end := " /*T![ttl] ", " */"
		if strings.Contains(column, "*/") { // it would end the comment
			begin, end = " ", ""
		}
		s += begin + "TTL=" + column + " + INTERVAL " + ttl.Expr + " " + intervals[ttl.Unit] + end +
			" /*T![ttl] TTL_ENABLE='OFF' */"
		if ttl.JobInterval != "" {
			s += " /*T![ttl] TTL_JOB_INTERVAL=" + quoteText(ttl.JobInterval) + " */"
		}
	}
	return s
}

func (t *TableInfo) hasAutoIncrement() bool {
	return slices.ContainsFunc(t.Columns, func(c *Column) bool {
		return c.State == Public && c.Type.has(flagAutoIncrement)
	})
}

// The kinds of partitions.
const (
	byRange = 1
	byHash  = 2
	byList  = 3
	byKey   = 4
)

// partitionClause returns PARTITION BY with the partitions; "" if the table has none.
//
// Source: pingcap/tidb v8.5 pkg/ddl/partition.go (AppendPartitionInfo).
func (t *TableInfo) partitionClause() string {
	p := t.Partition
	if p == nil || !p.Enable || p.Type == 0 { // 0: the table was being partitioned
		return ""
	}
	by := "(" + p.Expr + ")"
	if len(p.Columns) > 0 && !p.ByPrimaryKey {
		by = "(" + quoteAll(p.Columns) + ")"
	}
	switch p.Type {
	case byHash:
		return "\nPARTITION BY HASH " + by + p.hashPartitionsClause()
	case byKey:
		return "\nPARTITION BY KEY " + by + p.hashPartitionsClause()
	}
	kind := "RANGE "
	if p.Type == byList {
		kind = "LIST "
	}
	if len(p.Columns) > 0 {
		kind += "COLUMNS"
	}
	var parts []string
	for _, d := range p.Definitions {
		s := "PARTITION " + Quote(string(d.Name))
		switch {
		case p.Type == byRange:
			s += " VALUES LESS THAN (" + strings.Join(d.LessThan, ",") + ")"
		case len(d.InValues) == 0:
			s += " DEFAULT"
		default:
			var all []string
			for _, in := range d.InValues {
				one := strings.Join(in, ",")
				if len(in) > 1 {
					one = "(" + one + ")"
				}
				all = append(all, one)
			}
			s += " VALUES IN (" + strings.Join(all, ",") + ")"
		}
		parts = append(parts, s+commentClause(d.Comment))
	}
	return "\nPARTITION BY " + kind + by + "\n(" + strings.Join(parts, ",\n ") + ")"
}

// hashPartitionsClause returns the partitions of a hash, with their names unless these are p0, p1
// and so on.
func (p *Partitioning) hashPartitionsClause() string {
	plain := true
	var parts []string
	for i, d := range p.Definitions {
		plain = plain && string(d.Name) == fmt.Sprintf("p%d", i) && d.Comment == ""
		parts = append(parts, "PARTITION "+Quote(string(d.Name))+commentClause(d.Comment))
	}
	if plain {
		return fmt.Sprintf(" PARTITIONS %d", len(p.Definitions))
	}
	return "\n(" + strings.Join(parts, ",\n ") + ")"
}

// ViewTable returns CREATE TABLE for a placeholder with the name and the columns of a view. With
// the placeholder, another view that reads this one can be created first. TiDB Lightning needs it,
// too.
func (t *TableInfo) ViewTable() string {
	var columns []string
	for _, c := range t.Columns {
		columns = append(columns, Quote(string(c.Name))+" int")
	}
	return "CREATE TABLE " + Quote(string(t.Name)) + " (\n  " + strings.Join(columns, ",\n  ") +
		"\n) ENGINE=MyISAM;\n"
}

// CreateView returns the statement that makes a view.
func (t *TableInfo) CreateView() string {
	v := t.View
	var columns []name
	for _, c := range t.Columns {
		columns = append(columns, c.Name)
	}
	pick := func(words []string, i int) string { return words[max(0, min(i, len(words)-1))] }
	s := "CREATE ALGORITHM=" + pick([]string{"UNDEFINED", "MERGE", "TEMPTABLE"}, v.Algorithm)
	if v.Definer != nil {
		s += " DEFINER=" + Quote(v.Definer.Username) + "@" + Quote(v.Definer.Hostname)
	}
	return s + " SQL SECURITY " + pick([]string{"DEFINER", "INVOKER"}, v.Security) + " VIEW " +
		Quote(string(t.Name)) + " (" + quoteAll(columns) + ") AS " + v.Select + ";\n"
}

// CreateSequence returns the statement that makes a sequence. last is the last value that it gave
// out; nil: none.
func (t *TableInfo) CreateSequence(last *int64) string {
	q := t.Sequence
	cache, cycle := "nocache", "nocycle"
	if q.Cache {
		cache = fmt.Sprintf("cache %d", q.CacheSize)
	}
	if q.Cycle {
		cycle = "cycle"
	}
	s := fmt.Sprintf("CREATE SEQUENCE %s start with %d minvalue %d maxvalue %d increment by %d %s %s "+
		"ENGINE=InnoDB", Quote(string(t.Name)), q.Start, q.Min, q.Max, q.Increment, cache, cycle)
	if q.Comment != "" {
		s += " COMMENT=" + quoteText(q.Comment)
	}
	s += ";\n"
	if last != nil {
		s += q.advance(Quote(string(t.Name)), *last)
	}
	return s
}

// The counters of a sequence have the last number that it has reserved, and how often it has passed
// its end.
const SequenceCounter, CycleCounter = "SID", "SequenceCycle"

// advance returns the statements after which a new sequence continues behind last.
//
// Source: pingcap/tidb v8.5 pkg/table/tables/tables.go (SetSequenceVal), pkg/ddl/sequence.go.
func (q *Sequence) advance(name string, last int64) string {
	direction, end := int64(1), q.Max
	if q.Increment < 0 {
		direction, end = -1, q.Min
	}
	restartBehind := func(n int64) string {
		return fmt.Sprintf("ALTER SEQUENCE %s RESTART WITH %d;\n", name, n+direction)
	}
	switch {
	case q.Cycled && q.Cycle: // let it pass its end once
		return restartBehind(end) + "SELECT NEXTVAL(" + name + ");\n" + restartBehind(last)
	case last+direction == q.Start: // it is unused
		return ""
	case last*direction > 0 && last*direction >= q.Start*direction:
		return fmt.Sprintf("SELECT SETVAL(%s,%d);\n", name, last)
	}
	// SETVAL ignores a number that comes before the start, or before 0.
	return restartBehind(last)
}
