package guard

import (
	"context"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Store is all that the guard asks of a store, here or on another machine. Its replicas are those
// before the repair, and its rows are those after it.
//
// Check calls Describe once, Digests at most three times, Rows at most twice, and Tables at most
// once, whatever the number of regions and rows. Calls to different stores overlap; calls to one
// store do not.
type Store interface {
	Describe(context.Context) (Description, error)
	// Digests returns the digests of all ranges, in the order of the query.
	Digests(context.Context, plan.RowQuery) ([]plan.RowDigest, error)
	// Rows calls fn for the rows of all ranges, in the order of the query. fn may keep them.
	Rows(ctx context.Context, q plan.RowQuery, fn func(plan.Row) error) error
	// Tables calls fn for each table in the schema that the store has.
	Tables(ctx context.Context, fn func(plan.TableName)) error
}

// Description is a store before the repair.
type Description struct {
	StoreID  uint64       `json:"store_id"`
	Dir      string       `json:"dir"`
	Raw      plan.RawForm `json:"raw_form,omitempty"`
	Replicas []Replica    `json:"replicas"`         // the live ones
	Merged   []uint64     `json:"merged,omitempty"` // regions whose tombstones show a merge
}

// Replica is a live replica.
type Replica struct {
	Region   *raftstate.Region `json:"region"`
	Applied  uint64            `json:"applied"`
	Commit   uint64            `json:"commit"`
	Last     uint64            `json:"last"`
	Applying bool              `json:"applying_snapshot,omitempty"`
}
