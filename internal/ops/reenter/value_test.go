package reenter

import (
	"regexp"
	"testing"

	"github.com/tidwall/gjson"
)

func TestValuesOfFileAndServer(t *testing.T) {
	for _, c := range []struct {
		kind
		file, same, other string
	}{
		{exactKind, "-0.50", "-000.5", "0.5"},
		{exactKind, "100", "100.00", "1"},
		{floatKind, "87.65432", "87.65431976318359", "87.6543"},
		{doubleKind, "1e-300", "0.1e-299", "0"},
		{bitKind, "\x01", "\x00\x01", "\x01\x00"},
		{timestampKind, "2026-01-01 00:00:10.500+00:00", "2026-01-01 00:00:10.5",
			"2026-01-01 00:00:10"},
		{jsonKind, `{"aa": 1e20, "b": [9007199254740993]}`,
			`{"b": [9007199254740993], "aa": 100000000000000000000.0}`,
			`{"aa": 1e20, "b": [9007199254740992]}`},
		{longTextKind, `{"price": 7.0}`, `{"price": 7}`, `{"price": 7} and more`},
		{stringKind, "", "", " "},
	} {
		of := func(s string) string { return c.canonical(value{text, s}) }
		if of(c.file) != of(c.same) || of(c.file) == of(c.other) ||
			of(c.file) == c.canonical(value{form: null}) {
			t.Errorf("%q", c.file)
		}
	}
}

var oneLiteral = regexp.MustCompile(
	`^(NULL|-?[0-9.]+(e[-+][0-9]+)?|(CAST\()?(x'[0-9a-f]*'|'([^'\\]|\\.)*')( AS JSON\))?)$`)

// No content of a file panics, or becomes more than a literal.
func FuzzLine(f *testing.F) {
	f.Add(`{"commit_ts":"2","transaction":"1","change":"put","key_decoded":{"kind":"row"},` +
		`"before":null,"row":{"a":"-1.5","b":{"hex":"27"},"c":"\\'; --","d":null,"e":"1e999"}}`)
	f.Add("{\"row\":{\"a\":\"\xff'\"}}") // text that is not UTF-8 becomes hex
	f.Fuzz(func(t *testing.T, text string) {
		parseOptions(text)
		l, _ := parseLine(text)
		l.row.ForEach(func(_, field gjson.Result) bool {
			v, _ := parseValue(field)
			for k := otherKind; k <= longTextKind; k++ {
				k.canonical(v)
				if sql, ok := k.literal(v); ok && !oneLiteral.MatchString(sql) {
					t.Errorf("kind %d: %s", k, sql)
				}
			}
			return true
		})
	})
}
