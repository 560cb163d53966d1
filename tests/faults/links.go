package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has two trials before a pasted outage. Neither may make the program give up a store
// that answers. They leave the site as it was.

const exitIO = 8

// cutLinksOfCheck breaks a link at some calls of check. It must then print the same commands as
// without that fault, or end with 8 and none.
func (p *person) cutLinksOfCheck(r *rand.Rand) {
	calm, calls := p.network, 0
	defer func() { p.network = calm }()
	p.network.Calls = &calls
	want := p.check()
	// The first three calls to each directory decide which nodes are gone.
	for _, among := range []int{3 * (len(p.life.dirs) + 1), max(calls, 1)} {
		p.network.CutAt = 1 + r.IntN(among)
		p.network.CutAfter, p.network.StaysCut = oneIn(r, 2), oneIn(r, 2)
		p.tell("a link breaks at call %d; for good: %t", p.network.CutAt, p.network.StaysCut)
		got := p.check()
		isSame := got.status == want.status &&
			slices.EqualFunc(got.commands(), want.commands(), slices.Equal)
		if hasGivenUp := got.status == exitIO && got.next() == ""; !isSame && !hasGivenUp {
			p.find(hostMistaken, "after a cut at call %d, check ends with %d: %.400s",
				p.network.CutAt, got.status, got.next())
		}
	}
}

// letHostComeBack keeps the host of a store silent during check, and lets it answer before the
// repair. If check needs no repair for that store, the person gives it up all the same.
func (p *person) letHostComeBack(r *rand.Rand) {
	store := p.given[r.IntN(len(p.given))]
	if !p.hasReplicas(store) {
		return
	}
	calm := p.network
	p.network.Silent = append(slices.Clip(calm.Silent), hostOf(store))
	command := p.chooseRepair(p.check())
	p.network = calm
	p.tell("%s comes back", hostOf(store))
	isPasted := command != nil && p.namesAsFailed(command, store)
	if !isPasted {
		names := []string{hostOf(store), nodeOf(store), fmt.Sprint(p.life.ids[store])}
		command = []string{"recover", "--tiup", clusterName, "--failed-stores", names[r.IntN(3)]}
	}
	s := p.runOn(clone(p.t, p.mem), 0, append(command, "--yes"))
	if s.status == 0 || isPasted && !strings.Contains(s.lastError(), "living-store") {
		p.find(hostMistaken, "%s ends with %d, although %s answers: %.300s", command, s.status,
			hostOf(store), s.lastError())
	}
}

// hasReplicas tells whether a store still opens with its true ids, and has region records.
func (p *person) hasReplicas(store int) bool {
	o := scan.Options{NoRaft: true}.PastDamage()
	o.Overrides.NoRaft = true
	s, err := scan.Open(p.store(store).fs(), p.life.dirs[store], o)
	if err != nil {
		return false
	}
	defer s.Close()
	return len(s.Regions) > 0 && !p.has(store, "identity/wrong-cluster") &&
		s.Ident.StoreID == p.life.ids[store]
}
