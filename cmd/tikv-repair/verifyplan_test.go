package main

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
)

// Replicas that differ were compared, but do not "hold the same data".
func TestVerifyCallsOnlyEqualReplicasEqual(t *testing.T) {
	differ := []verify.Violation{{Region: 8}, {Region: 8}, {Region: 9}}
	for want, v := range map[string]verifiedPlan{
		"those of 5 regions hold the same data": {Compared: 5},
		"those of 2 regions differ":             {Compared: 5, Differ: differ},
	} {
		if got := v.describeReplicas(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
