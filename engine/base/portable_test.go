package base_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
)

func TestErrorSurvivesJSON(t *testing.T) {
	cause := base.IO("read", "/a b/db/CURRENT", os.ErrNotExist)
	err := base.InStore("/a b", fmt.Errorf("store 4: %w", &base.Error{Class: base.ErrPartial,
		Op: "reset", Err: cause, Advice: advice.Say("`undo %D`", "/a b")}))
	var p *base.Portable
	if b, e := json.Marshal(base.Pack(err)); e != nil || json.Unmarshal(b, &p) != nil {
		t.Fatal(e)
	}
	got := p.Unpack()
	outer, ok := errors.AsType[*base.Error](got)
	if !ok || !errors.Is(outer.Class, base.ErrPartial) || !errors.Is(got, base.ErrIO) ||
		!errors.Is(got, os.ErrNotExist) || errors.Is(got, base.ErrCorrupt) {
		t.Errorf("classes of %+v", p)
	}
	next := base.Advice(got).MapDirs(func(dir string) string { return "h1:" + dir })
	if got.Error() != err.Error() || base.StoreOf(got) != "/a b" ||
		next.String() != "tikv-repair undo 'h1:/a b'" {
		t.Errorf("%v, store %q, next: %s", got, base.StoreOf(got), next)
	}
}
