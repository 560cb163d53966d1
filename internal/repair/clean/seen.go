package clean

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Seen is a summary of one directory, of a store or of a PD member.
//
// clean needs facts from all given directories. It compares PD's region cache (region-meta) with
// the epochs on the stores, and names the members of PD that were not given. But each host can read
// only its own directories. So the control host collects a Seen of each directory, and passes them
// to the others in Options.Elsewhere.
type Seen struct {
	Dir      string
	PD       bool
	MemberID uint64 // in etcd; 0: unknown

	// The remaining fields are set only for a store.
	ClusterID, StoreID uint64
	Epochs             map[uint64]raftstate.Epoch // of the live regions, by region id
	Unread             string                     // why the store cannot be opened
}

// See locks a directory, reads its summary, and unlocks it.
func See(fs fsys.FS, dir string, o Options) (Seen, error) {
	c, err := open(fs, dir, &o)
	if err != nil {
		return Seen{}, err
	}
	defer c.locks.Close()
	if err := c.readPD(); err != nil {
		return Seen{}, err
	}
	return c.summarize()
}

// summarize returns the etcd member id of a PD, or the ids and region epochs of a store. If the
// store is damaged or unsupported, it sets Seen.Unread and returns no error.
func (c *target) summarize() (Seen, error) {
	out := Seen{Dir: c.dir, PD: c.store == nil}
	if c.known != nil { // readPD has found readable data of PD
		out.MemberID = c.known.Etcd.MemberID
	}
	if out.PD {
		return out, nil
	}
	s, err := scan.OpenLocked(c.fs, c.store, scan.Options{Overrides: c.o.Overrides, NoRaft: true})
	if errors.Is(err, errs.ErrCorrupt) || errors.Is(err, errs.ErrUnsupported) {
		out.Unread = err.Error()
		return out, nil
	}
	if err != nil {
		return out, err
	}
	out.ClusterID, out.StoreID = s.Ident.ClusterID, s.Ident.StoreID
	out.Epochs = map[uint64]raftstate.Epoch{}
	for _, r := range s.Regions {
		if r.Live() {
			out.Epochs[r.ID] = r.State.Region.Epoch
		}
	}
	return out, s.Close()
}
