package pd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// summary combines the members of one cluster into the data that the steps before a restart need.
func (c *Comparison) summary(ks []*MemberState) pdstate.ClusterState {
	// The summary describes the newest member that can still start. If none can, it describes the
	// newest of all.
	k := c.newestOf(ks)
	usable := slices.DeleteFunc(slices.Clone(ks), (*MemberState).isLost)
	if k.isLost() && len(usable) > 0 {
		k = c.findNewest(usable)
	}
	p := pdstate.ClusterState{Dead: len(usable) == 0, New: !k.Bootstrapped,
		ClusterID: k.ClusterID.Value, Newest: pdstate.Member{Dir: k.Dir},
		Why: c.Why, Given: c.Given, Voters: c.Voters, Split: c.Split,
		Backend: k.Etcd.Backend, Index: k.Etcd.Index, Markers: k.Markers, Dirs: c.Order,
		Stores: []pdstate.Store{}}
	if len(k.Etcd.Damage) > 0 {
		p.Damaged = k.Etcd.Damage[0]
	}
	// Another member of etcd counts as lost unless one of the usable directories is its own.
	given := map[uint64]bool{}
	for _, x := range usable {
		given[x.Etcd.MemberID] = true
	}
	for _, m := range k.Members {
		if m.ID == k.Etcd.MemberID && m.DeployPath != "" {
			p.Newest.Program = path.Join(m.DeployPath, "pd-server")
		}
	}
	for _, m := range k.Etcd.Members {
		p.MemberIDs = append(p.MemberIDs, m.ID)
		p.EtcdMembers = append(p.EtcdMembers, m.toPDState(ks))
		if m.ID == k.Etcd.MemberID {
			p.Newest.Name, p.Newest.PeerURLs, p.Newest.ClientURLs = m.Name, m.PeerURLs, m.ClientURLs
			continue
		}
		name := cmp.Or(m.Name, strings.Join(m.PeerURLs, ","))
		p.Others = append(p.Others, name)
		if !given[m.ID] {
			p.Lost = append(p.Lost, name)
		}
	}
	for _, s := range k.Stores {
		p.Stores = append(p.Stores, s.toPDState())
	}
	if d := k.DR; d.Mode == "dr-auto-sync" {
		p.Sites = &pdstate.Sites{LabelKey: d.Settings.LabelKey, Primary: d.Settings.Primary,
			DR: d.Settings.DR}
	}
	fillConfig(k, &p)
	p.LabelRules, p.ResourceGroups, p.Tasks = k.keyRangeLabels(), k.ResourceGroups, k.Tasks
	p.CDCSafePoints, p.EtcdClusterID = k.listCDCSafePoints(), k.Etcd.ClusterID
	// The bounds of ids and timestamps are the highest of all members, including the lost ones.
	for _, x := range ks {
		p.Faults = append(p.Faults, x.Faults...)
		p.HasMeta = p.HasMeta || x.RegionMeta != nil || x.RegionMetaError != ""
		if x.AllocID != nil && x.AllocID.Value > p.AllocID.Value {
			p.AllocID = pdstate.IDFound{Value: x.AllocID.Value, Where: inDir(x.AllocID.Source)}
		}
		if floor, source := x.TSOFloor(); floor > p.Window.Value {
			p.Window = pdstate.TSFound{Value: floor,
				Where: fmt.Sprintf("%s, and %s for a later one", inDir(source), TSOMargin)}
		}
		raiseMaxID(x, &p.MaxID)
	}
	return p
}

// toPDState returns a member with its directory, if that is among ks.
func (m EtcdMember) toPDState(ks []*MemberState) pdstate.EtcdMember {
	out := pdstate.EtcdMember{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs}
	for _, k := range ks {
		if k.Etcd.MemberID == m.ID {
			out.Dir = k.Dir
		}
	}
	return out
}

func inDir(s Source) string { return s.String() + " in " + s.Dir }

// toPDState returns the part of a record that repairs use.
func (s Store) toPDState() pdstate.Store {
	out := pdstate.Store{ID: s.ID, Address: s.Address, State: s.State, Destroyed: s.Destroyed}
	for _, l := range s.Labels {
		if out.Labels == nil {
			out.Labels = map[string]string{}
		}
		out.Labels[l.Key] = l.Value
	}
	return out
}

// TiFlashIDs returns the ids of the stores of TiFlash.
func (k *MemberState) TiFlashIDs() (ids []uint64) {
	for _, s := range k.Stores {
		if s.toPDState().TiFlash() {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// raiseMaxID raises m to the largest id in the records of a member. It ignores the bound of
// allocated ids, because that is not an id of a record.
func raiseMaxID(k *MemberState, m *pdstate.IDFound) {
	note := func(id uint64, where string) {
		if id > m.Value {
			*m = pdstate.IDFound{Value: id, Where: where}
		}
	}
	for _, s := range k.Stores {
		note(s.ID, "a store in "+k.Dir)
	}
	for _, r := range k.Regions() {
		note(r.ID, fmt.Sprintf("region %d in region-meta of %s", r.ID, k.Dir))
		for _, p := range r.Peers {
			note(p.ID, fmt.Sprintf("a peer of region %d in region-meta of %s", r.ID, k.Dir))
		}
	}
	for _, d := range k.DR.Records {
		note(d.StateID, "the state id of DR Auto-Sync in "+k.Dir)
	}
}

// fillConfig copies PD's persisted configuration from k to p: the scheduling limits, the cluster
// version, the number of replicas and the placement rules.
func fillConfig(k *MemberState, p *pdstate.ClusterState) {
	p.Limits = []pdstate.Limit{}
	var schedule map[string]json.RawMessage
	if err := json.Unmarshal(k.Config["schedule"], &schedule); err == nil {
		for _, name := range slices.Sorted(maps.Keys(schedule)) {
			if !strings.HasSuffix(name, "-limit") {
				continue
			}
			var n int
			if err := json.Unmarshal(schedule[name], &n); err == nil {
				p.Limits = append(p.Limits, pdstate.Limit{Name: name, Value: n})
			}
		}
	}
	_ = json.Unmarshal(schedule["low-space-ratio"], &p.LowSpaceRatio) // absent in a new PD
	var limits struct {
		Stores map[uint64]struct {
			AddPeer float64 `json:"add-peer"`
		} `json:"store-limit"`
		Default struct {
			AddPeer float64 `json:"add-peer"`
		} `json:"default-store-limit"`
	}
	if err := json.Unmarshal(k.Config["schedule"], &limits); err == nil && len(limits.Stores) > 0 {
		p.AddPeer = map[uint64]float64{}
		for id, l := range limits.Stores {
			p.AddPeer[id] = l.AddPeer
		}
	}
	p.DefaultAddPeer = limits.Default.AddPeer
	p.ClusterVersion = k.ClusterVersion()
	var r struct {
		Max       int    `json:"max-replicas"`
		Rules     string `json:"enable-placement-rules"` // "true" or "false"
		Labels    string `json:"location-labels"`        // with commas
		Isolation string `json:"isolation-level"`
		Strict    string `json:"strictly-match-label"`
	}
	if err := json.Unmarshal(k.Config["replication"], &r); err == nil {
		p.MaxReplicas = r.Max
	}
	p.StrictLabels = r.Strict == "true"
	if r.Labels != "" {
		p.LocationLabels = strings.Split(r.Labels, ",")
	}
	if r.Rules != "false" {
		p.Rules = k.Rules
	}
	// The default rule is the operator's own if it has a key range, or differs from the replication
	// settings.
	p.OwnDefaultRule = r.Max != 0 && slices.ContainsFunc(p.Rules, func(x pdstate.Rule) bool {
		if x.GroupID != "pd" || x.ID != "default" {
			return false
		}
		hasRange := x.StartKey != "" || x.EndKey != ""
		differs := x.Count != r.Max || strings.Join(x.LocationLabels, ",") != r.Labels ||
			x.IsolationLevel != r.Isolation
		return hasRange || differs
	})
}

// ClusterVersion returns the oldest release of TiKV that PD accepts; "" in a new PD.
func (k *MemberState) ClusterVersion() (version string) {
	_ = json.Unmarshal(k.Config["cluster-version"], &version)
	return version
}
