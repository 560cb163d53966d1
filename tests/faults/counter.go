package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// After the prefix "hot:", one row of a life is a counter with over a thousand versions. Most
// faults aim at it. Most timestamps are those of its commits, so the safe point, T and the end of a
// lagging replica usually fall between its versions.

const (
	hotPrefix = "hot:"
	// leastCounted is more than the program reads or sends of a row at once.
	leastCounted = 1100
)

// count logs the transactions of the counter. Some also write another row, which is the primary key
// in half of them. Some write a long value, or delete the counter.
func (l *life) count(r *rand.Rand) {
	defer func(pace time.Duration) { l.pace = pace }(l.pace)
	l.pace = 2 * time.Millisecond
	counter := l.hot[0]
	for i := range leastCounted + r.IntN(200) {
		writes := []rowWrite{{counter, fmt.Sprint("count ", i)}}
		switch r.IntN(40) {
		case 0:
			writes[0].value = ""
		case 1:
			writes[0].value = strings.Repeat(writes[0].value, 40)
		}
		if other := choose(r, l.hot); other != counter && oneIn(r, 8) {
			writes = slices.Insert(writes, r.IntN(2), rowWrite{other, fmt.Sprint("with ", i)})
		}
		l.transact(slices.DeleteFunc(writes,
			func(w rowWrite) bool { return l.isDropped(w.row, l.now) }))
	}
}
