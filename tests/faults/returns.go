package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/many"
)

// After a pasted repair, a lost host comes back with its disk: before TiKV has started, and later.
// The trial runs on a copy, and leaves the site as it was.

const returnMissed findingKind = "a host that is back is overlooked"

// letLostHostReturn plays that trial, if the repair has given up a lost store.
func (p *person) letLostHostReturn(r *rand.Rand, repair []string) {
	var lost []int
	for i := range p.life.dirs {
		if p.has(i, lostStore) && p.namesAsFailed(repair, i) {
			lost = append(lost, i)
		}
	}
	if len(lost) == 0 || !p.repairs[0].end.says("tikv-repair undo") {
		return
	}
	mem, network, runs := p.mem, p.network, p.runs
	defer func() { p.mem, p.network, p.runs = mem, network, runs }()
	back := lost[r.IntN(len(lost))]
	p.mem = clone(p.t, mem)
	_, err := vfs.Clone(p.readable, p.mem, p.life.dirs[back], p.life.dirs[back])
	must(p.t, err)
	if !p.hasReplicas(back) {
		return
	}
	p.network.Silent = slices.DeleteFunc(slices.Clone(network.Silent),
		func(host string) bool { return host == hostOf(back) })
	p.tell("%s comes back", hostOf(back))
	p.network.Booting = []string{hostOf(back)}
	p.wantRefusal(back, "booting", "resume", "--dry-run")
	p.network.Booting = nil
	p.returnBeforeStart(back)
	p.returnAfterStart(back)
}

// wantRefusal types a command that must name the store which is back, and say some more words.
func (p *person) wantRefusal(back int, words string, command ...string) screen {
	s := p.run(append(command, "--tiup", clusterName)...)
	if s.status != 1 || !s.says("living-store") || !s.says(nodeOf(back)) || !s.says(words) {
		p.find(returnMissed, "%s ends with %d, and must say %q: %.300s", command[0], s.status,
			words,
			s.lastError())
	}
	return s
}

func (p *person) returnBeforeStart(back int) {
	for _, command := range [][]string{{"check"}, {"status"}, {"resume", "--dry-run"}} {
		p.wantRefusal(back, "tikv-repair undo --tiup", command...)
	}
	s := p.runOn(clone(p.t, p.mem), 0, []string{"undo", "--yes", "--tiup", clusterName})
	if s.status != 0 {
		p.find(badStatus, "the advised undo ends with %d: %.300s", s.status, s.lastError())
	}
}

// returnAfterStart demands that the advice stops the store, and saves its rows before it moves
// them.
func (p *person) returnAfterStart(back int) {
	p.tell("TiKV has started")
	for _, i := range p.given {
		must(p.t, many.Start(p.store(i).fs(), p.life.dirs[i]))
	}
	s := p.wantRefusal(back, "undo is impossible", "status")
	dir := p.life.dirs[back]
	rest := s.stdout
	for _, step := range []string{"systemctl disable", "tikv-repair diff",
		fmt.Sprint(hostOf(back), ":", dir), "mv -T " + dir} {
		var found bool
		if _, rest, found = strings.Cut(rest, step); !found {
			p.find(returnMissed, "the steps lack %q, or have it too early", step)
			return
		}
	}
}
