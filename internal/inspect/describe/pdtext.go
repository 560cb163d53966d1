package describe

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Fact is one named value for people. A fact without a name continues the one before it.
type Fact struct {
	Name, Value string
	// Minor: no repair depends on it. Store: it describes one of PD's stores.
	Minor, Store bool
	// Source is the etcd key and revision, or the file, of the value. It may be empty.
	Source string
}

// continued is the name of a Fact that continues the one before it.
const continued = ""

// Facts returns the facts of each member, and then those of their comparison.
func (p *PD) Facts() (out [][]Fact) {
	for _, k := range p.Members {
		t := &pdText{k: k}
		t.addMember(p)
		out = append(out, t.facts)
	}
	var t pdText
	for _, w := range p.Comparison.Warnings {
		t.add("warning", "%s", w)
	}
	if len(p.Members) > 1 {
		t.addComparison(p)
	}
	return append(out, t.facts)
}

// Warnings returns the damage and the warnings of all members.
func (p *PD) Warnings() (out []string) {
	for _, k := range p.Members {
		out = slices.Concat(out, k.Etcd.Damage, k.Warnings)
	}
	return append(out, p.Comparison.Warnings...)
}

// pdText builds one list of PD.Facts.
type pdText struct {
	// facts is the list so far. Each add method appends to it.
	facts []Fact
	// k is the member to describe; nil for the comparison of the members.
	k *pd.MemberState
}

func (t *pdText) add(name, format string, args ...any) {
	t.facts = append(t.facts, Fact{Name: name, Value: fmt.Sprintf(format, args...)})
}

func (t *pdText) addFrom(source pd.Source, name, format string, args ...any) {
	t.facts = append(t.facts,
		Fact{Name: name, Value: fmt.Sprintf(format, args...), Source: source.String()})
}

func (t *pdText) addMinor(name, format string, args ...any) {
	t.facts = append(t.facts, Fact{Name: name, Value: fmt.Sprintf(format, args...), Minor: true})
}

// orUnknown returns the first text that is not empty, or "unknown".
func orUnknown(texts ...string) string { return cmp.Or(append(texts, "unknown")...) }

// addComparison adds which member is the newest, and how the members differ.
func (t *pdText) addComparison(p *PD) {
	c := p.Comparison
	t.add("newest member", "%s: %s", c.Newest, c.Why)
	majorityNote := ""
	if c.Majority {
		majorityNote = ": everything that was committed is in the newest one"
	}
	t.add("members here", "%d of %d voting members%s", c.Given, c.Voters, majorityNote)
	for _, d := range c.Differences {
		t.add("they differ in", "%s:", d.What)
		for i, v := range d.Values {
			t.add(continued, "  %s: %s", c.Order[i], v)
		}
	}
	if len(c.Differences) == 0 {
		t.add("they differ in", "nothing")
	}
}

// addMember adds all facts of the member t.k.
func (t *pdText) addMember(p *PD) {
	k, e := t.k, p.Evidence
	t.add("directory", "%s (PD)", k.Dir)
	t.addFrom(k.ClusterID.Source, "cluster", "%d", k.ClusterID.Value)
	t.addDamageAndWarnings()
	t.addEtcd()
	if k.BootstrapTime != "" {
		t.addMinor("bootstrapped", "%s", k.BootstrapTime)
	}
	t.addStores()
	t.addRegions()
	if w := k.TSO.Window; w != nil {
		t.addFrom(w.Source, "TSO window",
			"ends at %s = %s; PD allocated nothing later than %s after it",
			w.TS, w.Time, pd.TSOMargin)
		if x := k.TSO.Exact; x == nil || x.Nanos != w.Nanos {
			t.add(continued, "PD 9.0 and later use only the key timestamp: %s", windowText(x))
		}
	} else {
		t.add("TSO window", "none was ever saved")
	}
	if k.AllocID != nil {
		t.addFrom(k.AllocID.Source, "bound of ids",
			"%d; PD may have reserved more in its last 100 ms",
			k.AllocID.Value)
	}
	t.addSafePoints()
	if m := k.MinResolvedTS; m != nil {
		t.addFrom(m.Source, "min-resolved-ts", "%s = %s%s", m.TS, m.Time, ageText(e, m.TS))
		t.add(continued, "of the cluster; PD does not save the values of single stores")
	} else {
		t.add("min-resolved-ts", "none was persisted")
	}
	if x := k.ExternalTimestamp; x != nil {
		t.addFrom(x.Source, "external ts", "%s = %s", x.TS, x.Time)
	}
	t.addReplication(p)
	t.addRulesAndSettings()
}

func windowText(w *pd.Window) string {
	if w == nil {
		return "there is none"
	}
	return fmt.Sprintf("%s = %s", w.TS, w.Time)
}

func (t *pdText) addEtcd() {
	e := t.k.Etcd
	t.addMinor("etcd", "%s, cluster %x, revision %d; backend %s", orUnknown(e.Line), e.ClusterID,
		e.Revision, e.Backend)
	t.add("last entry", "%d; what PD wrote in its last 100 ms before a kill may be missing",
		e.Index)
	for _, m := range e.Members {
		var marks []string
		if m.ID == e.MemberID {
			marks = append(marks, "this directory")
		}
		if t.k.Leader != nil && t.k.Leader.ID == m.ID {
			marks = append(marks, "last known leader")
		}
		if m.Learner {
			marks = append(marks, "learner")
		}
		i := slices.IndexFunc(t.k.Members, func(x pd.Member) bool { return x.ID == m.ID })
		if i >= 0 && t.k.Members[i].Priority != nil {
			marks = append(marks, fmt.Sprintf("leader priority %d", *t.k.Members[i].Priority))
		}
		t.add("member", "%s, id %d, %s: %s", m.Name, m.ID, strings.Join(m.PeerURLs, " "),
			orUnknown(strings.Join(marks, ", "), "-"))
	}
}

func (t *pdText) addDamageAndWarnings() {
	for _, d := range t.k.Etcd.Damage {
		t.add("damage", "%s", d)
	}
	for _, x := range t.k.Bad {
		t.add("undecodable", "%s", x)
	}
	for _, w := range t.k.Warnings {
		t.add("warning", "%s", w)
	}
}

func (t *pdText) addStores() {
	t.add("stores", "%d; a heartbeat is written at most every 5 minutes: a store that is Up "+
		"here may have been dead", len(t.k.Stores))
	for _, s := range t.k.Stores {
		var labels []string
		for _, l := range s.Labels {
			labels = append(labels, l.Key+"="+l.Value)
		}
		state := s.State
		if s.NodeState != "Serving" {
			state += ", " + s.NodeState
		}
		t.add(fmt.Sprintf("  store %d", s.ID), "%s, %s, %s, %s, heartbeat %s", s.Address, state,
			s.Version, orUnknown(strings.Join(labels, ","), "no labels"),
			orUnknown(s.HeartbeatTime))
		t.facts[len(t.facts)-1].Store = true
	}
}

func (t *pdText) addRegions() {
	k := t.k
	switch {
	case k.RegionMetaError != "":
		t.add("regions", "not readable: %s", k.RegionMetaError)
		return
	case k.RegionMeta == nil:
		t.add("regions", "there is no region-meta")
		return
	}
	for _, x := range k.Tilings {
		have := fmt.Sprintf("%s in region-meta (%s…)",
			humanize.Plural(len(x.Live), "region", "regions"), x.Family)
		if n := len(x.Superseded); n > 0 {
			have += fmt.Sprintf(", %d superseded", n)
		}
		have += ", " + humanize.Plural(len(x.Holes), "hole", "holes")
		t.add("regions", "%s; a cache: TiKV's own records count", have)
	}
	if len(k.Tilings) == 0 {
		t.add("regions", "region-meta is empty")
	}
}

func (t *pdText) addSafePoints() {
	g := t.k.GC
	text := "0"
	if g.SafePoint.TS != 0 {
		text = fmt.Sprintf("%s = %s", g.SafePoint.TS, g.SafePoint.Time)
	}
	caveat := ""
	if !g.Known {
		caveat = "not known; at least "
	}
	t.addFrom(g.SafePoint.Source, "GC safe point", "%s%s: %s", caveat, text, g.Reason)
	for _, x := range g.All {
		if x.Source.Key != g.SafePoint.Source.Key {
			t.addFrom(x.Source, continued, "another safe point: %s = %s", x.TS, x.Time)
		}
	}
	for _, s := range g.Services {
		t.addFrom(s.Source, "service", "%s holds %s = %s, expires %s", s.ServiceID, s.TS, s.Time,
			s.Expires)
	}
}

func (t *pdText) addReplication(p *PD) {
	d := t.k.DR
	t.add("replication", "%s", orUnknown(d.Mode, "majority"))
	if d.Mode == "dr-auto-sync" {
		s := d.Settings
		t.add(continued, "label %s: primary %s (%d replicas), dr %s (%d replicas)", s.LabelKey,
			s.Primary, s.PrimaryReplicas, s.DR, s.DRReplicas)
	}
	for _, h := range d.History {
		if h.Source.Certainty == pd.Superseded {
			t.addFrom(h.Source, continued, "earlier: %s", h.DRStatus)
		}
	}
	for _, r := range d.Records {
		t.addFrom(r.Source, "state", "%s (%s)", r.DRStatus, r.Source.Certainty)
	}
	if d.Last == nil && d.Mode != "dr-auto-sync" {
		return
	}
	name := "meaning"
	for _, w := range p.Recovery.Words {
		t.add(name, "%s", w)
		name = continued
	}
	if p.Recovery.Next != "" {
		t.add("next", "%s", p.Recovery.Next)
	}
}

func (t *pdText) addRulesAndSettings() {
	k := t.k
	t.add("rules", "%s, %s, %s of regions",
		humanize.Plural(len(k.Rules), "placement rule", "placement rules"),
		humanize.Plural(len(k.RuleGroups), "group", "groups"),
		humanize.Plural(len(k.LabelRules), "label rule", "label rules"))
	for _, r := range k.Rules {
		t.add(continued, "%s/%s: %s [%s, %s)", r.GroupID, r.ID, restart.Demand(r), r.StartKey,
			orUnknown(r.EndKey, "end"))
	}
	for _, s := range k.Keyspaces {
		t.addMinor("keyspace", "%d %s, %s", s.ID, s.Name, s.State)
	}
	t.addMinor("schedulers", "%s", orUnknown(strings.Join(slices.Sorted(maps.Keys(k.Schedulers)), ", "),
		"none persisted"))
	t.addMinor("configuration", "persisted: %s%s; it overrides the file at the next start",
		orUnknown(strings.Join(slices.Sorted(maps.Keys(k.Config)), ", "), "nothing"),
		replicaSettingsText(k.Config))
	for _, m := range k.Markers {
		t.add("marker", "%s", m)
	}
	ofTiDB := 0
	for _, key := range k.Named {
		if strings.Contains(key.Key, "tidb/") {
			ofTiDB++
		}
	}
	if ofTiDB > 0 {
		t.add("keys of TiDB", "%d ordinary ones, such as servers, owners and schema versions; "+
			"--json lists them", ofTiDB)
	}
	if n := len(k.Named) - ofTiDB; n > 0 {
		t.addMinor("other keys", "%d of known purpose; --json lists them", n)
	}
	for _, u := range k.Unknown {
		t.add("unknown key", "%q, %d bytes, revision %d", u.Key, u.Bytes, u.Revision)
	}
}

// replicaSettingsText returns the settings that decide how many replicas a region has, and where.
func replicaSettingsText(config map[string]json.RawMessage) string {
	var r struct {
		Max    uint64 `json:"max-replicas"`
		Labels string `json:"location-labels"`
	}
	err := json.Unmarshal(config["replication"], &r)
	if err != nil || r.Max == 0 {
		return ""
	}
	return fmt.Sprintf(" (max-replicas %d, location-labels %q)", r.Max, r.Labels)
}
