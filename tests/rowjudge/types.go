package rowjudge

import (
	"slices"
	"strings"
)

// Type is a type of column, with values that all differ.
type Type struct {
	Name   string
	Values []string
	Added  string // a default for ADD COLUMN
}

func typeOf(name, added, values string) Type {
	return Type{name, append(strings.Split(values, " | "), "NULL"), added}
}

// Types has the values that are easy to get wrong.
var Types = []Type{
	typeOf("bigint unsigned", "7", "0 | 18446744073709551615 | 9223372036854775808"),
	typeOf("mediumint", "'1.6'", "-8388608 | 0 | 65536"),
	typeOf("float", "0.1", "0.1 | 1e-45 | 3.402823466e38 | 16777217 | 7.038530691851209e-26"),
	typeOf("double", "1e20", "0.1 | 5e-324 | -1.7976931348623157e308"),
	typeOf("double(12,0)", "2.6", "2.6 | -7 | 0"),
	typeOf("decimal(40,20)", "1.005", "0 | -0.00000000000000000001 | 99999999999999999999.5"),
	typeOf("bit(13)", "300", "0 | 49 | 8191"),
	typeOf("year", "5", "0 | 1901 | 2000"),
	typeOf("date", "(CURRENT_DATE)", "'0000-00-00' | '2023-02-31' | '2023-05-00' | '9999-12-31'"),
	typeOf("datetime(3)", "CURRENT_TIMESTAMP(3)", "'0000-00-00' | '2024-03-31 02:30:00.5'"),
	typeOf("timestamp(6) NULL", "'2021-01-02 03:04:05'",
		"'0000-00-00' | '2024-10-27 00:17:00.25+00:00' | '2038-01-19 03:14:07+00:00'"),
	typeOf("time(2)", "1234", "'-838:59:59' | '-00:00:00.01' | 0"),
	typeOf("varchar(30) COLLATE utf8mb4_general_ci", "'CURRENT_DATE'",
		`'ann' | 'ANN' | 'ann ' | '' | '\\N' | '😀*/;\'"\0\r\n'`),
	typeOf("varchar(9) CHARSET gbk", "'山'", "'ann' | 'ANN' | '河流'"),
	typeOf("varchar(9) CHARSET latin1", "'x'", "'a' | 'a ' | 'é' | x'e9ff41'"),
	typeOf("binary(3)", "'x'", "'' | x'ff00' | x'5c4e'"),
	typeOf("blob", "NULL", "'' | x'00ff0d0a225c27fe801a'"),
	typeOf("enum('a','','it''s')", "''", "0 | 1 | 2 | 3"),
	typeOf("enum('2','','0')", "'0'", "0 | 1 | 2 | 3"),
	typeOf("set('','x','y')", "'y'", "0 | 1 | 3 | 6"),
	typeOf("json", "NULL", `'null' | '{"a":[1,1.0,1e20,"*/"]}' | '"2024-03-17"'`),
	typeOf("json", "NULL", `'"2024-03-17"' | CAST(DATE'2024-03-17' AS JSON) | `+
		`JSON_OBJECT('*/ \'é', JSON_ARRAY(TIME'-17:00:01', x'ff00', CAST(5 AS unsigned))) | `+
		`JSON_OBJECT('at', TIMESTAMP'2024-03-17 01:02:03.5', '', CAST('a' AS binary(2)))`),
	typeOf("vector", "NULL", "'[]' | '[0.1,-17]' | '[1e-40,1e30]'"),
}

var (
	// Zones are those in which applications write.
	Zones = []string{"+08:00", "Europe/Berlin", "-03:30", "+00:00", "America/New_York"}
	// Moments are local times near midnight, and in the hours that two of the Zones repeat.
	Moments = []string{"'2024-05-17 00:30:00'", "'2024-01-17 23:30:00'", "'2024-10-27 02:17:00'",
		"'2024-11-03 01:17:00'", "NULL"}
)

// moreTypes has further collations, and JSON as TiDB prints it. MariaDB keeps the text of JSON.
var moreTypes = []Type{
	typeOf("char(5) COLLATE utf8mb4_unicode_ci", "'é'", "'ss' | 'ß' | 'e' | 'É' | ''"),
	typeOf("varchar(9) COLLATE utf8_general_ci", "'?'", "'a' | 'Ä' | '?' | '河'"),
	typeOf("varchar(9) CHARSET ascii", "''", `'a' | 'A' | '%_\\'`),
	typeOf("text", "NULL", "'' | 'a ' | REPEAT('é😀', 99)"),
	typeOf("varbinary(9)", "'x'", "'' | 'a' | 'a ' | x'6100' | x'c328'"),
	typeOf("json", "NULL", `'null' | '{"a": [1, 1.0, "*/é"], "b": true}' | '"2024-03-17"'`),
}

// modifications are the changes of MODIFY COLUMN.
var modifications = []struct {
	from, to Type
	// rewrites: TiDB gives the column a new id, and writes all rows again.
	rewrites bool
}{
	{typeOf("int", "1", "0 | -7 | 9"), typeOf("bigint", "", "0 | 9 | 4294967296"), false},
	{typeOf("varchar(3)", "'a'", "'a' | 'abc'"), typeOf("varchar(9)", "", "'a' | 'abcdef'"), false},
	{typeOf("smallint", "1", "0 | 7"), typeOf("varchar(8)", "", "'7' | '07' | 'x'"), true},
	{typeOf("decimal(9,2)", "1", "0 | 1.5"), typeOf("decimal(11,4)", "", "1.5 | 0.0049"), true},
	{typeOf("decimal(9,4)", "1", "0.0049 | 1.5"), typeOf("decimal(7,2)", "", "0 | 2.25"), true},
	{typeOf("datetime", "NULL", "'2026-12-31 23:59:59'"),
		typeOf("datetime(2)", "", "'2026-12-31 23:59:59.6' | '2020-01-01'"), true},
}

// dialect says what a server, and the source of its stores, can do.
type dialect struct {
	isTiDB bool
	// isReal: TiKV has the rows. Otherwise the judge encodes them from their text.
	isReal bool
}

func (d dialect) types() []Type {
	return append(slices.DeleteFunc(slices.Clone(Types), func(t Type) bool {
		return t.Name == "vector" && !d.isTiDB || t.Name == "json" && !d.isReal
	}), moreTypes...)
}

// zone returns an offset in place of a name that MariaDB does not know without its tables of zones.
func (d dialect) zone(name string) string {
	if strings.Contains(name, "/") && !d.isTiDB {
		return "-05:00"
	}
	return name
}

// is tells whether the name of the type has one of some words.
func (t Type) is(words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(t.Name, w) })
}
