package base

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

func TestDecodeJoinedJSON(t *testing.T) {
	const value = "{\"a\": [\"}\ufeff{\\\"\\\\\", \"表😀\"]}"
	wide := func(order binary.AppendByteOrder, mark string) func(string) string {
		return func(s string) string {
			var b []byte
			for _, unit := range utf16.Encode([]rune(mark + s)) {
				b = order.AppendUint16(b, unit)
			}
			return string(b)
		}
	}
	savers := []func(string) string{
		func(s string) string { return s }, func(s string) string { return "\ufeff" + s },
		wide(binary.LittleEndian, "\ufeff"), wide(binary.BigEndian, "\ufeff"),
		wide(binary.LittleEndian, ""),
	}
	same := func(in, want string) {
		t.Helper()
		r, err := DecodeJSON(iotest.OneByteReader(strings.NewReader(in)))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v", in, got, err)
		}
	}
	for _, end := range []string{"", "\n", "\r\n"} {
		for _, first := range savers {
			for _, second := range savers {
				same(first(value+end)+second(value+end)+"\x1a", value+end+value+end)
			}
		}
	}
	for _, damaged := range []string{"{\"a\":1\x003}", "{\"a\":1\ufeff3}", "\x00\x00\x00"} {
		same(damaged, damaged)
	}
}
