// Package text has the words that all messages share.
package text

import (
	"fmt"
	"strings"
)

// Plural puts a number in front of its noun. Both forms are written out, so that irregular nouns
// and verbs come out right: Plural(n, "entry is", "entries are").
func Plural[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		many = one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Hex is the upper-case form that TiKV's logs and tikv-ctl print keys in.
func Hex[B ~string | ~[]byte](b B) string { return fmt.Sprintf("%X", []byte(b)) }

// IDs joins ids: "1, 4, 5".
func IDs[ID int64 | uint64](ids []ID) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

// Stores names stores: "store 1", or "stores 1, 4".
func Stores(ids []uint64) string { return named("store", ids) }

// Regions names regions in the same way.
func Regions(ids []uint64) string { return named("region", ids) }

func named(what string, ids []uint64) string {
	if len(ids) != 1 {
		what += "s"
	}
	return what + " " + IDs(ids)
}
