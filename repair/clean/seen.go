package clean

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Seen is what the clean of one directory needs to know of another one.
type Seen struct {
	Dir      string
	PD       bool
	MemberID uint64 // in etcd; 0: unknown

	ClusterID, StoreID uint64
	Epochs             map[uint64]raftstate.Epoch // of the live regions
	Unread             string                     // why the store cannot be opened
}

// See reads a directory for Options.Elsewhere.
func See(fs base.FS, dir string, o Options) (Seen, error) {
	c, err := open(fs, dir, &o)
	if err != nil {
		return Seen{}, err
	}
	defer c.locks.Close()
	if err := c.read(); err != nil {
		return Seen{}, err
	}
	return c.seen()
}

func (c *target) seen() (Seen, error) {
	out := Seen{Dir: c.dir, PD: c.store == nil}
	if c.known != nil {
		out.MemberID = c.known.Etcd.MemberID
	}
	if out.PD {
		return out, nil
	}
	s, err := scan.OpenLocked(c.fs, c.store, scan.Options{Overrides: c.o.Overrides, NoRaft: true})
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrUnsupported) {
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
