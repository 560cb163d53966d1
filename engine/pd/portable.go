package pd

import (
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
)

// Portable is the result of Read in a form that survives JSON, for another host.
type Portable struct {
	Knowledge *MemberState
	// Tilings and Resolved are the fields of MemberState that its JSON leaves out.
	Tilings  []regionmeta.Tiling
	Resolved []Timestamp
	// Faults is set if Read has failed. It has the damage that FaultsOf finds in the error.
	Faults []pdstate.Fault
}

// Pack takes the results of Read. The error travels beside the Portable.
func Pack(k *MemberState, err error) Portable {
	if err != nil {
		return Portable{Faults: FaultsOf(err)}
	}
	return Portable{Knowledge: k, Tilings: k.Tilings, Resolved: k.resolved}
}

// MapDirs replaces the directory of the member and of its faults, for example by HOST:DIR.
func (p Portable) MapDirs(to func(dir string) string) {
	faults := p.Faults
	if k := p.Knowledge; k != nil {
		k.Dir, faults = to(k.Dir), k.Faults
	}
	for i := range faults {
		faults[i].Dir = to(faults[i].Dir)
	}
}

// Unpack returns the results of Read. err is the error that has come with p.
func (p Portable) Unpack(err error) (*MemberState, error) {
	if err != nil {
		return nil, &unreadableError{err, p.Faults}
	}
	k := p.Knowledge
	k.Tilings, k.resolved = p.Tilings, p.Resolved
	return k, nil
}
