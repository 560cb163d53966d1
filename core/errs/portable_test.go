package errs_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

func TestErrorSurvivesJSON(t *testing.T) {
	cause := errs.IO("read", "/a b/db/CURRENT", os.ErrNotExist)
	err := errs.InStore("/a b", fmt.Errorf("store 4: %w", &errs.Error{Class: errs.ErrPartial,
		Op: "reset", Err: cause, Advice: hint.Say("`undo %D`", "/a b")}))
	var p *errs.Portable
	if b, e := json.Marshal(errs.Pack(err)); e != nil || json.Unmarshal(b, &p) != nil {
		t.Fatal(e)
	}
	got := p.Unpack()
	outer, ok := errors.AsType[*errs.Error](got)
	if !ok || !errors.Is(outer.Class, errs.ErrPartial) || !errors.Is(got, errs.ErrIO) ||
		!errors.Is(got, os.ErrNotExist) || errors.Is(got, errs.ErrCorrupt) {
		t.Errorf("classes of %+v", p)
	}
	next := errs.Advice(got).MapDirs(func(dir string) string { return "h1:" + dir })
	if got.Error() != err.Error() || errs.StoreOf(got) != "/a b" ||
		next.String() != "tikv-repair undo 'h1:/a b'" {
		t.Errorf("%v, store %q, next: %s", got, errs.StoreOf(got), next)
	}
}
