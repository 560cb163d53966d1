package main

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// storeDamage is damage that can affect any row of a store.
type storeDamage struct {
	file   string // the beginning of its path in the store
	change func([]byte) []byte
	reason export.Reason
}

func flipHeader(b []byte) []byte { b[0] ^= 1; return b }

var storeDamages = map[string]storeDamage{
	"write-ahead log": {"db/0", flipMiddle, "damaged-store"},
	"raft log":        {"raft-engine/0", flipHeader, "damaged-store"},
	"MANIFEST":        {"db/MANIFEST", flipMiddle, "damaged-store"},
	"blob file":       {"db/titandb/0", nil, "damaged-store"},
	"raft directory":  {"", nil, "no-raft-log"},
}

func (s *site) damageStore(dir string, d storeDamage) {
	if d.file == "" {
		if err := s.mem.RemoveAll(dir + "/raft-engine"); err != nil {
			s.Fatal(err)
		}
		return
	}
	folder := s.mem.PathDir(dir + "/" + d.file)
	for _, name := range must(s.mem.List(folder)) {
		file, kind := folder+"/"+name, name[strings.LastIndex(name, ".")+1:]
		if strings.HasPrefix(file, dir+"/"+d.file) && kind != "sst" && kind != "rewrite" {
			hurt(s.T, s.mem, file, d.change)
		}
	}
}

// Two intact stores of three have each committed write. With only one, the damaged store may have
// had newer writes.
func TestReadersNeedNoDamagedStoreBesideAMajority(t *testing.T) {
	t.Parallel()
	const from, to = "2026-12-30T12:46:00Z", "2026-12-30T12:46:30Z"
	lines := []string{"dump --at " + afterMistakes, "tables --json",
		"diff --from " + from + " --to " + to, "history --json --since " + from + " --until " + to}
	intact, want := newSite(t, "tidb-mistakes"), map[string]string{}
	for _, line := range lines {
		want[line], _ = intact.run(0, line, intact.dirs...)
	}
	for name, damage := range storeDamages {
		t.Run(name, func(t *testing.T) {
			for i, dir := range storeTrio[:fixtures.Sample(1, 3)] {
				s := newSite(t, "tidb-mistakes")
				s.damageStore(dir, damage)
				if dir == "/store1" { // it has the only replicas of the tables 112 and 132
					s.wantDoubt(damage.reason, lines[0], s.dirs...)
					continue
				}
				for _, line := range lines {
					if got, _ := s.run(0, line, s.dirs...); got != want[line] {
						t.Errorf("%s: other rows beside the damaged %s", line, dir)
					}
				}
				s.wantDoubt(damage.reason, lines[0], dir, storeTrio[(i+1)%3])
			}
		})
	}
}

// The keys from x are on the stores 4, 8 and 9, and those before r on 5, 8 and 9.
func TestDamagedStoresCastDoubtOnlyOnTheirRanges(t *testing.T) {
	t.Parallel()
	s := newSite(t, "multi5-lost3")
	for _, dir := range []string{"/store0", "/store4"} { // 4 and 9
		s.damageStore(dir, storeDamages["raft directory"])
	}
	const dump = "dump --at 2026-11-21T05:00:00Z "
	s.run(0, dump+"--to 72", s.dirs...)
	s.wantDoubt("no-raft-log", dump+"--from 79", s.dirs...)
}
