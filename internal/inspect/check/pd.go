package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// PDResult is the result of OfPD for one member of PD.
type PDResult struct {
	Dir       string            `json:"dir"`
	ClusterID uint64            `json:"cluster_id"` // 0: the database cannot be read
	Starts    bool              `json:"starts"`
	Problems  []problem.Problem `json:"-"`
	// NotChecked lists the checks that were not made.
	NotChecked []string `json:"not_checked,omitempty"`

	// known is the data of the member, as OfPD got it; nil if there is none.
	known *pd.MemberState
}

// OfPD tells whether a stopped member of PD would start on its directory. k and err are the results
// of pd.Read for dir. Damage becomes a problem in the result. Any other error is returned.
func OfPD(dir string, k *pd.MemberState, err error) (*PDResult, error) {
	// If the member cannot be read, its faults come with the error.
	r, faults := &PDResult{Dir: dir, known: k}, pd.FaultsOf(err)
	if err == nil {
		r.ClusterID, faults = k.ClusterID.Value, k.Faults
	} else if faults == nil {
		return nil, err
	}
	r.Problems = restart.FaultProblems(faults)
	if err == nil {
		if p := compat.CheckPD(k.ClusterVersion()); p != nil {
			p.OnlyReads = true
			r.Problems = append(r.Problems, p)
		}
	}
	r.Starts = !slices.ContainsFunc(faults, func(f pdstate.Fault) bool { return !f.Starts })
	problem.Sort(r.Problems)
	return r, nil
}

// IsNew tells whether PD has started on an empty directory, and has made up a new cluster id.
func (r *PDResult) IsNew() bool { return r.known != nil && !r.known.Bootstrapped }

// JoinMembers returns what some members know together. It returns nil if there are none, if one
// cannot be read, or if they belong to different clusters.
func JoinMembers(members []*PDResult) *pd.Evidence {
	var known []*pd.MemberState
	for _, m := range members {
		known = append(known, m.known)
	}
	if len(known) == 0 || slices.Contains(known, nil) {
		return nil
	}
	_, e, _ := pd.Join(known) // e is nil after an error
	return e
}

// KnowTiFlash records in r which stores PD knows as TiFlash. CheckTogether then does not report
// them as absent. It returns an error if the store of r is itself one of them.
func (r *CheckResult) KnowTiFlash(members []*PDResult) error {
	for _, m := range members {
		if m.known != nil && m.ClusterID == r.ClusterID {
			r.tiflash = append(r.tiflash, m.known.TiFlashIDs()...)
		}
	}
	return scan.RefuseIfTiFlash(r.Dir, r.StoreID, r.tiflash)
}

// WithPD compares the members of PD with the stores, and adds the problems to t. The first store
// that knows its cluster id stands for all.
//
// A member with another cluster id is a problem by itself. The data of the other members are
// joined, and checked for ids that PD would give out again, a stalled GC, orphaned replicas, and
// stores that PD has not accepted.
func (t *Together) WithPD(members []*PDResult, stores []*CheckResult) {
	at := slices.IndexFunc(stores, func(s *CheckResult) bool { return s.ClusterID != 0 })
	if at < 0 {
		return
	}
	first := stores[at]
	// own gets the members with the cluster id of the stores.
	var own []*pd.MemberState
	for _, m := range members {
		switch {
		case m.known == nil:
			// The member cannot be read. OfPD has reported that.
		case m.ClusterID == first.ClusterID:
			own = append(own, m.known)
		case m.IsNew():
			t.Problems = append(t.Problems, &problem.PDNew{Dir: m.Dir, ClusterID: first.ClusterID})
		default:
			t.Problems = append(t.Problems, &problem.ClusterMix{Clusters: []problem.ClusterDirs{
				{ClusterID: first.ClusterID, Dirs: []string{first.Dir}},
				{ClusterID: m.ClusterID, Dirs: []string{m.Dir}}}})
		}
	}
	if len(own) > 0 {
		if _, e, err := pd.Join(own); err != nil {
			t.NotChecked = append(t.NotChecked, fmt.Sprintf("the ids of PD: %v", err))
		} else {
			t.Problems = append(t.Problems,
				restart.IDProblems(&e.ClusterState, maxID(stores, first.ClusterID))...)
			t.Problems = slices.Concat(t.Problems, stalledGCProblems(e, own[0], stores),
				findOrphans(e, stores),
				findNewStores(e, stores))
		}
	}
	problem.Sort(t.Problems)
}

// SafePoint returns the highest safe point that GC may have used. stated is the safe point that the
// operator has given, or 0. The result is the higher one of stated and PD's safe point. If none is
// stated and PD's is not certain, the result is mvcc.MaxTS: GC may have deleted any old version.
//
// clock is 0, unless the result relies on PD alone. Then it is PD's last timestamp. A store with a
// commit after clock shows that PD's data are outdated, and safePoint does not hold for that store.
func SafePoint(members []*PDResult, stated mvcc.TS) (safePoint, clock mvcc.TS) {
	var known []*pd.MemberState
	for _, m := range members {
		if m.known != nil && m.known.Bootstrapped {
			known = append(known, m.known)
		}
	}
	withoutPD := cmp.Or(stated, mvcc.MaxTS)
	if len(known) == 0 {
		return withoutPD, 0
	}
	_, e, err := pd.Join(known)
	if err != nil {
		return withoutPD, 0
	}
	if stated != 0 {
		return max(stated, e.SafePoint.TS), 0
	}
	if !e.SafePointKnown {
		return mvcc.MaxTS, 0
	}
	return e.SafePoint.TS, e.TSOFloor
}

// maxID returns the largest id of a store, a region or a peer in one cluster.
func maxID(stores []*CheckResult, cluster uint64) (id uint64) {
	for _, s := range stores {
		if s.ClusterID != cluster {
			continue
		}
		id = max(id, s.StoreID)
		for _, r := range s.regions {
			id = max(id, r.ID)
			for _, p := range r.State.Region.Peers {
				id = max(id, p.ID)
			}
		}
	}
	return id
}
