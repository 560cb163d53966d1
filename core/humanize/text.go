// Package humanize has the words that all messages share.
package humanize

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Noun returns the form of a noun that fits a number. Both forms are written out, so that irregular
// nouns and verbs come out right: Noun(n, "entry is", "entries are").
func Noun[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// Plural puts a number in front of its Noun.
func Plural[N int | int64 | uint64](n N, one, many string) string {
	return fmt.Sprintf("%d %s", n, Noun(n, one, many))
}

// Number writes a count with separators: "412,380".
func Number[N int | int64 | uint64](n N) string {
	s := strconv.FormatUint(uint64(n), 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Count is Plural with separators.
func Count[N int | int64 | uint64](n N, one, many string) string {
	return Number(n) + " " + Noun(n, one, many)
}

// Hex is the upper-case form that TiKV's logs and tikv-ctl print keys in.
func Hex[B ~string | ~[]byte](b B) string { return mvcc.Hex([]byte(b)) }

// IDs joins ids: "1, 4, 5".
func IDs[ID int64 | uint64](ids []ID) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

// Stores names stores: "store 1", or "stores 1, 4".
func Stores(ids []uint64) string { return listIDs("store", ids) }

// Regions names regions in the same way.
func Regions(ids []uint64) string { return listIDs("region", ids) }

func listIDs(what string, ids []uint64) string {
	return Noun(len(ids), what, what+"s") + " " + IDs(ids)
}

// AndMore ends the text of a list from which n items are left out: "a, b and 12 more".
func AndMore(list string, n int) string {
	if n <= 0 {
		return list
	}
	return fmt.Sprintf("%s and %d more", list, n)
}

// First returns the first items as text. One more element counts the others: "and 12 more".
func First[T any](items []T, most int) (first []string) {
	for i, item := range items {
		if i == most {
			return append(first, strings.TrimSpace(AndMore("", len(items)-most)))
		}
		first = append(first, fmt.Sprint(item))
	}
	return first
}

// List joins the first items, and counts the others: "a, b and 12 more".
func List[T any](items []T, most int) string {
	most = min(most, len(items))
	return AndMore(strings.Join(First(items[:most], most), ", "), len(items)-most)
}

// Bytes prints a size the way TiKV's configuration does.
func Bytes(n uint64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	f, i := float64(n), 0
	for f >= 1024 && i < len(units)-1 {
		f, i = f/1024, i+1
	}
	if f == math.Trunc(f) {
		return fmt.Sprintf("%.0f%s", f, units[i])
	}
	return fmt.Sprintf("%.1f%s", f, units[i])
}

// RoughDuration prints an estimate, such as "about 5 min".
func RoughDuration(d time.Duration) string {
	switch {
	case d > 3*time.Hour:
		return fmt.Sprintf("about %.0f h", d.Hours())
	case d > 2*time.Minute:
		return fmt.Sprintf("about %.0f min", d.Minutes())
	}
	return fmt.Sprintf("about %.0f s", max(d.Seconds(), 1))
}
