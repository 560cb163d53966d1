package term

import (
	"slices"
	"strings"
	"testing"
)

func TestLists(t *testing.T) {
	for text, want := range map[string]string{
		"2,7,9":                       "2|7|9",
		"2, 7, 9":                     "2|7|9",
		"2 7 9":                       "2|7|9",
		"2,7,9,":                      "2|7|9",
		" 2,\n7\t9 ":                  "2|7|9",
		"[2 7 9]":                     "2|7|9",
		`["2", "7", "9"]`:             "2|7|9",
		"'2,7,9'":                     "2|7|9",
		"2；7":                         "2；7", // no list: the id is refused
		"2":                           "2",
		"":                            "",
		" , ":                         "",
		"tikv-1:20160, [::1]:20160":   "tikv-1:20160|[::1]:20160",
		"[::1]:20160,tikv-1.a.b:2016": "[::1]:20160|tikv-1.a.b:2016",
	} {
		if got := strings.Join(SplitList(text), "|"); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
	var ids IDs
	for _, text := range []string{"7, 2", "9"} {
		if err := ids.Set(text); err != nil {
			t.Error(err)
		}
	}
	if !slices.Equal(ids, IDs{7, 2, 9}) {
		t.Errorf("repeated flag: %v", ids)
	}
	for text, want := range map[string]string{"": "no id", ",": "no id", "2-7": `"2-7" is not an id`,
		"2,x": `"x" is not an id`, "-2": `"-2" is not`, "18446744073709551616": "is not an id"} {
		if err := ids.Set(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

// The values of a list have no separators, and are the same in each way to write the list.
func FuzzSplitList(f *testing.F) {
	for _, seed := range []string{"2, 7", `["2","7"]`, "`a b`.c,d.`e", "[::1]:1，\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		values := SplitList(text)
		for _, v := range values {
			if v == "" || !strings.Contains(text, v) ||
				strings.ContainsAny(v, ", \n") && !strings.Contains(v, "`") {
				t.Errorf("%q has the value %q", text, v)
			}
		}
		if strings.Contains(text, "`") {
			return
		}
		for _, separator := range []string{",", ", ", " ", `","`} {
			list := "[" + strings.Join(values, separator) + "]"
			if again := SplitList(list); !slices.Equal(again, values) {
				t.Errorf("%s: %q, want %q", list, again, values)
			}
		}
	})
}
