package api

import (
	"context"
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/pdstate"
)

// Isolate makes the changes of pd.Isolate in a running PD. Only its next leader reads them.
func (c *Client) Isolate(ctx context.Context, clusterID uint64) error {
	var keys []etcd.KV
	for _, dir := range pd.IsolatedDirs(clusterID) {
		more, err := c.readKeys(ctx, dir+"/", dir+"0")
		if err != nil {
			return err
		}
		keys = append(keys, more...)
	}
	changes, err := pd.Isolate(keys)
	if err != nil {
		return err
	}
	for _, change := range changes {
		path, fields := "/v3/kv/put", map[string][]byte{"key": change.Key}
		if change.Deletes {
			path = "/v3/kv/deleterange"
		} else if change.Value != nil {
			fields["value"] = change.Value
		}
		body, _ := json.Marshal(fields) // bytes always encode
		request := pdstate.Request{Method: "POST", Path: path, Body: string(body)}
		if _, err := c.Send(ctx, request); err != nil {
			return err
		}
	}
	return nil
}
