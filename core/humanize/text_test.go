package humanize

import "testing"

func TestPlural(t *testing.T) {
	for _, c := range []struct {
		n    int
		want string
	}{{0, "0 log entries"}, {1, "1 log entry"}, {2, "2 log entries"}, {-1, "-1 log entries"}} {
		if got := Plural(c.n, "log entry", "log entries"); got != c.want {
			t.Errorf("Plural(%d) = %q, want %q", c.n, got, c.want)
		}
	}
	if got := Plural(uint64(1), "region changes", "regions change"); got != "1 region changes" {
		t.Errorf("Plural with a verb = %q", got)
	}
}

func TestHex(t *testing.T) {
	if got := Hex("\x00z\xff") + Hex([]byte{0xAB}); got != "007AFFAB" {
		t.Errorf("Hex = %q", got)
	}
}
