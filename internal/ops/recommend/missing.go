package recommend

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/repair"
)

// This file lists the missing stores, which the suggested recover names in --failed-stores. check
// learns of them in two ways, and merges both into recommender.missing:
//   - The deployment of --tiup or --kube reports a node as gone.
//   - PD or a region lists a store id that no usable directory has. That store is "unseen".

// MissingStore is a store of the cluster for which check has no usable directory. The regions know
// a store by its ID, and a deployment by its Node. Only the Address in PD links the two. So without
// PD, either ID is 0 or Node is "".
type MissingStore struct {
	ID      uint64
	Address string
	Node    string // of a deployment
	Host    string // the node's host, if no server there answers
	Why     string // nodestate.NoData or nodestate.NoAnswer
}

func (m MissingStore) String() string {
	switch {
	case m.ID == 0:
		return fmt.Sprintf("%s (%s)", m.Node, m.Why)
	case m.Why == nodestate.NoAnswer:
		return fmt.Sprintf("store %d (%s)", m.ID, m.Node)
	case m.Node != "":
		return fmt.Sprintf("store %d (%s, %s)", m.ID, m.Node, m.Why)
	case m.Address != "":
		return fmt.Sprintf("store %d (%s)", m.ID, m.Address)
	}
	return fmt.Sprintf("store %d", m.ID)
}

// isGoneNode tells whether the deployment has reported the store as gone.
func (m MissingStore) isGoneNode() bool { return m.Node != "" }

// Gone are the nodes of a deployment that check goes on without: their host is silent, or their
// directory is empty. They may come back, so only the operator can call them lost.
type Gone struct {
	Stores []MissingStore
	// Others names the gone nodes that are not in Stores: members of PD, clients, and stores that
	// PD has removed. Members is the number of members of PD among them.
	Others  []string
	Members int
	// Without has the Others that a suggested recover must name in --without. If --failed-stores
	// names an entire host, such as one with a store and a member of PD, that member needs no
	// entry.
	Without []string
	// WithoutAtResume is that list for a suggested resume. An empty member of PD whose host answers
	// has no entry, because resume may need it for a new PD.
	WithoutAtResume []string
	// Causes say why nodes have not answered, each with its own advice.
	Causes []error
	// Class decides the exit status. It is nil if no node is gone.
	Class error
}

// findMissing adds the unseen stores to e.missing.
func (e *examiner) findMissing() {
	unseen := e.findUnseen()
	for _, s := range e.usable {
		if s.StoreID == 0 {
			unseen = e.dropPossibleIDsOf(s, unseen)
		}
	}
	for _, m := range unseen {
		e.addMissing(m)
	}
}

// correctMissing brings e.missing in line with the examination by recover. That sees more of a
// damaged store than its check does: it restores lost ids and region records.
//
// It can also see less. For example, check reads the id 7 in a damaged block, and so misses store
// 5. recover finds the id 5 there, and would refuse --failed-stores 5.
func (e *examiner) correctMissing(found repair.Found) {
	e.missing = slices.DeleteFunc(e.missing,
		func(m MissingStore) bool { return !m.isGoneNode() && slices.Contains(found.IDs, m.ID) })
	for _, m := range found.Missing {
		e.addMissing(MissingStore{ID: m.Store, Address: m.Address})
	}
}

// dropPossibleIDsOf returns unseen without the ids that may belong to s, a store that has lost its
// id. That store is among the unseen ones, but is not missing.
func (c *recommender) dropPossibleIDsOf(s *check.CheckResult,
	unseen []MissingStore) []MissingStore {
	hasSameAddress := func(m MissingStore) bool { return m.Address != "" && m.Address == s.Address }
	if i := slices.IndexFunc(unseen, hasSameAddress); i >= 0 {
		return slices.Delete(unseen, i, i+1)
	}
	// s may have any id but that of a gone node. correctMissing adds the other missing stores.
	return slices.DeleteFunc(unseen, func(m MissingStore) bool { return c.indexOfGoneNode(m) < 0 })
}

// findUnseen returns the stores that PD or a region lists, and whose id no usable store has.
func (c *recommender) findUnseen() (unseen []MissingStore) {
	seen := map[uint64]bool{}
	for _, s := range c.usable {
		seen[s.StoreID] = true
	}
	var knownToPD []pdstate.Store
	if c.pdSummary != nil {
		knownToPD = c.pdSummary.Stores
	}
	for _, s := range knownToPD {
		isGone := s.State == pdstate.StoreTombstone && !c.isNeededForQuorum(s.ID)
		if !seen[s.ID] && !s.TiFlash() && !isGone {
			unseen = append(unseen, MissingStore{ID: s.ID, Address: s.Address})
		}
		seen[s.ID] = true
	}
	for _, p := range c.crossCheck.Problems {
		absent, ok := p.(*problem.StoreAbsent)
		if !ok {
			continue
		}
		for _, id := range absent.Stores {
			if !seen[id] {
				seen[id] = true
				unseen = append(unseen, MissingStore{ID: id})
			}
		}
	}
	return unseen
}

// isNeededForQuorum tells whether a running cluster lacks a quorum, and its regions still list a
// store. A failed online recovery leaves this state, after PD has made the store a tombstone.
func (c *recommender) isNeededForQuorum(id uint64) bool {
	return c.HasRunningStore() && slices.ContainsFunc(c.crossCheck.Problems,
		func(p problem.Problem) bool {
			absent, ok := p.(*problem.StoreAbsent)
			return ok && absent.Leaderless > 0 && slices.Contains(absent.Stores, id)
		})
}

// indexOfGoneNode returns the index in c.missing of the gone node that has the address of store; -1
// if there is none.
func (c *recommender) indexOfGoneNode(store MissingStore) int {
	return slices.IndexFunc(c.missing,
		func(m MissingStore) bool { return m.isGoneNode() && m.Address == store.Address })
}

// addMissing adds a store with an id to e.missing. If the list has it as a gone node without an id,
// that entry gets the id.
func (e *examiner) addMissing(store MissingStore) {
	if slices.ContainsFunc(e.missing, func(m MissingStore) bool { return m.ID == store.ID }) {
		return
	}
	if i := e.indexOfGoneNode(store); i >= 0 && e.missing[i].ID == 0 {
		e.missing[i].ID = store.ID
	} else {
		e.missing = append(e.missing, store)
	}
}
