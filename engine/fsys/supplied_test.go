package fsys

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

func TestReadText(t *testing.T) {
	const text = "a = '姓名'\r\n"
	forms := map[string][]byte{"plain": []byte(text), "mark": []byte("\uFEFF" + text)}
	for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		b, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().Bytes([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		forms[fmt.Sprint("utf16-", order)] = b
	}
	fs := NewMem(vfs.NewMem())
	for name, plain := range forms {
		var packed bytes.Buffer
		z := gzip.NewWriter(&packed)
		if _, err := z.Write(plain); errors.Join(err, z.Close()) != nil {
			t.Fatal(err)
		}
		for _, content := range [][]byte{plain, packed.Bytes()} {
			if err := WriteFileSync(fs, name, content, ""); err != nil {
				t.Fatal(err)
			}
			limit := int64(max(len(content), len(text))) // it holds for the file and for the text
			if got, err := ReadText(fs, name, limit); string(got) != text {
				t.Errorf("%s: %q, %v", name, got, err)
			}
			if _, err := ReadText(fs, name, limit-1); !errors.Is(err, errs.ErrUsage) {
				t.Errorf("%s is beyond the limit: %v", name, err)
			}
		}
	}
}

func TestReadTextFromPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fs := new(Rescue).Over(NewOS())
	if _, err := w.WriteString("\uFEFFx"); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	if got, err := ReadText(fs, fmt.Sprint("/dev/fd/", r.Fd()), 9); string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := ReadText(fs, fmt.Sprint("/dev/fd/", r.Fd()), 9); string(got) != "x" {
		t.Errorf("the second time: %q, %v", got, err)
	}
	if _, err := ReadText(NewOS(), "/dev/zero", 1<<20); !errors.Is(err, errs.ErrUsage) {
		t.Errorf("a file without end: %v", err)
	}
}

// A text reads the same in every encoding, and no bytes make the readers pass their limit.
func FuzzSuppliedText(f *testing.F) {
	for _, seed := range []string{"{\"a\": 1}\r\n", "[表]\n", "\xff\xfe{\x00", gzipMagic} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		const limit = 1 << 10
		read := func(reader func(FS, string, int64) ([]byte, error), file []byte) (string, error) {
			fs := NewMem(vfs.NewMem())
			if err := WriteFileSync(fs, "f", file, ""); err != nil {
				t.Fatal(err)
			}
			b, err := reader(fs, "f", limit)
			return string(b), err
		}
		if got, err := read(ReadText, []byte(text)); err == nil && len(got) > limit {
			t.Errorf("%d bytes", len(got))
		}
		if got, err := read(ReadJSONText, []byte(text)); err == nil && json.Valid([]byte(text)) &&
			got != text {
			t.Errorf("JSON %q is read as %q", text, got)
		}
		if !utf8.ValidString(text) || strings.Contains(text, "\x00") || len(text) > limit/4 {
			return
		}
		for _, e := range []encoding.Encoding{unicode.UTF8BOM,
			unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
			unicode.UTF16(unicode.BigEndian, unicode.UseBOM)} {
			b, _ := e.NewEncoder().Bytes([]byte(text))
			if got, err := read(ReadText, b); err != nil || got != text {
				t.Errorf("%v: %q, %v, want %q", e, got, err, text)
			}
		}
	})
}
