package masterkey

import (
	"bytes"
	"encoding/hex"
	"strings"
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

func TestInvisibleCharacterInKey(t *testing.T) {
	text := strings.Repeat("ab", 32)
	if got := describeBadKey([]byte(text + "\u200b\n")); !strings.Contains(got, "U+200B") ||
		strings.Contains(got, "abab") {
		t.Error(got)
	}
	if got := describeBadKey([]byte("\ufeff" + text[1:] + "\r\n")); strings.Contains(got, "line") {
		t.Error(got)
	}
}
