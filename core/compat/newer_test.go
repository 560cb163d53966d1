package compat

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

func TestNewerReleases(t *testing.T) {
	const known = problem.Info
	severity := func(p *problem.NewerRelease) problem.Severity {
		if p == nil {
			return known
		}
		return p.Severity()
	}
	for name, want := range map[string]problem.Severity{
		"": known, "nightly": known, "4.0.16": known, "5.4.0": known, "7.5.99": known,
		"8.5.8": known, "v8.5.8-20260424-74347d1": known, "9.0.0-alpha": known,
		"9.0.0-beta.2": known, "9.0.0-beta.2.pre": known,
		"8.5.9": problem.Warning, "9.0.0-beta.3": problem.Warning, "9.0.1": problem.Warning,
		"8.6.0": problem.Error, "9.1.0-alpha": problem.Error, "9.9.9": problem.Error,
		"10.0.0": problem.Error, "26.3.0": problem.Error,
	} {
		if got := severity(CheckKnown(name, "a test")); got != want {
			t.Errorf("TiKV %q: %s, want %s", name, got, want)
		}
	}
	for version, want := range map[string]problem.Severity{"": known, "x": known, "6.4.6": known,
		"8.9.1": known, "8.10.99": known, "8.11.0": problem.Error, "11.0.1": problem.Error} {
		if got := severity(CheckRocksDB(version, "a test")); got != want {
			t.Errorf("RocksDB %q: %s, want %s", version, got, want)
		}
	}
}
