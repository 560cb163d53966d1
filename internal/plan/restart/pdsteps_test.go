package restart

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// The stories of a restart. The input is a Input in JSON.
func TestRestartSteps(t *testing.T) {
	datadriven.Walk(t, "testdata/pdsteps", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			in := Input{Location: relocation.Status{Kind: relocation.Same}}
			dec := json.NewDecoder(bytes.NewReader([]byte(d.Input)))
			dec.DisallowUnknownFields()
			if err := dec.Decode(&in); err != nil {
				d.Fatalf(t, "%v", err)
			}
			var b strings.Builder
			fmt.Fprintf(&b, "route %s\n", in.Route())
			for _, n := range in.Numbers() {
				fmt.Fprintf(&b, "  %s: %s %s (%s)\n", n.Name, n.Value, n.Time, n.Source)
			}
			for i, p := range Steps(in) {
				fmt.Fprintf(&b, "%d. %s\n", i+1, p.What)
				if p.Why != "" {
					fmt.Fprintf(&b, "   why: %s\n", p.Why)
				}
				for _, c := range p.Commands {
					fmt.Fprintf(&b, "   $ %s\n", c)
				}
				if p.Done != "" {
					fmt.Fprintf(&b, "   done when: %s\n", p.Done)
				}
				for _, w := range p.Warnings {
					fmt.Fprintf(&b, "   careful: %s\n", w)
				}
				if p.Later != "" {
					fmt.Fprintf(&b, "   later: %s: %s\n", p.Later, p.LaterCommand)
				}
			}
			return b.String()
		})
	})
}
