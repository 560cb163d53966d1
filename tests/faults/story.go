package faults

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
)

// Story returns all that the simulator draws for the first seed: the life of the cluster, the
// places of its faults, its hosts, and the first command. It does not run the program, so the story
// depends on no screen, and on no T that the program chooses.
func (s Seeds) Story(t testing.TB) string {
	p := newPerson(newSite(t, s.draw(t, s.First)), nil)
	if p.withTiup {
		p.deploy(stream(p.seed, ofHosts))
	}
	p.tell("new log entries: %s", p.life.describeLogs())
	p.tell("operator: %s", p.describeOperator())
	return p.story.String()
}

// describeLogs returns the number of entries that a life adds, and a checksum of them.
func (l *life) describeLogs() string {
	entries, sum := 0, crc32.NewIEEE()
	for _, log := range l.logs {
		entries += len(log.added)
		for i, e := range log.added {
			fmt.Fprintf(sum, "%d %d %x\n", e.Index, log.times[i], e.Data)
		}
	}
	return fmt.Sprintf("%d, checksum %08x", entries, sum.Sum32())
}

// describeOperator returns the first command, and the habits of a person who has typed nothing yet.
func (p *person) describeOperator() string {
	command := string(p.way)
	if p.pastes {
		command = "check"
	}
	traits := []string{strings.Join(append([]string{command}, p.planFlags()...), " ")}
	add := func(has bool, trait string) {
		if has {
			traits = append(traits, trait)
		}
	}
	add(p.quick, "quick")
	add(p.cutAt != 0, fmt.Sprint("killed at write ", p.cutAt))
	add(p.undoes, "undoes")
	add(p.prefersWinner, "prefers --winner")
	return strings.Join(traits, ", ")
}
