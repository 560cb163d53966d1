package restart

import (
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// Revival makes one member the only one, when a majority of PD's members is lost. resume does it
// if it can run pd-server on the hosts.
type Revival struct {
	// Dir is the directory of the newest member. If Dir is "", all members are lost, and the PD
	// is a new one.
	Dir       string
	ClusterID uint64
	AllocID   uint64 // above every id that was ever given out
	// Moved: the member also has to learn its new peer URL.
	Moved bool
	// Isolates: the entire cluster has moved. The member must lose all old addresses, and pause its
	// replication tasks, before it first runs.
	Isolates bool
}

// Revival returns how resume can bring PD back; nil if that is not necessary, or not possible.
//
// With PDRouteForce, the newest member goes on alone. resume cannot do that if PD has a NOSPACE
// alarm (CureDisarm) or placement rules that it cannot load (ruleFault): the operator must cure
// these. With PDRouteRecover, resume makes a new PD. That needs a store, for the id of the cluster.
func (in Input) Revival() *Revival {
	s := newStepBuilder(in)
	switch {
	case in.isolatesStoppedPD():
		return &Revival{Dir: s.pd.Newest.Dir, ClusterID: s.pd.ClusterID, Isolates: true}
	case s.route == PDRouteForce && len(s.faultsCuredBy(pdstate.CureDisarm)) == 0 &&
		s.ruleFault() == nil:
		return &Revival{Dir: s.pd.Newest.Dir, ClusterID: s.pd.ClusterID, AllocID: s.newID,
			Moved: in.PDMoved}
	case s.route == PDRouteRecover && len(in.Stores) > 0:
		return &Revival{ClusterID: in.Stores[0].ClusterID, AllocID: s.newID}
	}
	return nil
}

// Request writes the ids into PD's etcd, in one transaction. A new PD also gets the records of a
// cluster that is bootstrapped, as from pd-recover (docs/internals/formats/pd-data.md section
// 12.1). PD reads them at its next start.
func (r Revival) Request(now time.Time) pdstate.Request {
	var puts []any
	put := func(key string, value []byte) {
		puts = append(puts, map[string]any{
			"request_put": map[string][]byte{"key": []byte(key), "value": value}})
	}
	number := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	root := fmt.Sprintf("/pd/%d", r.ClusterID)
	put(root+"/alloc_id", number(r.AllocID))
	if r.Dir == "" {
		put("/pd/cluster_id", number(r.ClusterID))
		const idTag = 1 << 3 // in protobuf, the tag of the field metapb.Cluster.id
		put(root+"/raft", binary.AppendUvarint([]byte{idTag}, r.ClusterID))
		put(root+"/raft/status/raft_bootstrap_time", number(uint64(now.UnixNano())))
	}
	return post("/v3/kv/txn", map[string]any{"success": puts})
}

// addRevive adds the step that tells the operator about the Revival on Input.ReviveAt, and its
// risks.
func (s *stepBuilder) addRevive() {
	if s.route == PDRouteRecover {
		s.add(Step{What: "Create a new PD with the id of this cluster, " +
			"and start it: " + s.input.ReviveAt,
			Why: "no PD member survives",
			Warnings: []string{
				"continue only if the disks of all members are permanently lost. " +
					"Never start one again",
				"the new PD has only its configuration file. Placement rules, keyspaces, resource " +
					"groups, changefeeds and log backups are lost",
				"it does not know the lost stores, and would accept their old disks: wipe them"}})
		return
	}
	if s.input.isolatesStoppedPD() {
		s.add(Step{
			What: "Isolate PD: make " + memberLabel(s.pd.Newest) + " its only member, " + isolation,
			Why:  "the servers would otherwise call the original, and write to its backups"})
		return
	}
	p := s.pd
	if s.input.PDMoved {
		s.add(Step{What: "Make " + memberLabel(p.Newest) + " the only PD member, and start it",
			Why: "its data comes from " + strings.Join(p.Newest.PeerURLs, ", "),
			Warnings: []string{"if the cluster at that address still runs, first block the " +
				"network between the two. They have the same ids, and would damage each other"}})
		return
	}
	what := "Let " + memberLabel(p.Newest) + " forget the other PD members, and start it"
	if p.Split != nil {
		s.add(Step{What: what, Why: explainSplit(p), Warnings: []string{"resume moves the files " +
			"of the other members aside. Settings and rules that only they have are lost"}})
		return
	}
	s.add(Step{What: what,
		Why: fmt.Sprintf("only %d of %d members can start, and this is the newest", p.Given,
			p.Voters),
		Warnings: []string{
			"continue only if these members are permanently lost: " + strings.Join(p.Lost, ", "),
			"never start " + strings.Join(p.Others, ", ") + " on the old directories: they would " +
				"be a second cluster",
			"PD can lose its last change. The next steps keep ids and timestamps unique"}})
}
