package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

func TestParse(t *testing.T) {
	for _, s := range []string{"", "8.5", "8", "eight", "8.5.x", "4.0.16", "5.3.4"} {
		if v, err := Parse(s); err == nil {
			t.Errorf("%q is %s", s, v)
		}
	}
	if v, err := Parse("v8.5.6-20260424-74347d1"); err != nil || v != "v8.5.6" {
		t.Errorf("a patched 8.5.6 is %s, %v", v, err)
	}
	for _, s := range []string{"8.5.7", "v8.5.7", "9.0.0-beta.2"} {
		if v, err := Parse(s); err != nil || v.String() != strings.TrimPrefix(s, "v") {
			t.Errorf("%q is %s, %v", s, v, err)
		}
	}
}

// The first tags whose sources have a format, and their neighbours that do not.
func TestFormatsBeginWithTheirTags(t *testing.T) {
	for f, c := range map[Format]struct{ knows, not string }{
		TableFormat5: {"6.3.0 6.5.0 8.5.7", "5.4.3 6.2.0"},
		TableFormat6: {"8.4.0 9.0.0-beta.1", "8.3.0 7.5.7"},
		TableXXH3:    {"6.3.0 8.1.2", "6.1.7 6.2.0"},
		BlobFileV3:   {"7.5.5 7.5.7 8.4.0 8.5.0 9.0.0-beta.2", "7.5.4 7.6.0 8.1.2 8.3.0 7.1.6"},
		RaftLogV2:    {"6.3.0 6.5.12", "5.4.0 6.1.7 6.2.0"},
		Witness:      {"6.5.0 7.1.0", "6.4.0"},
		Unavailable:  {"6.6.0 7.1.0", "6.5.12"},
		Flashback:    {"6.4.0 6.5.0", "6.3.0"},
		AppliedAhead: {"8.1.0 8.5.7", "8.0.0 7.5.7"},
		SM4:          {"6.2.0 8.1.2", "5.4.3 6.1.7"},
		SharedLocks:  {"8.5.6 8.5.7 9.0.0", "8.5.5 9.0.0-beta.1 9.0.0-beta.2 8.4.0"},
	} {
		for _, want := range []bool{true, false} {
			for s := range strings.FieldsSeq(map[bool]string{true: c.knows, false: c.not}[want]) {
				v, err := Parse(s)
				if err != nil || formats[f].since.includes(v) != want {
					t.Errorf("%s knows %s: %v, want %v", s, f, !want, want)
				}
			}
		}
	}
	for f, r := range formats {
		if r.effect == "" || r.change == "" {
			t.Errorf("%s: %+v", f, r)
		}
	}
}

func TestLines(t *testing.T) {
	for s, want := range map[Version]string{"v5.4.0": "6.4", "v6.2.0": "6.4", "v6.3.0": "6.29",
		"v8.3.0": "6.29", "v8.4.0": "8.10", "v9.0.0-beta.2": "8.10"} {
		if got := s.Line(); got != want {
			t.Errorf("%s is on line %s, want %s", s, got, want)
		}
	}
}

// Input: "last|config name = value", "format NAME", "line 8.10", "raft-engine", "blobs", "api-v2",
// "moved-from DIR", "cluster 9.0.0". The argument is the release.
func TestCheck(t *testing.T) {
	datadriven.RunTest(t, "testdata/check", func(t *testing.T, d *datadriven.TestData) string {
		v, err := Parse(d.CmdArgs[0].Key)
		if err != nil {
			return err.Error()
		}
		s := Store{Dir: "/data/tikv", ID: 1, Formats: map[Format]Found{},
			Last: Settings{Path: "/data/tikv/last_tikv.toml"}}
		var config Settings
		var cluster Cluster
		set := func(to *Settings, text string) {
			if to.Values == nil {
				to.Values = map[string]string{}
			}
			if name, value, ok := strings.Cut(text, " = "); ok {
				to.Values[name] = value
			}
		}
		for line := range strings.Lines(d.Input) {
			word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
			switch word {
			case "last":
				set(&s.Last, rest)
			case "config":
				config.Path = "tikv.toml"
				set(&config, rest)
			case "format":
				s.Formats[Format(rest)] = Found{Where: "region 4", Count: 2}
			case "line":
				s.Line = rest
			case "raft-engine":
				s.RaftEngine = true
			case "blobs":
				s.Blobs = true
			case "moved-from":
				s.MovedFrom = rest
			case "api-v2":
				s.APIV2 = true
			case "cluster":
				cluster.Version = rest
			default:
				d.Fatalf(t, "unknown word %q", word)
			}
		}
		ps, unknown := Check(v, s, config, cluster)
		problem.Sort(ps)
		var b strings.Builder
		for _, p := range ps {
			fmt.Fprintf(&b, "%s %s, %s\n  %s\n  next: %s\n", p.Severity(), p.Name(), p.Where(),
				problem.What(p), problem.Next(p))
		}
		for _, u := range unknown {
			fmt.Fprintf(&b, "unknown: %s\n", u)
		}
		return b.String()
	})
}
