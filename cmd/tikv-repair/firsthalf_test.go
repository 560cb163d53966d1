package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// check opens a sound store once. Each of its choices still has the data loss of its own command,
// so no dry run has left a trace for the next one.
func TestCheckIsTheFirstHalfOfRecover(t *testing.T) {
	t.Parallel()
	for fixture, stores := range map[string]string{"v857-restored3": threeStores,
		"multi5-lost3": " /store0 /store1"} {
		mem := fixtures.Mem(t, fixture, fixtures.WithPD())
		run := func(line string, result any) *fixtures.Reads {
			var out, said strings.Builder
			e := memEnv(mem, &out, &said)
			reads := fixtures.CountReads(e.FS)
			e.FS = reads
			newApp(e).Run(t.Context(), strings.Fields(line+" --json"))
			if err := json.Unmarshal([]byte(out.String()), result); err != nil {
				t.Fatal(line, err, said.String())
			}
			return reads
		}
		var advice struct {
			Choices []struct {
				Command string
				Price   map[string]any
			}
		}
		all := run("check /pd"+stores, &advice)
		alone := run("check /store0", new(any)) // it needs no dry run
		for _, name := range must(mem.List("/store0/db")) {
			isReadAtOpening := strings.HasPrefix(name, "MANIFEST") ||
				strings.HasSuffix(name, ".log")
			if path := "/store0/db/" + name; isReadAtOpening && all.Of(path) > alone.Of(path) {
				t.Errorf("%s: %d bytes of %s are read, and %d by one opening", fixture,
					all.Of(path), name, alone.Of(path))
			}
		}
		if len(advice.Choices) < 2 {
			t.Fatalf("%s: %+v", fixture, advice)
		}
		for _, c := range advice.Choices {
			var own struct {
				Plan struct{ Price map[string]any }
			}
			run(strings.TrimPrefix(c.Command, "tikv-repair ")+" --dry-run", &own)
			delete(c.Price, "to_ts")
			if !reflect.DeepEqual(c.Price, own.Plan.Price) {
				t.Errorf("%s: the data loss is %v, and check says %v", c.Command, own.Plan.Price,
					c.Price)
			}
		}
	}
}
