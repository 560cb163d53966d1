package pdstate

// This file has the records that TiDB keeps in PD, besides placement rules. Their JSON is the one
// of PD's API.

// LabelRule puts labels on key ranges. TiDB keeps the ATTRIBUTES of a table in such a rule.
type LabelRule struct {
	ID       string     `json:"id"`
	Index    int        `json:"index"`
	Labels   []Label    `json:"labels"`
	RuleType string     `json:"rule_type"`
	Ranges   []HexRange `json:"data"`
}

// Label is one label of a LabelRule.
type Label struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// HexRange is a range of encoded keys, in hex.
type HexRange struct {
	Start string `json:"start_key"`
	End   string `json:"end_key"`
}

// ResourceGroup has the settings of a resource group, without its consumption. Two groups with the
// same settings have the same JSON. Source: pingcap/kvproto proto/resource_manager.proto.
type ResourceGroup struct {
	Name         string `json:"name"`
	Mode         int    `json:"mode"`
	Priority     uint64 `json:"priority"`
	RequestUnits struct {
		Bucket struct {
			Limit RateLimit `json:"settings"`
		} `json:"r_u"`
	} `json:"r_u_settings"`
	Runaway    Runaway    `json:"runaway_settings,omitzero"`
	Background Background `json:"background_settings,omitzero"`
}

// RateLimit is RU_PER_SEC and BURSTABLE of a resource group.
type RateLimit struct {
	FillRate   uint64 `json:"fill_rate"`
	BurstLimit int64  `json:"burst_limit"`
}

// Runaway is the QUERY_LIMIT of a resource group.
type Runaway struct {
	Rule        RunawayRule  `json:"rule"`
	Action      int          `json:"action"`
	Watch       RunawayWatch `json:"watch,omitzero"`
	SwitchGroup string       `json:"switch_group_name,omitempty"`
}

// RunawayRule says when a query exceeds the limit.
type RunawayRule struct {
	ElapsedMS     uint64 `json:"exec_elapsed_time_ms,omitempty"`
	ProcessedKeys int64  `json:"processed_keys,omitempty"`
	RequestUnits  int64  `json:"request_unit,omitempty"`
}

// RunawayWatch says how, and for how long, TiDB recognises such a query again.
type RunawayWatch struct {
	DurationMS int64 `json:"lasting_duration_ms"`
	Type       int   `json:"type"`
}

// Background is the option BACKGROUND of a resource group.
type Background struct {
	JobTypes         []string `json:"job_types,omitempty"`
	UtilizationLimit uint64   `json:"utilization_limit,omitempty"`
}

// IsZero tells whether the group has no background tasks and no limit for them.
func (b Background) IsZero() bool { return len(b.JobTypes) == 0 && b.UtilizationLimit == 0 }
