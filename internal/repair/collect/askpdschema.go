package collect

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/placement"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

var _ = define(report.AskPDSchema, (*collector).readPDSchema)

// readPDSchema reads the definitions that PD must fit, as they were at q.At.
func (c *collector) readPDSchema(ctx context.Context, q report.SchemaQuery) (placement.Schema,
	error) {
	var s placement.Schema
	partial, err := c.eachRepairedRow(ctx, q.KeptRows, func(r *repairedRow) error {
		value, err := r.at(q.At)
		switch {
		case err != nil:
			return err
		case value != nil:
			return asUnreadable(s.Add(r.user, value))
		case !placement.IsGroupKey(r.user):
			return nil
		}
		// The resource group does not exist at that time. Any of its versions has its name.
		i := slices.IndexFunc(r.versions, func(v version) bool { return v.Type == mvcc.WritePut })
		if i < 0 {
			return nil
		}
		if value, err = r.value(r.versions[i]); err != nil {
			return err
		}
		return asUnreadable(s.AddOtherGroup(value))
	})
	s.Partial = partial
	return s, err
}
