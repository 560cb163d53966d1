package humanize

import (
	"strings"
	"testing"
)

func TestShortenedLists(t *testing.T) {
	for n, want := range []string{"|", "1|1", "1, 2|1;2", "1, 2 and 1 more|1;2;and 1 more"} {
		items := []int{1, 2, 3}[:n]
		if got := List(items, 2) + "|" + strings.Join(First(items, 2), ";"); got != want {
			t.Errorf("%d items: got %q, want %q", n, got, want)
		}
	}
}
