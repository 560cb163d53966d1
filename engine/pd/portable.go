package pd

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/regionmeta"
	"github.com/tikv-repair/tikv-repair/pdstate"
)

// Portable is the result of Read in a form that survives JSON, for another host.
type Portable struct {
	Knowledge *Knowledge
	Tilings   []regionmeta.Tiling
	Resolved  []Timestamp
	// Faults are those of the error. See FaultsOf.
	Faults []pdstate.Fault
	Error  *base.Portable
}

// Pack takes the results of Read.
func Pack(k *Knowledge, err error) Portable {
	if err != nil {
		return Portable{Faults: FaultsOf(err), Error: base.Pack(err)}
	}
	return Portable{Knowledge: k, Tilings: k.Tilings, Resolved: k.resolved}
}

// Unpack returns the results of Read, with HOST:DIR as the directory of the member and its faults.
// locate adds the host to a path.
func (p Portable) Unpack(host string, locate func(string) string) (*Knowledge, error) {
	k, faults := p.Knowledge, p.Faults
	if k != nil {
		k.Dir, k.Tilings, k.resolved, faults = locate(k.Dir), p.Tilings, p.Resolved, k.Faults
	}
	for i := range faults {
		faults[i].Dir = locate(faults[i].Dir)
	}
	if e := p.Error; e != nil {
		e.Text, e.Path, e.Next = host+": "+e.Text, locate(e.Path), e.Next.MapDirs(locate)
		return nil, &unreadable{e.Unpack(), faults}
	}
	return k, nil
}
