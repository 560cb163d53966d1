package progress

import (
	"testing"
	"time"
)

func TestLeft(t *testing.T) {
	at := func(done, left int64) Work { return Work{done, left, true, 10 * time.Second} }
	for name, c := range map[string]struct {
		hosts map[string][]Work
		want  time.Duration // 0: unknown
	}{
		"no forecast":         {map[string][]Work{"": {{Done: 5, Since: time.Second}}}, 0},
		"one store":           {map[string][]Work{"": {at(10, 30)}}, 30 * time.Second},
		"one machine":         {map[string][]Work{"": {at(10, 0), at(0, 10)}}, 10 * time.Second},
		"one is not open yet": {map[string][]Work{"": {at(10, 10), {}}}, 30 * time.Second},
		"hosts side by side": {map[string][]Work{"a": {at(10, 10)}, "b": {at(10, 10)}},
			10 * time.Second},
		"a slow host decides": {map[string][]Work{"a": {at(90, 10)}, "b": {at(20, 80)}},
			40 * time.Second},
		"a small store has waited": {map[string][]Work{"a": {at(100, 50)}, "b": {at(1, 10)}},
			5 * time.Second},
	} {
		if got, ok := Left(c.hosts); got != c.want || ok != (c.want > 0) {
			t.Errorf("%s: %s, %t; want %s", name, got, ok, c.want)
		}
	}
}
