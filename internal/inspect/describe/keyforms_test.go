package describe

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// All printed forms of a table's key give that key, and no form is taken for another one.
func FuzzTableKeyForms(f *testing.F) {
	for _, table := range []uint32{1, 70, 249, 254, 255, 511} {
		f.Add(table, int64(100), []byte{})
		f.Add(table, int64(0xFF00), []byte("\x00\x00\x00\x00\x00\x00\x00\xF7"))
	}
	f.Fuzz(func(t *testing.T, table uint32, handle int64, more []byte) {
		row := append(TableRowKey(int64(table), handle), more...)
		inKeyspace := append([]byte("x\x00\x00\x01"), row...)
		for _, user := range [][]byte{row, row[:9], row[:11], inKeyspace} {
			db := mvcc.LockKey(user)
			version := mvcc.AppendTS(bytes.Clone(db), 470610466230763527)
			if !isTableKey(user) {
				t.Errorf("%X is not a table's key", user)
			}
			for _, form := range [][]byte{db, db[1:], version, version[1:]} {
				escaped := ""
				for _, c := range form {
					escaped += fmt.Sprintf(`\%03o`, c)
				}
				for _, s := range []string{fmt.Sprintf(`"%X"`, form), escaped, "'" + escaped + "'"} {
					if b, err := ParseKey(s); err != nil || !bytes.Equal(b, form) {
						t.Errorf("%s: %X, %v", s, b, err)
					}
				}
				if got, ok := Decoded(form); !ok || !bytes.Equal(got, user) || isTableKey(form) {
					t.Errorf("%X: %X, %t, want %X", form, got, ok, user)
				}
			}
		}
	})
}
