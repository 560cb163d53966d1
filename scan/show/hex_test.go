package show

import (
	"bytes"
	"testing"

	"github.com/tikv-repair/tikv-repair/plan/text"
)

func TestHexForms(t *testing.T) {
	if b, err := ParseBytes(" 0x7aFf "); err != nil || !bytes.Equal(b, []byte{0x7A, 0xFF}) {
		t.Errorf("%X, %v", b, err)
	}
	if b, err := ParseBytes("[116, 128,0]"); err != nil || !bytes.Equal(b, []byte{116, 128, 0}) {
		t.Errorf("%X, %v", b, err)
	}
	for _, bad := range []string{"[116, 128", "[]", "[256]", "[1 2]"} {
		if b, err := ParseBytes(bad); err == nil {
			t.Errorf("%s: %X", bad, b)
		}
	}
}

// Logs of TiKV print keys raw, encoded, and encoded with a timestamp.
func TestParseUserKey(t *testing.T) {
	const raw = "748000000000000053" + "5F72" + "8000000000000005"
	const encoded = "7480000000000000FF535F728000000000FF0000050000000000FA"
	for _, s := range []string{raw, encoded, encoded + "F9780E45B25BFFF5", "7A" + encoded} {
		if b, err := ParseUserKey(s); err != nil || text.Hex(b) != raw {
			t.Errorf("%s: %X, %v", s, b, err)
		}
	}
}
