package report

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/schema/pdschema"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

var _ = Define(plan.AskPDSchema, (*collector).readPDSchema)

// readPDSchema reads the definitions that PD must fit, as they were at q.At.
func (c *collector) readPDSchema(ctx context.Context, q plan.SchemaQuery) (pdschema.Schema, error) {
	var s pdschema.Schema
	partial, err := c.eachKeptRow(ctx, q.KeptRows, func(r *keptRow) error {
		value, err := r.at(q.At)
		switch {
		case err != nil:
			return err
		case value != nil:
			return asUnreadable(s.Add(r.user, value))
		case !pdschema.IsGroupKey(r.user):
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
