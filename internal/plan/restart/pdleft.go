package restart

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// This file describes what is left of a cluster: the stores that stay, the way to a working PD, and
// the highest ids and timestamps in use.

// KeptStore is a store that stays in the cluster. If the input comes from a plan, only the ids are
// set.
type KeptStore struct {
	Dir       string `json:"dir,omitempty"`
	ClusterID uint64 `json:"cluster_id"`
	StoreID   uint64 `json:"store_id"`
	// Moved: last_tikv.toml names another directory.
	Moved bool `json:"moved,omitempty"`
	// MaxID is the highest id of a store, a region or a peer, in the records and the raft logs.
	MaxID pdstate.IDFound `json:"max_id,omitzero"`
	MaxTS pdstate.TSFound `json:"max_ts,omitzero"` // ever written, or removed by a repair
	// Destroyed are the peers that mend or tombstone has destroyed since TiKV last ran.
	Destroyed []DestroyedPeer `json:"-"`
}

// PDRoute is the way to a PD with a majority of members.
type PDRoute string

// The routes.
const (
	PDRouteStart PDRoute = "start" // a majority of members is here
	// the newest member forgets the others
	PDRouteForce   PDRoute = "force-new-cluster"
	PDRouteRecover PDRoute = "pd-recover" // a new PD
	PDRouteUnseen  PDRoute = "unseen"     // PD's directories were not read
)

// Route chooses the way to a PD with a majority of members:
//   - PDRouteUnseen if nobody has looked for PD's directories.
//   - PDRouteRecover if no directory is left, no given member can start (Dead), or the given PD is
//     an empty one.
//   - PDRouteStart if a majority of the members is usable, at their old peer URLs.
//   - PDRouteForce otherwise. Members that were copied to other URLs (PDMoved) need it even with a
//     majority: they would look for each other in the cluster that they come from.
func (in Input) Route() PDRoute {
	p := in.PD
	switch {
	case p == nil && in.PDUnseen:
		return PDRouteUnseen
	case p == nil, p.Dead, in.isNewPD():
		return PDRouteRecover
	case p.Majority() && !in.PDMoved && !in.Location.HasMoved():
		return PDRouteStart
	}
	return PDRouteForce
}

// isNewPD tells whether the directories are those of an empty PD, and not of the cluster's.
func (in Input) isNewPD() bool {
	return in.PD != nil && in.PD.New && len(in.Stores) > 0 &&
		in.Stores[0].ClusterID != in.PD.ClusterID
}

// PDNumber is a number that the steps use, with its source.
type PDNumber struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Time   string `json:"time,omitempty"`
	Source string `json:"source"`
}

// Numbers lists the ids and timestamps from which the steps are computed.
func (in Input) Numbers() []PDNumber {
	var out []PDNumber
	id := func(name string, x pdstate.IDFound) {
		if x.Value != 0 {
			out = append(out, PDNumber{Name: name, Value: fmt.Sprint(x.Value), Source: x.Where})
		}
	}
	ts := func(name string, x pdstate.TSFound) {
		if x.Value != 0 { // a store may hold no row
			out = append(out, PDNumber{name, x.Value.String(), x.Value.RFC3339(), x.Where})
		}
	}
	for _, st := range in.Stores {
		id(fmt.Sprintf("largest id on store %d", st.StoreID), st.MaxID)
		ts(fmt.Sprintf("largest timestamp on store %d", st.StoreID), st.MaxTS)
	}
	id("largest id of the repair", in.MaxID)
	ts("largest timestamp of the repair", in.MaxTS)
	if p := in.PD; p != nil && p.ClusterID != 0 && !in.isNewPD() {
		id("cluster id", pdstate.IDFound{Value: p.ClusterID,
			Where: "/pd/cluster_id in " + p.Newest.Dir})
		id("largest id in PD's records", p.MaxID)
		id("end of PD's block of ids", p.AllocID)
		ts("end of PD's TSO window", p.Window)
	} else if len(in.Stores) > 0 {
		st := in.Stores[0]
		id("cluster id", pdstate.IDFound{Value: st.ClusterID, Where: fmt.Sprintf("the identity of store %d in %s",
			st.StoreID, st.Dir)})
	}
	return out
}
