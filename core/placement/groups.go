package placement

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// If PD lacks a resource group of the schema, its users get error 8249 for each statement, and no
// DDL can create, alter or drop it. Source: pingcap/tidb v8.5 pkg/meta/model/resource_group.go,
// pkg/ddl/resourcegroup; tikv/pd release-8.5 pkg/mcs/resourcemanager/server.

const (
	groupPath = "/resource-manager/api/v1/config/group"
	// defaultGroup is always in PD. The schema has it only if it was altered.
	defaultGroup    = "default"
	requestUnitMode = 1
)

func groupRange() (lower, upper []byte) { return []byte("mResource"), []byte("mResourcf") }

// IsGroupKey tells whether a user key is that of a resource group.
func IsGroupKey(key []byte) bool { return isField(key, "ResourceGroups") }

func parseGroup(value []byte) (pdstate.ResourceGroup, error) {
	var x struct {
		Name       struct{ L string }
		Priority   uint64
		Rate       uint64 `json:"ru_per_sec"`
		BurstLimit int64  `json:"burst_limit"`
		Background pdstate.Background
		Runaway    struct {
			pdstate.RunawayRule
			Action      int
			SwitchGroup string `json:"switch_group_name"`
			WatchType   int    `json:"watch_type"`
			WatchMS     int64  `json:"watch_duration_ms"`
		}
	}
	if err := json.Unmarshal(withoutVersion(value), &x); err != nil {
		return pdstate.ResourceGroup{}, fmt.Errorf("ResourceGroupInfo: %w", err)
	}
	g := newGroup(x.Name.L, x.Priority,
		pdstate.RateLimit{FillRate: x.Rate, BurstLimit: x.BurstLimit})
	g.Background = x.Background
	g.Runaway = pdstate.Runaway{Rule: x.Runaway.RunawayRule, Action: x.Runaway.Action,
		SwitchGroup: x.Runaway.SwitchGroup}
	if x.Runaway.WatchType != 0 {
		g.Runaway.Watch = pdstate.RunawayWatch{Type: x.Runaway.WatchType,
			DurationMS: x.Runaway.WatchMS}
	}
	return g, nil
}

func newGroup(name string, priority uint64, limit pdstate.RateLimit) pdstate.ResourceGroup {
	g := pdstate.ResourceGroup{Name: name, Mode: requestUnitMode, Priority: priority}
	g.RequestUnits.Bucket.Limit = limit
	return g
}

func (s *Schema) addGroup(value []byte) error {
	g, err := parseGroup(value)
	if err == nil {
		s.Groups = append(s.Groups, g)
	}
	return err
}

// AddOtherGroup adds a version of a resource group that does not exist at the time of the schema.
// That version shows that TiDB has made the group, and no other client of PD.
func (s *Schema) AddOtherGroup(value []byte) error {
	g, err := parseGroup(value)
	if err == nil {
		s.OtherGroups = append(s.OtherGroups, g.Name)
	}
	return err
}

func (c *comparison) compareGroups() {
	const mediumPriority, unlimited = 8, -1
	unaltered := newGroup(defaultGroup, mediumPriority,
		pdstate.RateLimit{FillRate: math.MaxInt32, BurstLimit: unlimited})
	// A name that maps to nil must not exist.
	wanted := map[string]*pdstate.ResourceGroup{}
	for _, name := range c.OtherGroups {
		wanted[name] = nil
		if name == defaultGroup {
			wanted[name] = &unaltered
		}
	}
	for _, g := range c.Groups {
		wanted[g.Name] = &g
	}
	inPD := map[string]*pdstate.ResourceGroup{defaultGroup: &unaltered}
	for _, g := range c.pd.ResourceGroups {
		inPD[g.Name] = &g
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if want, have := wanted[name], inPD[name]; toJSON(want) != toJSON(have) {
			c.ByAPI = append(c.ByAPI, Difference{Topic: ResourceGroup, Name: name,
				Change: changeOf(want != nil, have != nil)})
			c.send(changeGroup(have, want), changeGroup(want, have))
		}
	}
}

// changeGroup returns the request that turns one state of a group into another; nil: it is absent.
func changeGroup(from, to *pdstate.ResourceGroup) pdstate.Request {
	switch {
	case to == nil:
		return pdstate.Request{Method: "DELETE", Path: groupPath + "/" + EscapePath(from.Name)}
	case from == nil:
		create := request("POST", groupPath, to)
		create.Done = "already exists" // an interrupted run has sent it
		return create
	}
	return request("PUT", groupPath, to)
}

// EscapePath returns a name as one segment of a URL.
func EscapePath(name string) string {
	var escaped []byte
	for _, b := range []byte(name) {
		isLetter := 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z'
		if isLetter || '0' <= b && b <= '9' || b == '_' || b == '-' {
			escaped = append(escaped, b)
		} else {
			escaped = fmt.Appendf(escaped, "%%%02X", b)
		}
	}
	return string(escaped)
}
