package pdclient

import (
	"context"
	"strconv"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// HoldGC sets the service safe point of a rewind, and returns when it expires.
func (c *Client) HoldGC(ctx context.Context, r restart.Rewind, now time.Time) (time.Time, error) {
	live, err := c.State(ctx)
	if err != nil {
		return now, err
	}
	if ofPD := live.Window.Value.Time(); ofPD.After(now) { // PD compares with its own timestamps
		now = ofPD
	}
	until := now.Add(restart.HoldTime)
	return until, c.changeKeys(ctx, []etcd.Change{{
		Key:   []byte(restart.HoldKey(live.ClusterID, r.RepairID)),
		Value: []byte(r.HoldValue(live, strconv.FormatInt(until.Unix(), 10)))}})
}

// HoldQuery asks for the service safe point of a rewind. With Release, it also deletes it.
type HoldQuery struct {
	RepairID string
	Release  bool
}

// AskHold returns when the safe point expires, in seconds since 1970; 0 if PD has none.
func (c *Client) AskHold(ctx context.Context, q HoldQuery) (expires int64, _ error) {
	cluster, err := c.ClusterID(ctx)
	if err != nil {
		return 0, err
	}
	keys, err := c.readKeys(ctx, keyRange{start: restart.HoldKey(cluster, q.RepairID)})
	if err != nil || len(keys) == 0 {
		return 0, err
	}
	var point struct {
		Expires int64 `json:"expired_at"`
	}
	if err = c.decode(keys[0].Value, &point); err == nil && q.Release {
		err = c.changeKeys(ctx, []etcd.Change{{Key: keys[0].Key, Deletes: true}})
	}
	return point.Expires, err
}
