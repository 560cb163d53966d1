package describe

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

func TestHexForms(t *testing.T) {
	if b, err := ParseKey(" 0x7aFf "); err != nil || !bytes.Equal(b, []byte{0x7A, 0xFF}) {
		t.Errorf("%X, %v", b, err)
	}
	if b, err := ParseKey("[116, 128,0]"); err != nil || !bytes.Equal(b, []byte{116, 128, 0}) {
		t.Errorf("%X, %v", b, err)
	}
	for _, bad := range []string{"[116, 128", "[]", "[256]", "[1;2]"} {
		if b, err := ParseKey(bad); err == nil {
			t.Errorf("%s: %X", bad, b)
		}
	}
}

// Logs of TiKV print keys raw, encoded, and encoded with a timestamp.
func TestParseUserKey(t *testing.T) {
	const raw = "748000000000000053" + "5F72" + "8000000000000005"
	const encoded = "7480000000000000FF535F728000000000FF0000050000000000FA"
	for _, s := range []string{raw, encoded, encoded + "F9780E45B25BFFF5", "7A" + encoded} {
		if b, err := ParseUserKey(s); err != nil || humanize.Hex(b) != raw {
			t.Errorf("%s: %X, %v", s, b, err)
		}
	}
}

func TestPrintedKeys(t *testing.T) {
	const table, row = "748000000000000046", "7480000000000000465F728000000000000064"
	for in, want := range map[string]string{
		"[key=" + row + "]":                     row,
		"[key=‹" + row + "›]":                   row,
		`"start_key": "` + row + `",`:           row,
		`start_key: "t\200"`:                    "7480",
		"key: [116, 128]":                       "7480",
		"t_70_r_100":                            row,
		"t_70_r_-1":                             table + "5F727FFFFFFFFFFFFFFF",
		"t_70_r_18446744073709551615":           table + "5F727FFFFFFFFFFFFFFF",
		"t_70_r_18446744073709551616":           "one complete key",
		"t_70_i_18446744073709551615":           "one complete key",
		"t_70_r_038000":                         table + "5F72038000",
		"t_70_r":                                table + "5F72",
		"t_70_":                                 table,
		"t_70_5f72":                             table + "5F72",
		"t_70_i_1_":                             table + "5F698000000000000001",
		"t_70_i_1_0380":                         table + "5F6980000000000000010380",
		"table 70 row 100":                      row,
		"key={tableID=70, handle=100}":          row,
		"tableID=70, tableName=a.b, handle=100": row,
		`"user1"`:                               "7573657231",
		`mykey:\001`:                            "6D796B65793A01",
		"zab":                                   "7A6162",
		"user1":                                 "in double quotes",
		"748":                                   "digits is odd",
		`"` + row + `O"`:                        "is not hex",
		"[key=?]":                               "redact-info-log",
		"t_70_r_99999999999999999999":           "one complete key",
		"key: " + row + ", primary: " + row:     "one complete key",
		`key:"t\200\000" primary:"t\200\000"`:   "one complete key",
		`"t\200\000" lock_ttl:3000`:             "one complete key",
		`{"id":7,"table_id":"70"}`:              "one complete key",
		"handle: 7":                             "one complete key",
		"{tableID=70, handle={a, 1}}":           "originalKey",
		`[key="t\ufffd\u0000"]`:                 "U+FFFD",
		`"user:1234"`:                           "757365723A31323334",
		"user:1234":                             "in double quotes",
		`"a"`:                                   "61",
		"table 70 row 100 (shop.orders)":        row,
	} {
		b, err := ParseKey(in)
		if err == nil && humanize.Hex(b) != want || err != nil &&
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %X, %v, want %s", in, b, err, want)
		}
	}
}

// A key that was read comes back from hex, and the names of a row give its key.
func FuzzParseKey(f *testing.F) {
	for _, seed := range []string{`zt\200\000\xfF\n\\`, "t_70_i_1_03", `key: "a"`, "[1, 2]"} {
		f.Add(seed, uint32(70), int64(-100))
	}
	f.Fuzz(func(t *testing.T, in string, table uint32, handle int64) {
		if b, err := ParseKey(in); err == nil {
			if again, err := ParseKey(humanize.Hex(b)); err != nil || !bytes.Equal(again, b) {
				t.Errorf("%q is %X, which is read as %X, %v", in, b, again, err)
			}
		}
		key := TableRowKey(int64(table), handle)
		for _, name := range []string{fmt.Sprintf("t_%d_r_%d", table, handle),
			fmt.Sprintf("t_%d_r_%d", table, uint64(handle)),
			fmt.Sprintf("{tableID=%d, handle=%d}", table, uint64(handle)),
			mvcc.DescribeUserKey(key).String(), mvcc.DescribeUserKey(key).AsUnsigned().String()} {
			if b, err := ParseKey(name); err != nil || !bytes.Equal(b, key) {
				t.Errorf("%s: %X, %v", name, b, err)
			}
		}
	})
}
