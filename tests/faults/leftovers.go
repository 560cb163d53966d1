package faults

import (
	"math/rand/v2"

	"github.com/tikv-repair/tikv-repair/tests/leftovers"
)

// leaveLeftovers gives most stores a leftover of their engines, before the faults of files strike.
// A leftover is no fault, so the judge makes the same demands as without it. One store in eight
// gets a hole in a raft log instead, which is one.
func (s *site) leaveLeftovers(r *rand.Rand) {
	for i, dir := range s.life.dirs {
		kind, isFault := choose(r, leftovers.All), oneIn(r, 8)
		if isFault {
			kind = leftovers.Hole
		} else if oneIn(r, 4) {
			continue
		}
		b := blow{store: i, copyTo: -1, stage: file, fault: fault{name: "raft-log/hole",
			do: func(v victim) bool { return kind.Leave(v.t, v.fs(), v.dir) }}}
		if !s.land(b) {
			continue
		}
		s.tell("%s has the files of %s", dir, kind.Name)
		if isFault {
			s.landed = append(s.landed, b)
		}
	}
}
