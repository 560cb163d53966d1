package pd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Comparison puts the directories of several members of one PD cluster side by side.
type Comparison struct {
	// Newest is the directory whose database has applied the most entries of etcd's raft log. So it
	// has all writes that the others have. Why says at which entry each database ends.
	Newest string `json:"newest"`
	Why    string `json:"why"`
	// Voters counts all members of PD, including learners. Given counts the voting members for
	// which the operator has given a directory that can start again. Majority is set if these are
	// more than half of Voters. Then the newest database has all committed writes, except those of
	// the last moment.
	Given    int  `json:"given"`
	Voters   int  `json:"voters"`
	Majority bool `json:"majority"`
	// Split is set if the members have different histories. Newest is then the member that has
	// served last, and there is no Majority.
	Split *pdstate.Split `json:"split,omitempty"`
	// Order lists the directories, the newest first, then as given.
	Order       []string     `json:"order"`
	Differences []Difference `json:"differences"`
	Warnings    []string     `json:"warnings"`
}

// Difference is one thing that the members do not agree on.
type Difference struct {
	What   string   `json:"what"`
	Values []string `json:"values"` // in Order
}

// compare finds the newest of several members' directories, and whether they are a majority of PD.
// ks has the content of each directory, and must not be empty. An id of 0 is unknown, and causes no
// warning.
func compare(ks []*MemberState) Comparison {
	c := Comparison{Differences: []Difference{}, Warnings: []string{}, Split: findSplit(ks)}
	newest := c.findNewest(ks)
	order := []*MemberState{newest}
	for _, k := range ks {
		if k != newest {
			order = append(order, k)
		}
	}
	dirs := map[uint64]string{} // by member
	var ends []string
	for _, k := range order {
		if other, twice := dirs[k.Etcd.MemberID]; twice && k.Etcd.MemberID != 0 {
			c.warn("%s and %s are the same member %x, one of them is a copy: never start both",
				other, k.Dir, k.Etcd.MemberID)
		}
		if !k.isLost() {
			dirs[k.Etcd.MemberID] = k.Dir
		}
		c.Order = append(c.Order, k.Dir)
		ends = append(ends, fmt.Sprintf("%s ends at entry %d", k.Dir, k.Etcd.Index))
	}
	c.Newest, c.Why = newest.Dir, strings.Join(ends, "; ")
	c.countVoters(newest, dirs)
	c.findDifferences(order)
	return c
}

func (c *Comparison) findNewest(ks []*MemberState) *MemberState {
	if c.Split != nil {
		return slices.MaxFunc(ks, byLastService)
	}
	return slices.MaxFunc(ks, byIndex)
}

func byIndex(a, b *MemberState) int { return cmp.Compare(a.Etcd.Index, b.Etcd.Index) }

// isLost tells whether the member can never start again.
func (k *MemberState) isLost() bool { return pdstate.Lost(k.Faults) }

// newestOf returns the newest of the compared members.
func (c *Comparison) newestOf(ks []*MemberState) *MemberState {
	return ks[slices.IndexFunc(ks, func(k *MemberState) bool { return k.Dir == c.Newest })]
}

func (c *Comparison) warn(format string, args ...any) {
	c.Warnings = append(c.Warnings, fmt.Sprintf(format, args...))
}

// countVoters sets Voters, Given and Majority from the member list of the newest directory.
// dirs has the usable directories by member id.
//
// etcd's database still calls a promoted learner a learner, so it is unknown whether a learner
// votes. To claim no false majority, each learner counts in Voters, but not in Given.
func (c *Comparison) countVoters(newest *MemberState, dirs map[uint64]string) {
	c.Voters = len(newest.Etcd.Members)
	for _, m := range newest.Etcd.Members {
		if !m.Learner && dirs[m.ID] != "" {
			c.Given++
		}
	}
	c.Majority = c.Given > c.Voters/2 && c.Split == nil
	if c.Split != nil {
		c.warn("%s. Never start them together", c.Split)
	} else if !c.Majority && len(dirs) > 0 {
		c.warn("there are directories of %d of %d voting members, no majority: writes that PD "+
			"acknowledged may be missing", c.Given, c.Voters)
	}
}

// findDifferences adds to Differences each value on which the members disagree.
func (c *Comparison) findDifferences(order []*MemberState) {
	for _, x := range []struct {
		what string
		of   func(*MemberState) string
	}{
		{"PD cluster id", func(k *MemberState) string { return fmt.Sprint(k.ClusterID.Value) }},
		{"etcd cluster id", func(k *MemberState) string {
			return fmt.Sprintf("%x", k.Etcd.ClusterID)
		}},
		{"last entry", func(k *MemberState) string { return fmt.Sprint(k.Etcd.Index) }},
		{"revision", func(k *MemberState) string { return fmt.Sprint(k.Etcd.Revision) }},
		{"stores", func(k *MemberState) string { return storesText(k.Stores) }},
		{"end of the TSO window", func(k *MemberState) string {
			if k.TSO.Window == nil {
				return "none"
			}
			return k.TSO.Window.TS.String()
		}},
		{"bound of ids", func(k *MemberState) string {
			if k.AllocID == nil {
				return "none"
			}
			return fmt.Sprint(k.AllocID.Value)
		}},
		{"GC safe point", func(k *MemberState) string { return k.GC.SafePoint.TS.String() }},
		{"min-resolved-ts", func(k *MemberState) string {
			if k.MinResolvedTS == nil {
				return "none"
			}
			return k.MinResolvedTS.TS.String()
		}},
		{"replication state", func(k *MemberState) string {
			if k.DR.Last == nil {
				return "none"
			}
			return k.DR.Last.DRStatus.String()
		}},
		{"regions in region-meta", func(k *MemberState) string {
			return fmt.Sprint(k.liveRegions())
		}},
	} {
		var vs []string
		for _, k := range order {
			vs = append(vs, x.of(k))
		}
		if slices.ContainsFunc(vs, func(v string) bool { return v != vs[0] }) {
			c.Differences = append(c.Differences, Difference{x.what, vs})
		}
	}
}

func storesText(ss []Store) string {
	var parts []string
	for _, s := range ss {
		parts = append(parts, fmt.Sprintf("%d %s", s.ID, s.State))
	}
	return strings.Join(parts, ", ")
}

func (k *MemberState) liveRegions() int {
	n := 0
	for _, t := range k.Tilings {
		n += len(t.Live)
	}
	return n
}

// Regions are all descriptors of the directory, those of etcd and every record of region-meta.
func (k *MemberState) Regions() []raftstate.Region {
	out := slices.Clone(k.EtcdRegions)
	if k.RegionMeta != nil {
		for _, r := range k.RegionMeta.Records {
			out = append(out, r.Region)
		}
	}
	return out
}

// TSOMargin is the length of one TSO window, 3 or 5 seconds in the versions of PD. In the last
// moment before a kill PD may have saved one more window, which is not in its database yet.
const TSOMargin = 5 * time.Second

// TSOFloor returns a timestamp above all that PD has given out, and the key that it is derived
// from. PD saves the end of a time window before it gives out timestamps of that window. So the
// result is just above the largest saved end plus TSOMargin. It is 0 if PD never saved a window.
func (k *MemberState) TSOFloor() (floor mvcc.TS, source Source) {
	margin := mvcc.TS(TSOMargin.Milliseconds()+1) << tsoLogicalBits
	for _, w := range k.TSO.All {
		if f := w.TS + margin; f > floor {
			floor, source = f, w.Source
		}
	}
	return floor, source
}
