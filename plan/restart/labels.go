package restart

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/pdstate"
)

// TiKV must not start while PD would accept the old disk of a lost store. PD makes tombstones only
// every 10 s, but it can be made to refuse a store at once: with strictly-match-label it registers
// no store that has a label outside its location-labels, and a store keeps the labels that PD has
// for it (tikv/pd v5.4.3 to v8.5.7, server/cluster/cluster.go putStoreImpl, checkStoreLabels).

// LostLabel is the key of the label that lost stores get.
const LostLabel = "tikv-repair"

const strictSetting = "strictly-match-label"

func strictLabels(on bool) pdstate.Request {
	return post("config/replicate", map[string]string{strictSetting: strconv.FormatBool(on)})
}

// LeftStrict tells whether an unfinished attempt at the steps has switched strictly-match-label on.
func LeftStrict(p *pdstate.Summary) bool {
	return p.StrictLabels && Halted(p) && slices.ContainsFunc(p.Stores, func(s pdstate.Store) bool {
		return s.Labels[LostLabel] != ""
	})
}

// mayUseStrictLabels tells whether TiKV can start before the lost stores are tombstones.
func (s *stepBuilder) mayUseStrictLabels() bool {
	// PD makes no tombstone of a store with regions, and each tombstone resets the cluster version.
	if !s.in.NoRegions || s.in.Release != "" || s.pd.StrictLabels ||
		slices.Contains(s.pd.LocationLabels, LostLabel) {
		return false
	}
	for _, st := range s.in.Stores {
		if len(s.pd.Unknown([]uint64{st.StoreID})) > 0 {
			return false
		}
	}
	// PD would refuse it.
	return !slices.ContainsFunc(s.remainingStores(), func(st pdstate.Store) bool {
		keys := s.pd.LocationLabels
		return len(st.Labels) != len(keys) ||
			slices.ContainsFunc(keys, func(k string) bool { return st.Labels[k] == "" })
	})
}

// refuseLostStores lets PD refuse the lost stores until they are tombstones.
func (s *stepBuilder) refuseLostStores() {
	if len(s.tombstones) == 0 || !s.mayUseStrictLabels() {
		return
	}
	step := Step{Kind: KindStrictLabels, Stores: s.tombstones,
		What: "Let PD refuse the lost stores at once",
		Why: "then TiKV need not wait for their tombstones. PD refuses the stores whose labels " +
			"differ from its location-labels",
		Warnings: []string{"start TiKV with the labels that it had before"}}
	for _, id := range s.tombstones {
		s.addRequests(&step,
			post(fmt.Sprintf("store/%d/label", id), map[string]string{LostLabel: "lost"}))
	}
	s.addRequests(&step, strictLabels(true))
	s.add(step)
}

// acceptAnyLabels adds the step that switches strictly-match-label off again, if refuseLostStores
// or an earlier attempt has switched it on.
func (s *stepBuilder) acceptAnyLabels() {
	if !s.in.LeftStrict && !Has(s.steps, KindStrictLabels) {
		return
	}
	step := Step{Kind: KindAnyLabels, Stores: s.tombstones,
		What: "When the lost stores are tombstones, let PD accept all labels again"}
	s.addRequests(&step, strictLabels(false))
	s.add(step)
}
