package faults

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/raftmoves"
)

// In this file, the outage has also interrupted the move of raft logs to the other engine. That
// damages nothing, so the judge makes the same demands as without it.

// beginMoves gives one or all stores an unfinished move. It leaves out those without a raft log.
func (s *site) beginMoves(r *rand.Rand) {
	chosen, isEverywhere := r.IntN(len(s.life.dirs)), oneIn(r, 3)
	for i := range s.life.dirs {
		if i != chosen && !isEverywhere {
			continue
		}
		if s.land(blow{store: i, copyTo: -1, fault: fault{name: "raft-move", do: beginMove}}) {
			s.tell("%s has an unfinished move of its raft log", s.life.dirs[i])
		}
	}
}

func beginMove(v victim) bool {
	hasLog := func(dir string) bool {
		names, _ := v.mem.List(v.dir + dir) // the volume may be lost
		return slices.ContainsFunc(names,
			func(n string) bool { return n == "CURRENT" || strings.HasSuffix(n, ".raftlog") })
	}
	if !hasLog("/raft") && !hasLog("/raft-engine") {
		return false
	}
	raftmoves.Begin(v.t, v.fs(), v.dir)
	return true
}

// endMoves pastes the clean of a check, if there is one, and returns the next check.
func (p *person) endMoves(checked screen) screen {
	printed := checked.commands()
	if !checked.says("end the move of the raft log, then") || len(printed) == 0 {
		return checked
	}
	p.runClean(printed[len(printed)-1])
	return p.check()
}

var cleanOfRefusal = regexp.MustCompile(`end the move first:\s+tikv-repair (.*)`)

// endMoveOfRefusal pastes the clean that the refusal of a repair names, and tells whether there was
// one. The check of a single sound store cannot know that a repair will follow.
func (p *person) endMoveOfRefusal(message string) bool {
	found := cleanOfRefusal.FindStringSubmatch(message)
	if found != nil {
		p.runClean(strings.Fields(found[1]))
	}
	return found != nil
}

func (p *person) runClean(command []string) {
	if s := p.run(append(command, "--yes")...); s.status != 0 {
		p.find(badStatus, "clean ends with %d: %.400s", s.status, s.lastError())
	}
	p.struck = clone(p.t, p.mem) // other operators try their repairs on these disks
}
