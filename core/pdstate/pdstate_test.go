package pdstate

import (
	"encoding/json"
	"testing"
)

// Reports and plans have the field tiflash; PD has only the label.
func TestStoreJSON(t *testing.T) {
	for text, flash := range map[string]bool{
		`{"id":1,"address":"a:20160","state":"Up","labels":{"zone":"east"}}`:                      false,
		`{"id":2,"address":"","state":"Up","labels":{"engine":"tiflash"},"tiflash":true}`:         true,
		`{"id":3,"address":"","state":"Up","labels":{"engine":"tiflash_compute"},"tiflash":true}`: true,
	} {
		var s Store
		if err := json.Unmarshal([]byte(text), &s); err != nil || s.TiFlash() != flash {
			t.Errorf("%s: %+v, %v", text, s, err)
		}
		if b, err := json.Marshal(s); err != nil || string(b) != text {
			t.Errorf("%s, %v; want %s", b, err, text)
		}
	}
}
