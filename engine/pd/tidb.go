package pd

import (
	"encoding/json"
	"errors"

	"github.com/pingcap/kvproto/pkg/resource_manager"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// This file decodes the resource groups and the attributes that TiDB keeps in PD.

// decodeResourceGroup reads a resource_manager.ResourceGroup. PD's API takes the JSON of that
// message, so the conversion goes through JSON.
func (d *decoder) decodeResourceGroup(kv etcd.KV, _ []string) error {
	var group resource_manager.ResourceGroup
	if err := group.Unmarshal(kv.Value); err != nil {
		return err
	}
	asJSON, err := json.Marshal(&group)
	if err != nil {
		return err
	}
	return appendJSON(&d.k.ResourceGroups, asJSON)
}

// keyRangeLabels returns the label rules whose data are key ranges. TiDB makes no others.
func (k *MemberState) keyRangeLabels() (rules []pdstate.LabelRule) {
	for _, raw := range k.LabelRules {
		r := pdstate.LabelRule{ID: raw.ID, Index: raw.Index, RuleType: raw.RuleType}
		err := errors.Join(json.Unmarshal(raw.Labels, &r.Labels),
			json.Unmarshal(raw.Data, &r.Ranges))
		if err == nil {
			rules = append(rules, r)
		}
	}
	return rules
}
