package restart

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// TiKV must not start while PD would accept the old disk of a lost store. PD refuses a store that
// is a tombstone, but makes tombstones only every 10 s. This file saves that wait.
//
// One step gives each lost store an extra label, and switches strictly-match-label on. PD then
// registers no store with a label outside its location-labels. A store keeps the labels that PD has
// for it, so PD refuses the lost stores at once. A later step switches the setting off again
// (tikv/pd v5.4.3 to v8.5.7, server/cluster/cluster.go putStoreImpl, checkStoreLabels).

// LostLabel is the key of the label that lost stores get.
const LostLabel = "tikv-repair"

const strictSetting = "strictly-match-label"

func strictLabels(on bool) pdstate.Request {
	return post("config/replicate", map[string]string{strictSetting: strconv.FormatBool(on)})
}

// LeftStrict tells whether an unfinished attempt at the steps, and not the operator, has switched
// strictly-match-label on. Such an attempt leaves two more signs: PD's schedulers are stopped
// (Halted), and a store has LostLabel.
//
// Call it before the old scheduling limits are put back into p.
func LeftStrict(p *pdstate.ClusterState) bool {
	return p.StrictLabels && Halted(p) && slices.ContainsFunc(p.Stores, func(s pdstate.Store) bool {
		return s.Labels[LostLabel] != ""
	})
}

// mayUseStrictLabels tells whether the steps may use strictly-match-label, so that TiKV can start
// before the lost stores are tombstones.
func (s *stepBuilder) mayUseStrictLabels() bool {
	// Each of these rules it out:
	//   - PD may know regions. It makes no tombstone of a store that still has some.
	//   - Another release of TiKV will start. A late tombstone would reset the cluster version.
	//   - The setting is on already.
	//   - LostLabel is one of the location-labels, so PD would accept it.
	if !s.input.NoRegions || s.input.Release != "" || s.pd.StrictLabels ||
		slices.Contains(s.pd.LocationLabels, LostLabel) {
		return false
	}
	// PD must know each store that stays, or its labels cannot be checked here.
	for _, st := range s.input.Stores {
		if len(s.pd.Unknown([]uint64{st.StoreID})) > 0 {
			return false
		}
	}
	// Each store that stays must have exactly the location-labels, or PD would refuse it, too.
	return !slices.ContainsFunc(s.remainingStores(), func(st pdstate.Store) bool {
		keys := s.pd.LocationLabels
		return len(st.Labels) != len(keys) ||
			slices.ContainsFunc(keys, func(k string) bool { return st.Labels[k] == "" })
	})
}

// addRefuseLostStores lets PD refuse the lost stores until they are tombstones.
func (s *stepBuilder) addRefuseLostStores() {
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

// addAcceptAnyLabels adds the step that switches strictly-match-label off again, if
// addRefuseLostStores or an earlier attempt has switched it on.
func (s *stepBuilder) addAcceptAnyLabels() {
	if !s.input.LeftStrict && !Has(s.steps, KindStrictLabels) {
		return
	}
	step := Step{Kind: KindAnyLabels, Stores: s.tombstones,
		What: "When the lost stores are tombstones, let PD accept all labels again"}
	s.addRequests(&step, strictLabels(false))
	s.add(step)
}
