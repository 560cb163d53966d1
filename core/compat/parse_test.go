package compat

import "testing"

var printed = map[string]Version{
	"8.5.7":                               "v8.5.7",
	" 'v8.5.7'\r\n":                       "v8.5.7",
	"8.0.11-TiDB-v8.5.7":                  "v8.5.7",
	"| 5.7.25-TiDB-v6.5.0 |":              "v6.5.0",
	"8.0.11-TiDB-v9.0.0-beta.1":           "v9.0.0-beta.1",
	"8.0.11-TiDB-v8.5.6-20260424-74347d1": "v8.5.6",
	"Release Version:   7.5.1":            "v7.5.1",
	"registry.example:5000/a/tikv:v8.1.2": "v8.1.2",
	"8.0.11-TiDB-None":                    "",
	"8.0.11-TiDB-v8.5":                    "",
	"5.7.25-TiDB-v4.0.16":                 "",
	"8.0.11-TiDB-v9.0.1-TiDB-":            "",
	"9.0.0+-20260101-20260101-20260101":   "",
	"pingcap/tikv:latest":                 "",
}

func TestParsePrinted(t *testing.T) {
	for in, want := range printed {
		if got, err := Parse(in); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v, want %q", in, got, err, want)
		}
	}
}

// Tools print a release in other forms, but the tool's own form reads back.
func FuzzParsePrinted(f *testing.F) {
	for in := range printed {
		f.Add(in)
	}
	f.Fuzz(func(t *testing.T, in string) {
		v, err := Parse(in)
		if err != nil {
			return
		}
		if _, err := Parse(v.String()); err != nil {
			t.Errorf("%q is %s: %v", in, v, err)
		}
	})
}
