package pdclient

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/pd"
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
