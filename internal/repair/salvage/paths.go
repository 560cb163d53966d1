package salvage

import (
	"maps"
	"slices"
)

// Paths returns the paths of the SSTs that the healing writes again. This includes SSTs that no
// problem names, because all their records can be read.
func (h *Plan) Paths() (out []string) {
	for _, n := range slices.Sorted(maps.Keys(h.SSTs)) {
		out = append(out, h.Store.DB.TablePath(n))
	}
	return out
}
