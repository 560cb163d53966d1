package undo

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// The undo files of a store record the places of all stores of its repair, as the repair reached
// them. An undo may be typed on another machine, where the same names mean other directories. This
// file translates them. For example:
//
//	recorded       undo is given   undo looks at
//	h:/a  k:/b     h:/a            h:/a  k:/b
//	/a    /b       /a              /a    /b
//	/a    /b       h:/a            h:/a  h:/b
//	/a    k:/b     /a              /a, and k:/b if /a is still on the same machine
//	/a    /b       /copy           nothing

// otherPlaces translates d.Places, the recorded places, for the control host of the undo.
func (d *groupDir) otherPlaces() (places []string) {
	given := transport.Parse(d.Dir())
	if given.Remote() && slices.Contains(d.Places, d.Dir()) {
		// The repair has reached d by the same HOST:DIR, so take the other names unchanged, too.
		return d.Places
	}
	if !slices.Contains(d.Places, given.Dir) {
		return nil // d may be a copy, and the other stores belong to the original
	}
	// d is recorded without a host, so the repair was typed on the machine of d.
	for _, recorded := range d.Places {
		switch {
		case transport.Parse(recorded).Remote():
			if d.SameHost { // d is still on the machine on which it was repaired
				places = append(places, recorded)
			}
		case given.Remote():
			places = append(places, given.Path(recorded)) // adds the host of d
		default:
			places = append(places, recorded)
		}
	}
	return places
}

// recordedStores returns the places of the stores of a repair, from its undo files t. It returns
// nil if the undo files have no readable list of them.
func recordedStores(t *journal.Tx) []string {
	var r anyRecord
	if err := t.Plan(&r); err != nil || r.Preview == nil {
		return nil
	}
	return slices.DeleteFunc(r.Preview.Dirs,
		func(dir string) bool { return slices.Contains(r.Preview.PDDirs, dir) })
}
