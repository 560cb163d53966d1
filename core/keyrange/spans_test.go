package keyrange

import (
	"slices"
	"testing"
)

// Each span over a few keys, without any two others in any order. These may be empty or inverted.
func TestOutside(t *testing.T) {
	starts, ends := []string{"", "b", "d", "f"}, []string{"b", "d", "f", ""}
	var all []Span
	for _, start := range starts {
		for _, end := range ends {
			all = append(all, Span{Start: []byte(start), End: []byte(end)})
		}
	}
	isEmpty := func(s Span) bool { return !StartBeforeEnd(s.Start, s.End) }
	for _, s := range slices.DeleteFunc(slices.Clone(all), isEmpty) {
		for _, a := range all {
			for _, b := range all {
				got := Outside([]Span{s}, []Span{a, b})
				if slices.ContainsFunc(got, isEmpty) {
					t.Errorf("%v without %v and %v has an empty part: %v", s, a, b, got)
				}
				for _, key := range []byte("abcdefg") {
					has := func(spans ...Span) bool { return HasKey(spans, []byte{key}) }
					if want := has(s) && !has(a) && !has(b); has(got...) != want {
						t.Errorf("%v without %v and %v is %v: wrong at %c", s, a, b, got, key)
					}
				}
			}
		}
	}
}
