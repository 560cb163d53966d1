package humanize

import (
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Between returns the time from one timestamp to a later one: "9.7s", "18m9s", "3 days".
func Between(from, to mvcc.TS) string {
	ms := max(0, to.Physical()-from.Physical())
	if days := ms / (24 * time.Hour).Milliseconds(); days > 1 {
		return Count(days, "day", "days")
	}
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d >= time.Minute:
		d = d.Round(time.Second)
	case d >= time.Second:
		d = d.Round(100 * time.Millisecond)
	}
	return d.String()
}
