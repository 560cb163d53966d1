package keyrange

import "testing"

// borders make all small spans, also empty and reversed ones. probes has a key at each border, and
// one in each gap.
var (
	borders = []string{"", "b", "d", "f"}
	probes  = []string{"", "a", "b", "c", "d", "e", "f", "g"}
)

func smallSpans() (all []Span) {
	for _, start := range borders {
		for _, end := range borders {
			all = append(all, Span{Start: []byte(start), End: []byte(end)})
		}
	}
	return append(all, Span{})
}

// bitsOf is the model: it has a bit for each probe in some spans.
func bitsOf(spans ...Span) (bits uint) {
	for _, s := range spans {
		for i, key := range probes {
			if string(s.Start) <= key && (len(s.End) == 0 || key < string(s.End)) {
				bits |= 1 << i
			}
		}
	}
	return bits
}

func TestZeroSpanHasAllKeys(t *testing.T) {
	for _, key := range probes {
		if !(Span{}).Has([]byte(key)) {
			t.Errorf("the zero span lacks %q", key)
		}
	}
}

func TestAllSmallSpans(t *testing.T) {
	for _, a := range smallSpans() {
		for _, b := range smallSpans() {
			if got := a.Within(b); bitsOf(got) != bitsOf(a)&bitsOf(b) ||
				got.Empty() != (bitsOf(got) == 0) {
				t.Fatalf("%v within %v: %v", a, b, got)
			}
			for _, c := range smallSpans() {
				for _, s := range smallSpans() {
					checkSet(t, []Span{a, b, c}, s)
				}
			}
		}
	}
}

func checkSet(t *testing.T, given []Span, s Span) {
	want, set := bitsOf(given...), NonEmptyUnion(given)
	require := func(ok bool, what string) {
		if !ok {
			t.Fatalf("%s is wrong for %v and %v", what, given, s)
		}
	}
	require(bitsOf(set...) == want, "the union")
	var meeting []Span
	for i, x := range set {
		require(i == 0 || CompareEnds(set[i-1].End, x.Start) < 0, "the order")
		if bitsOf(x)&bitsOf(s) != 0 {
			meeting = append(meeting, x)
		}
	}
	got := Overlapping(set, s)
	require(len(got) == len(meeting) && bitsOf(got...) == bitsOf(meeting...), "Overlapping")
	require(bitsOf(Outside([]Span{s}, given)...) == bitsOf(s)&^want, "Outside")
	for i, key := range probes {
		require(HasKey(set, []byte(key)) == (want>>i&1 == 1), "HasKey")
	}
	if !s.Empty() {
		require(Touches(set, s) == (want&bitsOf(s) != 0), "Touches")
		require(HasSpan(set, s.Start, s.End) == (bitsOf(s)&^want == 0), "HasSpan")
	}
}
