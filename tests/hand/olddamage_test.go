package hand_test

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A table of the store is damaged, and an edit does not touch it. The edit succeeds: it must not
// fail for old damage once it is published.
func TestEditBesideOldDamage(t *testing.T) {
	const dir = "/store1"
	mem := only(t, "multi3-lost2", dir)
	do(t, mem, dir, regionedit.CutTail, regionedit.Args{}, "raft-tail", "multi-store")
	_, err := undo.Discard(memFS(mem), dir, undo.Options{})
	must(t, err)
	s := open(t, mem, dir)
	args := regionedit.Args{Regions: []uint64{mostData(t, s).ID}}
	files := s.DB.CF(scan.CFWrite).Files()
	i := slices.IndexFunc(files, func(f rocks.LevelFile) bool { return f.Level == 0 })
	if i < 0 {
		t.Fatal("the edit wrote no table of level 0")
	}
	table := s.DB.TablePath(files[i].Number)
	must(t, s.Close())
	b, err := fsys.ReadFile(memFS(mem), table, fsys.LargeFile)
	must(t, err)
	b[20] ^= 1
	must(t, fsys.WriteFileSync(memFS(mem), table, b, ""))
	do(t, mem, dir, regionedit.Tombstone, args, "rows-not-compared")
}
