package journal

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// A short form counts only while it is intact, and the entire file is unchanged.
func TestShortFormIsOnlyACache(t *testing.T) {
	for _, c := range []struct{ file, from, to, want string }{
		{"", "", "", "short"},
		{"result.json.short", "short", "shirt", "entire"},
		{"result.json", "entire", "changed", "changed"},
	} {
		fs, tx := published(t)
		if err := tx.FinishFenced(WithShort{Entire: "entire", Short: "short"}); err != nil {
			t.Fatal(err)
		}
		if c.file != "" {
			path := fs.PathJoin(tx.Backup(), c.file)
			old, err := fsys.ReadFile(fs, path, fsys.SmallFile)
			edited := bytes.ReplaceAll(old, []byte(c.from), []byte(c.to))
			if err := errors.Join(err, fsys.WriteFileSync(fs, path, edited, "")); err != nil {
				t.Fatal(err)
			}
		}
		var got string
		if err := tx.Short().Result(&got); err != nil || got != c.want {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestReadingEndsAtAZeroByte(t *testing.T) {
	for _, into := range []any{new(someMembers), new(map[string]any)} {
		b, err := readMembers(io.MultiReader(strings.NewReader("{}\n\x00"),
			iotest.ErrReader(errors.New("read too far"))), into)
		if err != nil || !errors.Is(decodeJSON("f", b, into), errs.ErrCorrupt) {
			t.Errorf("%T: %q, %v", into, b, err)
		}
	}
}
