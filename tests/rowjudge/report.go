package rowjudge

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// ParseCases reads cases with spaces between them. Each is a seed, FIRST-LAST, or a shrunk case as
// Case.String has written it.
func ParseCases(text string) (cases []Case, _ error) {
	for _, word := range strings.Fields(text) {
		seeds, without, _ := strings.Cut(word, "/")
		var first, last int
		if n, _ := fmt.Sscanf(seeds, "%d-%d", &first, &last); n == 0 {
			return nil, fmt.Errorf("%s is no seed, and not FIRST-LAST", word)
		}
		var parts []int
		for part := range strings.FieldsFuncSeq(without, func(r rune) bool { return r == ',' }) {
			n, err := strconv.Atoi(part)
			if err != nil {
				return nil, err
			}
			parts = append(parts, n)
		}
		for seed := first; seed <= max(first, last); seed++ {
			cases = append(cases, Case{seed, parts})
		}
	}
	return cases, nil
}

// Shrink removes parts of a case, as long as it keeps the kind of its finding. A round tries each
// part alone, and then many of the needless ones together.
func (j *Judge) Shrink(v Verdict) Verdict {
	without := func(parts ...int) Case {
		return Case{v.Seed, slices.Sorted(slices.Values(slices.Concat(v.Without, parts)))}
	}
	var needed []int
	for {
		parts := slices.DeleteFunc(generate(v.Case, j.dialect).parts,
			func(part int) bool { return slices.Contains(needed, part) })
		slices.Reverse(parts) // later steps depend on earlier ones
		var cases []Case
		for _, part := range parts {
			cases = append(cases, without(part))
		}
		var needless []int
		smallest := v
		for i, smaller := range j.Judge(cases) {
			if smaller.Kind != v.Kind {
				needed = append(needed, parts[i])
			} else {
				needless, smallest = append(needless, parts[i]), smaller
			}
		}
		if needless == nil {
			return v
		}
		cases = nil
		for n := len(needless); n > 1; n = n * 3 / 4 {
			cases = append(cases, without(needless[:n]...))
		}
		for _, smaller := range slices.Backward(j.Judge(cases)) {
			if smaller.Kind == v.Kind {
				smallest = smaller
			}
		}
		v = smallest
	}
}

func (v Verdict) String() string {
	return fmt.Sprintf("case %s: %s: %s\n%s\n=> %s", v.Case, v.Mode, v.Kind,
		strings.Join(v.Story, "\n"), v.Detail)
}

// maxNeedless is the share of needless refusals at which a mode fails, in percent. It counts from
// minTried attempts on.
const maxNeedless, minTried = 20, 20

// Test plays cases, logs the counts, and fails at each finding. It shrinks the first case of some
// kinds of findings, because that takes as long as a hundred cases.
func (j *Judge) Test(cases []Case, kindsToShrink int) {
	t := j.T
	byMode, byKind := map[string][]Verdict{}, map[string][]Verdict{}
	for _, v := range j.Judge(cases) {
		byMode[v.Mode] = append(byMode[v.Mode], v)
		if kind := v.Mode + ": " + v.Kind; v.Kind != "" {
			byKind[kind] = append(byKind[kind], v)
		}
	}
	for _, mode := range slices.Sorted(maps.Keys(byMode)) {
		var findings, undecided, tried, refused, needless int
		for _, v := range byMode[mode] {
			if v.Kind != "" {
				findings++
			} else if v.IsUndecided {
				undecided++
			}
			tried, refused, needless = tried+v.Tried, refused+v.Refused, needless+len(v.Needless)
			if len(cases) == 1 {
				t.Log(strings.Join(v.Story, "\n"), "\n", v.Script)
			}
			for _, reason := range v.Needless {
				t.Logf("case %s: %s refuses needlessly: %.400s", v.Case, mode,
					strings.Join(strings.Fields(reason), " "))
			}
		}
		t.Logf("%s: %d cases, %d with a finding, %d undecided; %d of %d refused, %d needlessly",
			mode, len(byMode[mode]), findings, undecided, refused, tried, needless)
		if tried >= minTried && needless*100 > tried*maxNeedless {
			t.Errorf("%s refuses too much", mode)
		}
	}
	kinds := slices.Sorted(maps.Keys(byKind))
	for _, kind := range kinds {
		var seeds []int
		for _, v := range byKind[kind] {
			t.Log(v)
			seeds = append(seeds, v.Seed)
		}
		t.Errorf("%s: seeds %s", kind, join(seeds, " "))
	}
	for i, kind := range kinds {
		if i < kindsToShrink {
			t.Log("shrunk: ", j.Shrink(byKind[kind][0]))
		}
	}
}
