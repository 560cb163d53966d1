package compat

import "testing"

func TestReleasesThatForgetAnOldOption(t *testing.T) {
	s := Store{RaftEngine: true, MultiThreadWrite: "true"}
	for v, want := range map[Version]int{"v6.5.0": 0, "v8.1.2": 0, "v8.4.0": 1, "v8.5.0": 1,
		"v8.5.1": 1, "v8.5.2": 0, "v9.0.0-beta.2": 0} {
		if problems, _ := Check(v, s, Settings{}, Cluster{}); len(problems) != want {
			t.Errorf("%s: %d problems, want %d", v, len(problems), want)
		}
	}
}

func TestWithoutAReleaseOnlyFixedDefaultsCount(t *testing.T) {
	s := Store{Blobs: true, APIV2: true}
	for _, c := range []struct {
		name, value string
		want        int
	}{{"rocksdb.titan.enabled", "false", 1}, {"rocksdb.titan.enabled", "true", 0},
		{"storage.api-version", "1", 1}, {"storage.api-version", "", 1},
		{"security.redact-info-log", "marker", 0}} {
		config := Settings{Path: "tikv.toml", Values: map[string]string{"storage.api-version": "2",
			"storage.enable-ttl": "true"}}
		config.Values[c.name] = c.value
		if c.value == "" {
			delete(config.Values, c.name)
		}
		if problems := CheckConfig(s, config); len(problems) != c.want {
			t.Errorf("%+v: %d problems", c, len(problems))
		}
	}
}
