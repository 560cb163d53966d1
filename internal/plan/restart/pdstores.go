package restart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// This file adds the steps that correct PD's list of stores. PD must accept each store that stays,
// and refuse each lost one.
//
// The methods send nothing: they append steps, which resume or the operator carries out later. s.pd
// is the state of PD from which the steps start. It is nil if PD was not read, or has yet to be
// made anew. s.input.Repair has the facts from the repair; nil if there was none.

// SetUp returns the request that sets an Offline store to Up, and so ends its scale-in.
//
// If the store was removed with force, PD refuses, and the request tolerates that. PD accepts such
// a store only after it has forgotten its tombstone.
func SetUp(store uint64) pdstate.Request {
	const toleratedError = "physically destroyed"
	return pdstate.Request{Method: "POST", Path: fmt.Sprintf("store/%d/state?state=Up", store),
		Done: toleratedError}
}

// ForgetTombstones returns the request that deletes the records of all Tombstone stores. These
// stores can then register again.
func ForgetTombstones() pdstate.Request { return del("stores/remove-tombstone") }

// storesInScaleIn returns the stores that stay although PD was removing them.
func (s *stepBuilder) storesInScaleIn() (ids []uint64) {
	for _, st := range s.storesIn(pdstate.StoreOffline) {
		if s.stays[st.ID] {
			ids = append(ids, st.ID)
		}
	}
	return ids
}

// addCancelScaleIn ends the scale-in of stores that stay: they may have the last replicas (tikv/pd
// release-8.5 server/cluster/cluster.go checkStores).
func (s *stepBuilder) addCancelScaleIn() {
	for _, id := range s.storesInScaleIn() {
		step := Step{Kind: KindCancelScaleIn, Stores: []uint64{id},
			What: fmt.Sprintf("End the scale-in of store %d", id),
			Why: "after a repair, PD knows no regions. It would consider the store empty, and " +
				"make it a tombstone within seconds",
			Done: s.curlGet("store/%d", id) + " shows neither Offline nor Tombstone",
			Warnings: []string{"if PD refuses, wait until the store is a tombstone. Then: " +
				s.curl(ForgetTombstones())},
			Later:        fmt.Sprintf("when the other stores have room, remove store %d again", id),
			LaterCommand: s.curl(del("store/%d", id))}
		s.addRequests(&step, SetUp(id))
		s.add(step)
	}
}

// addRemoveTombstones makes PD accept stores that it has as tombstones. PD cannot change the state
// Tombstone, but it registers a store that it does not know (tikv/pd release-8.5
// server/cluster/cluster.go UpStore, putStoreImpl).
func (s *stepBuilder) addRemoveTombstones() {
	var staying, others []uint64
	for _, st := range s.storesIn(pdstate.StoreTombstone) {
		if s.stays[st.ID] {
			staying = append(staying, st.ID)
		} else {
			others = append(others, st.ID)
		}
	}
	// Without PD's state, use the list that the repair has recorded.
	if s.pd == nil && s.input.Repair != nil {
		staying = s.input.Repair.TombstoneStores
	}
	if len(staying) == 0 {
		return
	}
	step := Step{What: fmt.Sprintf("Let PD forget its tombstones: the repair uses %s again",
		humanize.Stores(staying)),
		Why: "TiKV does not start on a store that PD has as Tombstone. It stops with: store " +
			"is tombstone",
		Done: s.curlGet("store/%d", staying[0]) + " says that the store is not found"}
	if len(others) > 0 {
		step.Warnings = []string{"PD forgets all tombstones. Never start TiKV on an old disk of " +
			humanize.Stores(others)}
	}
	s.addRequests(&step, ForgetTombstones())
	s.add(step)
}

func (s *stepBuilder) storesIn(state string) []pdstate.Store {
	if s.pd == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.pd.Stores),
		func(st pdstate.Store) bool { return st.State != state })
}

// addTombstoneLostStores adds the step that deletes the lost stores from PD, so that PD refuses
// their old disks.
func (s *stepBuilder) addTombstoneLostStores() {
	var failed []uint64
	if s.input.Repair != nil {
		failed = s.input.Repair.FailedStores
	}
	if s.pd == nil || len(s.input.Stores) == 0 {
		// PD's list cannot be compared with the given stores. If PD's directories were not read
		// (PDRouteUnseen), use the ids of the repair unchecked.
		if len(failed) > 0 && s.route == PDRouteUnseen {
			s.addTombstoneStep(failed, "Tell PD which stores are lost: "+humanize.IDs(failed), nil)
		}
		return
	}
	ids, names := s.storesToTombstone()
	unknown := s.neverKnownToPD(failed)
	warnings := s.lostStoreWarnings()
	if len(unknown) > 0 {
		warnings = append(warnings, "PD does not know "+humanize.Stores(unknown)+
			": check the ids specified with --failed-stores")
	}
	if len(ids) == 0 && len(unknown) == 0 {
		return
	}
	what := "Tell PD which stores are lost: " + strings.Join(names, ", ")
	if len(ids) == 0 {
		what = "Check the ids of the lost stores"
	}
	s.addTombstoneStep(ids, what, warnings)
}

// storesToTombstone returns the lost stores in PD's list that are no tombstones yet.
func (s *stepBuilder) storesToTombstone() (ids []uint64, names []string) {
	for _, st := range s.pd.Stores {
		if s.isLost(st) && st.State != pdstate.StoreTombstone {
			ids = append(ids, st.ID)
			names = append(names, fmt.Sprintf("%d (%s, %s)", st.ID, st.Address, st.State))
		}
	}
	return ids, names
}

// isLost tells whether the repair names a store as lost. Without a repair, each TiKV store that was
// not given is lost.
func (s *stepBuilder) isLost(st pdstate.Store) bool {
	if s.input.Repair != nil {
		return slices.Contains(s.input.Repair.FailedStores, st.ID)
	}
	return !s.stays[st.ID] && !st.TiFlash()
}

// neverKnownToPD returns the store ids that may be mistyped: PD does not know them now, and did not
// know them when it was stopped. The second test is needed because PD can forget a store.
func (s *stepBuilder) neverKnownToPD(ids []uint64) []uint64 {
	unknownNow := s.pd.Unknown(ids)
	if stopped := cmp.Or(s.input.PD, s.pdBeforeRecover); stopped != nil {
		return stopped.Unknown(unknownNow)
	}
	if len(s.pd.Stores) == 0 { // a new PD knows no store
		return nil
	}
	return unknownNow
}

// lostStoreWarnings returns a warning if no plan names the lost stores: then all stores without a
// directory count as lost.
func (s *stepBuilder) lostStoreWarnings() []string {
	if s.input.Repair != nil {
		return nil
	}
	return []string{"this step declares every store lost whose directory you did not pass"}
}

// addTombstoneStep adds the step that deletes stores from PD, and notes them in s.tombstones.
// Without ids, the step only has the warnings.
func (s *stepBuilder) addTombstoneStep(ids []uint64, what string, warnings []string) {
	step := Step{What: what, Warnings: warnings}
	for _, id := range ids {
		// force marks the store as destroyed. Without it PD refuses to go below max-replicas.
		s.addRequests(&step, del("store/%d?force", id))
	}
	if len(ids) > 0 {
		step.Kind, step.Stores, s.tombstones = KindTombstone, ids, ids
		step.Why = "PD then makes a tombstone of each, and refuses TiKV on an old disk. It forgets " +
			"a tombstone 30 days after the last heartbeat: wipe the old disks before"
		step.Done = fmt.Sprintf("after some seconds %s shows the state Tombstone, or that the "+
			"store is not found", s.curlGet("store/%d", ids[0]))
	}
	s.add(step)
}

// remainingStores returns the stores that stay, with PD's records of them.
func (s *stepBuilder) remainingStores() []pdstate.Store {
	return slices.DeleteFunc(slices.Clone(s.pd.Stores), func(st pdstate.Store) bool {
		liveTiFlash := st.TiFlash() && !s.isLost(st) && st.State != pdstate.StoreTombstone
		return !s.stays[st.ID] && !liveTiFlash
	})
}
