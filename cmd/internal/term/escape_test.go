package term

import (
	"fmt"
	"strings"
	"testing"
)

// escape tests eight bytes at once, so each byte is tried at each place.
func TestEscapeFindsEachByte(t *testing.T) {
	for c := range 256 {
		char := string([]byte{byte(c)})
		want := char
		if c == 0x7f {
			want = `\u007f`
		} else if c < ' ' || c > '~' {
			want = fmt.Sprintf(`\x%02x`, c)
		}
		for at := range 17 {
			before, after := strings.Repeat("~", at), strings.Repeat(" ", 16-at)
			if got := escape(before + char + after); got != before+want+after {
				t.Fatalf("byte %#x at %d: %q", c, at, got)
			}
		}
	}
}
