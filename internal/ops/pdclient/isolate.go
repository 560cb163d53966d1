package pdclient

import (
	"context"
	"encoding/json"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
)

// Isolate makes the changes of pd.Isolate in a running PD. Only its next leader reads them.
func (c *Client) Isolate(ctx context.Context, clusterID uint64) error {
	var ranges []keyRange
	for _, dir := range pd.IsolatedDirs(clusterID) {
		ranges = append(ranges, below(dir))
	}
	keys, err := c.readKeys(ctx, ranges...)
	if err != nil {
		return err
	}
	changes, err := pd.Isolate(keys)
	if err != nil {
		return err
	}
	return c.changeKeys(ctx, changes)
}

// PauseTasks makes the changes of pd.PauseTasks in a running PD.
func (c *Client) PauseTasks(ctx context.Context, tasks []pdstate.ReplicationTask) error {
	keys, err := c.readKeys(ctx, listTaskRanges()...)
	if err != nil {
		return err
	}
	changes, err := pd.PauseTasks(keys, tasks)
	if err != nil {
		return err
	}
	return c.changeKeys(ctx, changes)
}

func listTaskRanges() (ranges []keyRange) {
	for _, program := range []pdstate.TaskProgram{pdstate.BR, pdstate.TiCDC, pdstate.TiKVCDC,
		pdstate.Drainer} {
		start, end := program.KeyRange()
		ranges = append(ranges, keyRange{start, end})
	}
	return ranges
}

// readEtcdClusterID returns the id of PD's etcd, which is in the header of each of its answers.
func (c *Client) readEtcdClusterID(ctx context.Context) (uint64, error) {
	body, _ := json.Marshal(map[string][]byte{"key": []byte("/pd/cluster_id")})
	b, err := c.read(ctx, "POST", "/v3/kv/range", string(body), wholeAnswer)
	if err != nil {
		return 0, wrapReadError(err)
	}
	var answer struct {
		Header struct {
			ID uint64 `json:"cluster_id,string"`
		} `json:"header"`
	}
	err = c.decode(b, &answer)
	return answer.Header.ID, err
}

func (c *Client) changeKeys(ctx context.Context, changes []etcd.Change) error {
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
