package region

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Elsewhere reads, for mend, the directories of PD and of other stores that are on other hosts.
type Elsewhere interface {
	Has(place string) bool
	PD(dir string) (*PDRecords, error)
	Report(place string, in *plan.Input) error
}

// PDRecords is what mend takes from PD.
type PDRecords struct {
	ClusterID uint64
	// Regions are the live regions; HasRegions is false if PD has no region-meta.
	Regions    []raftstate.Region
	HasRegions bool
}

// ReadPD reads the data directory of a stopped PD.
func ReadPD(fs base.FS, dir string) (*PDRecords, error) {
	k, err := pd.Read(fs, dir)
	if err != nil {
		return nil, err
	}
	r := &PDRecords{ClusterID: k.ClusterID.Value, HasRegions: len(k.Tilings) > 0}
	if r.HasRegions {
		r.Regions = k.Tilings[0].Live
	}
	return r, nil
}
