package jsonlines

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// The lines are those of json.Marshal with newlines, and the header can be read without the rest.
func TestLinesAreOneDocument(t *testing.T) {
	type header struct {
		Name string `json:"name"`
	}
	for _, n := range []int{0, 1, 2, 33, 1025, 40_000} {
		all := struct {
			header
			Items []int `json:"items"`
			Last  bool  `json:"last"`
		}{header: header{"a,\n<b>"}}
		for i := range n {
			all.Items = append(all.Items, i)
		}
		var b bytes.Buffer
		w := NewWriter(&b)
		w.Begin(all.header)
		List(w, "items", all.Items)
		w.Member("last", all.Last)
		w.End()
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		want, _ := json.Marshal(all)
		if got := strings.ReplaceAll(b.String(), "\n", ""); got != string(want) {
			t.Errorf("%d items: %.200s", n, got)
		}
		if lines := strings.Count(b.String(), "\n"); n > 0 && lines != n+5 {
			t.Errorf("%d items have %d lines", n, lines)
		}
		first, _ := b.ReadString('\n')
		got, err := ReadHeader(io.MultiReader(strings.NewReader(first),
			iotest.ErrReader(errors.New("read too far"))))
		if want, _ := json.Marshal(all.header); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d items: the header is %s, %v", n, got, err)
		}
	}
}

func TestTextWithoutHeaderIsReadEntirely(t *testing.T) {
	for _, text := range []string{"", `{"a":1}`, "{\"a\":1}\n", "{\n  \"a\": 1,\n  \"b\": 2\n}\n"} {
		if got, err := ReadHeader(strings.NewReader(text)); err != nil || string(got) != text {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestFirstErrorIsKept(t *testing.T) {
	w := NewWriter(io.Discard)
	List(w, "items", []any{1, func() {}})
	w.End()
	if err := w.Flush(); !errors.As(err, new(*json.UnsupportedTypeError)) {
		t.Error(err)
	}
}
