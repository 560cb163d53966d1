package describe

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
)

// PD has the data of one stopped PD cluster, from the directories of one or several members.
type PD struct {
	Kind       string            `json:"kind"` // pd
	Members    []*pd.MemberState `json:"members"`
	Comparison pd.Comparison     `json:"comparison"`
	Evidence   *PDEvidence       `json:"-"`
	Recovery   PDRecovery        `json:"recovery"`
}

// PDRecovery explains what the replication state means for the surviving stores.
type PDRecovery struct {
	Verdict string   `json:"verdict"` // PDComplete, PDConsistentAt, PDUnknown, PDNoDR
	Words   []string `json:"words"`
	Next    string   `json:"next,omitempty"`
}

// The verdicts of a PDRecovery.
const (
	PDNoDR         = "no-dr"         // DR Auto-Sync is not on
	PDComplete     = "complete"      // a surviving site has all data
	PDConsistentAt = "consistent-at" // the data is consistent at min-resolved-ts only
	PDUnknown      = "unknown"       // the PD directories do not show it
)

// PDEvidence is what a repair takes from PD.
type PDEvidence = pd.Evidence

// IsPD reports whether dir looks like a PD data directory, or like a part of one.
func IsPD(fs fsys.FS, dir string) bool { return pd.Is(fs, dir) || pd.Inside(fs, dir) }

// GroupPD groups members by cluster, in the given order. Members with different etcd clusters are
// in different groups, even if PD's cluster id is the same: one of them was restored from a copy.
func GroupPD(ks []*pd.MemberState) ([]*PD, error) {
	type cluster struct{ pd, etcd uint64 }
	var ids []cluster
	groups := map[cluster][]*pd.MemberState{}
	for _, k := range ks {
		id := cluster{k.ClusterID.Value, k.Etcd.ClusterID}
		if groups[id] == nil {
			ids = append(ids, id)
		}
		groups[id] = append(groups[id], k)
	}
	out := []*PD{}
	for _, id := range ids {
		p, err := JoinPD(groups[id])
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// JoinPD combines the members of one cluster.
func JoinPD(ks []*pd.MemberState) (*PD, error) {
	c, e, err := pd.Join(ks)
	if err != nil {
		return nil, err
	}
	return &PD{Kind: "pd", Members: ks, Comparison: c, Evidence: e, Recovery: explainRecovery(e)},
		nil
}
