package masterkey

import (
	"bytes"
	"encoding/hex"
	"testing"
)

func TestKeyForms(t *testing.T) {
	key := append([]byte("\xff\xfe"), bytes.Repeat([]byte{7}, 30)...) // begins as UTF-16 does
	text := hex.EncodeToString(key) + "\r\n"
	wide := []byte("\xff\xfe")
	for _, c := range []byte(text) {
		wide = append(wide, c, 0)
	}
	for _, form := range [][]byte{key, []byte(text), []byte("\ufeff" + text), wide} {
		if got, ok := parseKey(form); !ok || !bytes.Equal(got, key) {
			t.Errorf("%q: %X, %t", form, got, ok)
		}
	}
}
