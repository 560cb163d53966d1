package engine

import (
	"slices"
	"testing"
)

func TestDataDirsIn(t *testing.T) {
	for text, want := range map[string][]string{
		"tikv-server \\\n --data-dir \"/a b/\" \\\n --config c": {"/a b/"},
		"tikv-server --data-dir \\\n '/a'":                      {"/a"},
		"ARGS=\"--pd=x \\\n--data-dir=/a \\\n--capacity=0\"":    {"/a"},
		"ARGS=\"--data-dir=/a\"\nexec x \"$ARGS\"":              {"/a"},
		"tikv-server\n--data-dir\n/disk 1/a\n--pd":              {"/disk", "/disk 1/a"},
		"tikv-server --data-dir=/a --pd x":                      {"/a", "/a --pd x"},
		"[storage]\n  data-dir='/a'\n# data-dir = \"/b\"":       {"/a"},
		"--data-dir data --data-dir=$D --data-dir":              nil,
		"--data-dir \"\"": nil,
	} {
		if got := DataDirsIn(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
