package problem

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// fill gives each field one of a few values. Strings are among the words that the texts compare
// with.
func fill(r *rand.Rand, v reflect.Value, words []string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fill(r, v.Field(i), words)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), r.IntN(3), 2))
		for i := range v.Len() {
			fill(r, v.Index(i), words)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(r, v.Elem(), words)
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]uint64{"write": r.Uint64N(3)}))
	case reflect.String:
		v.SetString(words[r.IntN(len(words))])
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Int, reflect.Int64:
		v.SetInt(r.Int64N(3))
	default:
		v.SetUint(r.Uint64N(3))
	}
}

// Every part of every text must fit the facts, whatever they are.
func TestTextsFitTheFacts(t *testing.T) {
	compared := map[string]bool{"": true, "x": true}
	for _, m := range regexp.MustCompile(`eq \.\w+ "(.*?)"`).FindAllStringSubmatch(texts, -1) {
		compared[m[1]] = true
	}
	words := slices.Sorted(maps.Keys(compared))
	for _, p := range allKinds {
		r := rand.New(rand.NewPCG(1, 2))
		for range 300 {
			q := reflect.New(reflect.TypeOf(p).Elem())
			fill(r, q.Elem(), words)
			p := q.Interface().(Problem)
			if s := What(p) + Next(p); strings.Contains(s, "template: ") {
				t.Fatalf("%+v: %s", p, s)
			}
		}
	}
	for _, one := range templates().Templates() {
		name, _, _ := strings.Cut(one.Name(), nextSuffix)
		if !slices.Contains(Names(), name) && !strings.Contains(texts, `{{template "`+name+`"`) {
			t.Errorf("nothing uses the text %q", name)
		}
	}
}

// People paste the next step into a shell.
func TestNextStepsQuoteDirectories(t *testing.T) {
	const dir = "/my data"
	for _, p := range examples() {
		v := reflect.ValueOf(p).Elem()
		for name, value := range map[string]any{"Dir": dir, "Dirs": []string{dir},
			"LookIn": []string{dir}} {
			if f := v.FieldByName(name); f.IsValid() && f.Type() == reflect.TypeOf(value) {
				f.Set(reflect.ValueOf(value))
			}
		}
		if next := Next(p); strings.Count(next, dir) != strings.Count(next, "'"+dir+"'") {
			t.Errorf("%s: %s", p.Name(), next)
		}
	}
}
