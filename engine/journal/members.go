package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
)

// The plan.json of a large cluster has hundreds of megabytes, and most readers want a few fields of
// it. encoding/json would hold and parse all of it. This file skips the others while it reads.

// readMembers returns the JSON object in r without the members for which v has no field. It checks
// no syntax: the caller decodes the result. It stops at a zero byte, which no JSON has. So a file
// that damage has enlarged need not fit into memory.
func readMembers(r io.Reader, v any) ([]byte, error) {
	names, isStruct := memberNames(v)
	f := memberFilter{names: names, wantsAll: !isStruct}
	_, err := io.Copy(&f, r)
	if errors.Is(err, errZeroByte) {
		return append(f.out, 0), nil
	}
	return f.out, err
}

var errZeroByte = errors.New("a zero byte")

// memberNames returns the JSON names of the fields of *v. isStruct is false if v may take others.
func memberNames(v any) (names []string, isStruct bool) {
	t := reflect.TypeOf(v)
	_, decodesItself := v.(json.Unmarshaler)
	if decodesItself || t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct {
		return nil, false
	}
	for _, field := range reflect.VisibleFields(t.Elem()) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		names = append(names, name, field.Name)
	}
	return names, true
}

// memberFilter copies a JSON object to out, with null as the value of each member that is not in
// names. It tracks only strings and brackets.
type memberFilter struct {
	names    []string
	wantsAll bool
	out      []byte

	depth             int
	inString, escaped bool
	nameStart         int  // where the current member begins in out
	skipping          bool // the value of the current member
}

func (f *memberFilter) Write(text []byte) (int, error) {
	for _, c := range text {
		switch {
		case c == 0:
			return 0, errZeroByte
		case f.inString:
			f.inString, f.escaped = f.escaped || c != '"', !f.escaped && c == '\\'
		case c == '"':
			f.inString = true
		case c == '{' || c == '[':
			if f.depth++; f.depth == 1 {
				f.nameStart = len(f.out) + 1
			}
		case c == '}' || c == ']':
			f.depth--
			f.skipping = f.skipping && f.depth > 0
		case c == ',' && f.depth == 1:
			f.skipping, f.nameStart = false, len(f.out)+1
		case c == ':' && f.depth == 1 && !f.skipping && !f.wantsMember():
			f.out, f.skipping = append(f.out, ":null"...), true
		}
		if !f.skipping {
			f.out = append(f.out, c)
		}
	}
	return len(text), nil
}

// wantsMember looks at the name at the end of out. Like encoding/json, it ignores case.
func (f *memberFilter) wantsMember() bool {
	name := bytes.Trim(f.out[f.nameStart:], "\" \t\r\n")
	return f.wantsAll || slices.ContainsFunc(f.names,
		func(n string) bool { return bytes.EqualFold([]byte(n), name) })
}
