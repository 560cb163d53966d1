package pdclient

import (
	"bytes"
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// RulesBesideTiFlash returns PD's placement rules and their groups, if TiFlash has rules, too.
// Otherwise the set is empty, and only one page was read.
func (c *Client) RulesBesideTiFlash(ctx context.Context, clusterID uint64) (set pdstate.RuleSet,
	_ error) {
	// The key of a rule is GROUP-ID, in hex.
	ofTiFlash := fmt.Sprintf("/pd/%d/rules/%x", clusterID, pdstate.TiFlashGroup)
	first, err := c.kv().Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(ofTiFlash + "-"),
		RangeEnd: []byte(ofTiFlash + "."), Limit: keysPerPage})
	if len(first.GetKvs()) == 0 {
		return set, wrapReadError(err)
	}
	return c.readRules(ctx, clusterID)
}

// readRules returns PD's placement rules and their groups.
func (c *Client) readRules(ctx context.Context, clusterID uint64) (set pdstate.RuleSet, _ error) {
	root := fmt.Sprintf("/pd/%d/rule", clusterID)
	keys, err := c.readKeys(ctx, below(root+"s"), below(root+"_group"))
	for _, kv := range keys {
		switch {
		case err != nil:
		case bytes.HasPrefix(kv.Key, []byte(root+"s/")):
			set.Rules = append(set.Rules, pdstate.Rule{})
			err = c.decode(kv.Value, &set.Rules[len(set.Rules)-1])
		case bytes.HasPrefix(kv.Key, []byte(root+"_group/")):
			set.Groups = append(set.Groups, pdstate.RuleGroup{})
			err = c.decode(kv.Value, &set.Groups[len(set.Groups)-1])
		}
	}
	return set, err
}
