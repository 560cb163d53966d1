package compare

import (
	"context"
	"fmt"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// hideEncryptedValues replaces the quoted values by numbers, if a store is encrypted. The texts of
// problems reach plans, results, journals, logs and pages, which are plaintext. The command compare
// shows the values.
func hideEncryptedValues(ctx context.Context, c *cluster.Cluster, all []plan.Difference) error {
	if len(all) == 0 {
		return nil
	}
	if isEncrypted, err := c.HasEncryptedStore(ctx); err != nil || !isEncrypted {
		return err
	}
	for _, d := range all {
		for _, row := range d.Rows {
			for i := range row.Copies {
				if one := &row.Copies[i]; one.Value != "" {
					one.Value = fmt.Sprintf("(encrypted value %d)", i+1)
				}
			}
		}
	}
	return nil
}
