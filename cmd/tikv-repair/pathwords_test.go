package main

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func TestWordsInAPathChangeNoDiagnosis(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		harm func(mem *vfs.MemFS, dir string)
		says string
	}{
		"no raft log": {func(mem *vfs.MemFS, dir string) {
			if err := mem.RemoveAll(dir + "/raft-engine"); err != nil {
				t.Fatal(err)
			}
		}, "there is no raft data"},
		"damaged log": {func(mem *vfs.MemFS, dir string) {
			hurt(t, mem, dir+"/db/MANIFEST-000005", flipMiddle)
		}, "the file is damaged, and not all of it can be read"},
	} {
		diagnose := func(parent string) string {
			mem, dir := vfs.NewMem(), "/"+parent+"/tikv"
			if _, err := vfs.Clone(fixtures.Mem(t, "single-levels"), mem, "/data",
				dir); err != nil {
				t.Fatal(err)
			}
			c.harm(mem, dir)
			return strings.ReplaceAll(read(t, mem, "check", dir).out, dir, "DIR")
		}
		want := diagnose("disk-1")
		if !strings.Contains(want, c.says) {
			t.Errorf("%s: check does not say %q:\n%s", name, c.says, want)
		}
		for _, parent := range []string{"block-1", "corrupt", "tablets"} {
			if got := diagnose(parent); got != want {
				t.Errorf("%s: in %s, check says\n%s\nand elsewhere\n%s", name, parent, got, want)
			}
		}
	}
}
