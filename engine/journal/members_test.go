package journal

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
)

type someMembers struct {
	embeddedMembers
	Text string `json:"text,omitempty"`
	List []int
}

type embeddedMembers struct {
	Inner map[string]any `json:"inner"`
}

func TestReadMembersSkipsLargeValues(t *testing.T) {
	large := `[` + strings.Repeat(`{"text":"}\"],\\"},`, 1000) + `1]`
	b, err := readMembers(strings.NewReader(`{"plan":`+large+`, "text": "a:b","last":`+large+`}`),
		new(someMembers))
	if want := `{"plan":null, "text": "a:b","last":null}`; string(b) != want || err != nil {
		t.Errorf("%s, %v", b, err)
	}
}

// Valid JSON decodes as it would without the filter, and a file that is cut stays invalid.
func FuzzReadMembers(f *testing.F) {
	f.Add(`{"x":{"text":"no"},"text":"a\\","list":[1,2],"inner":{"x":[":"]},"y":"\""}`)
	f.Add(`{"x":[1,{"a":`)
	f.Add(`[{"a":1}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var want, got someMembers
		wantErr := json.Unmarshal([]byte(text), &want)
		b, err := readMembers(iotest.OneByteReader(strings.NewReader(text)), &got)
		if err != nil {
			t.Fatal(err)
		}
		if wantErr != nil || strings.Contains(text, `\u`) { // the tool escapes no name
			return
		}
		if err := json.Unmarshal(b, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s became %s: %v", text, b, err)
		}
		cut := strings.TrimSpace(text)
		b, _ = readMembers(strings.NewReader(cut[:len(cut)-1]), &got)
		if cut[0] == '{' && json.Valid(b) {
			t.Errorf("without its end, %s became %s", text, b)
		}
	})
}
