package heal

import (
	"maps"
	"slices"
)

// Paths returns the damaged SSTs. No problem names those of which all records can be read.
func (h *Healing) Paths() (out []string) {
	for _, n := range slices.Sorted(maps.Keys(h.SSTs)) {
		out = append(out, h.Store.DB.TablePath(n))
	}
	return out
}
