// Package humanize has the words that all messages share.
package humanize

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Plural puts a number in front of its noun. Both forms are written out, so that irregular nouns
// and verbs come out right: Plural(n, "entry is", "entries are").
func Plural[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		many = one
	}
	return fmt.Sprintf("%d %s", n, many)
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
	if n == 1 {
		many = one
	}
	return Number(n) + " " + many
}

// Hex is the upper-case form that TiKV's logs and tikv-ctl print keys in.
func Hex[B ~string | ~[]byte](b B) string { return fmt.Sprintf("%X", []byte(b)) }

// IDs joins ids: "1, 4, 5".
func IDs[ID int64 | uint64](ids []ID) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

// Stores names stores: "store 1", or "stores 1, 4".
func Stores(ids []uint64) string { return listIDs("store", ids) }

// Regions names regions in the same way.
func Regions(ids []uint64) string { return listIDs("region", ids) }

func listIDs(what string, ids []uint64) string {
	if len(ids) != 1 {
		what += "s"
	}
	return what + " " + IDs(ids)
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
