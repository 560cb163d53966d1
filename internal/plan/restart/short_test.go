package restart

import (
	"slices"
	"testing"
)

// A PD with TLS accepts no client without a certificate.
func TestShortNamesCertificates(t *testing.T) {
	const want = "tikv-repair resume --cacert CA --cert CERT --key KEY --pd-url https://pd:2379 " +
		"--plan plan.json"
	steps := Short(Input{PDUnseen: true, URL: "https://pd:2379"}, "--plan", "plan.json")
	if !slices.ContainsFunc(steps, func(s Step) bool { return slices.Contains(s.Commands, want) }) {
		t.Errorf("no step has the command %q: %+v", want, steps)
	}
}
