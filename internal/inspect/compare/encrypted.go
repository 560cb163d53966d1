package compare

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// hideEncryptedValues replaces the quoted values by numbers, if a store is encrypted. The texts of
// problems reach plans, results, journals, logs and pages, which are plaintext. The command compare
// shows the values.
func hideEncryptedValues(c *cluster.Cluster, all []plan.Difference) {
	if !slices.ContainsFunc(c.Members, func(m *cluster.Member) bool { return m.Encrypted }) {
		return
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
}
