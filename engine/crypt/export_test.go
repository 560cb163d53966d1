package crypt

import (
	"slices"
	"strings"
)

// Entries lists all files, sorted by path.
func (d *Dict) Entries() []Entry {
	out := make([]Entry, 0, len(d.files))
	for _, e := range d.files {
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b Entry) int { return strings.Compare(a.Path, b.Path) })
	return out
}

// Change is change.
var Change = encodeRecord
