package faults

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The operator of this file knows only the README: type check, paste its last command, and add a
// flag that a refusal names.

// mostRepairs is how many pasted commands may change the stores.
const mostRepairs = 2

// pasting returns the outage with an operator who pastes. PD is lost if that one would not give it.
func (o outage) pasting() *outage {
	o.pastes = true
	o.repair = firstRepair{way: byRecover, withPD: o.repair.withPD,
		prefersWinner: o.repair.prefersWinner}
	return &o
}

// paste repairs the cluster as check says. It returns false if check knows no way.
func (p *person) paste() bool {
	for len(p.given) > 0 {
		checked := p.check()
		command := p.chooseCommand(checked)
		if command == nil && p.leaveOutOtherCluster(checked) {
			continue
		} else if command == nil {
			return p.startUnrepaired(checked)
		}
		if len(p.repairs) == mostRepairs {
			p.find(noEnd, "check wants one more repair after %d", mostRepairs)
			return false
		}
		if !p.runPasted(command, checked) {
			return false
		}
	}
	return false
}

func (p *person) check() screen {
	args := []string{"check"}
	if p.withPD {
		args = append(args, pdDir)
	}
	return p.run(append(args, p.dirs()...)...)
}

// chooseCommand returns the last repair that check has printed; nil if there is none. If check
// gives cases, the person knows that no other store runs, and which store has which id.
func (p *person) chooseCommand(checked screen) (command []string) {
	_, next, _ := strings.Cut(checked.stdout, "\nNext\n")
	alone := len(p.given) == 1 && !p.withPD && len(p.life.dirs) > 1
	for _, found := range printedCommand.FindAllStringSubmatch(next, -1) {
		words := strings.Fields(strings.ReplaceAll(found[1], "\\\n", " "))
		givesUpOwn := slices.ContainsFunc(p.given, func(i int) bool {
			return slices.Contains(words, p.life.dirs[i]) &&
				slices.Contains(valuesOf(words, "--failed-stores"), fmt.Sprint(p.life.ids[i]))
		})
		switch {
		case words[0] == "recover" && (command == nil || !givesUpOwn),
			words[0] == "mend" && (command == nil || !alone):
			command = words
		}
	}
	return command
}

// valuesOf returns the list that a command gives to a flag.
func valuesOf(command []string, flag string) []string {
	if i := slices.Index(command, flag); i >= 0 {
		return strings.Split(command[i+1], ",")
	}
	return nil
}

var unusableDir = regexp.MustCompile(`(?m)^  (/store\d) (has no data|cannot be read|is of another)`)

// startUnrepaired ends an outage after a check without a repair. It returns false if the stores
// must not start.
func (p *person) startUnrepaired(checked screen) bool {
	_, next, _ := strings.Cut(checked.stdout, "\nNext\n")
	if checked.status == 0 || strings.Contains(next, "nothing to repair") ||
		strings.Contains(next, "the stores need no repair") ||
		strings.Contains(next, "recover would change nothing") ||
		strings.Contains(next, "tikv-repair resume") {
		for _, found := range unusableDir.FindAllStringSubmatch(checked.stdout, -1) {
			p.giveUp(slices.Index(p.life.dirs, found[1]))
		}
		return true
	}
	if len(p.repairs) > 0 || slices.ContainsFunc(p.given, p.isReadable) {
		p.find(noEnd, "check ends with %d, and without a repair: %.300s", checked.status, next)
	}
	return false
}

// leaveOutOtherCluster does as check says if stores have different cluster ids. The person knows
// the right one. It returns false if that is not what check says.
func (p *person) leaveOutOtherCluster(checked screen) bool {
	i := slices.IndexFunc(p.given, func(i int) bool { return p.has(i, "identity/wrong-cluster") })
	if i < 0 || !checked.says("give directories of one cluster") {
		return false
	}
	p.giveUp(p.given[i])
	return true
}

// isReadable tells whether a store still has its database.
func (p *person) isReadable(store int) bool {
	return !slices.ContainsFunc(p.landed, func(b blow) bool {
		return b.store == store && (b.name == emptyVolume || b.name == "volume/db")
	})
}

// giveUp takes a store out of the cluster.
func (p *person) giveUp(store int) {
	p.given = slices.DeleteFunc(p.given, func(other int) bool { return other == store })
	if !slices.Contains(p.failed, p.life.ids[store]) {
		p.failed = append(p.failed, p.life.ids[store])
	}
}

// runPasted runs a command of check, and adds what its refusals name. It returns false if the
// command does not work.
func (p *person) runPasted(pasted []string, checked screen) bool {
	before := clone(p.t, p.mem)
	p.winners = map[uint64]uint64{} // those of an earlier repair may be gone
	var failed []string
	for attempt := range mostAttempts {
		args := slices.Concat(pasted, failed)
		for _, region := range slices.Sorted(maps.Keys(p.winners)) {
			args = append(args, "--winner", fmt.Sprintf("%d=%d", region, p.winners[region]))
		}
		for _, name := range p.forced {
			args = append(args, "--force="+name)
		}
		s := p.run(append(args, "--yes")...)
		if s.status == 0 || s.says("the stores need no repair, but PD does") {
			p.notePasted(args, s, func() string {
				return p.runOn(clone(p.t, before), 0, append(args, "--dry-run", "--json")).stdout
			})
			return true
		}
		message := s.lastError()
		if s.status != 1 {
			p.find(badStatus, "the command of check ends with %d: %.300s", s.status, message)
			return false
		}
		if attempt == 0 && !checked.says("the command will refuse") && !checked.says("asks for") {
			p.find(unannounced, "%.300s", message)
		}
		switch lost := failedFlag.FindStringSubmatch(message); {
		case lost != nil && failed == nil:
			failed = []string{"--failed-stores", lost[1]}
		case strings.Contains(message, "bad-override") && len(p.winners) > 0:
			p.winners, p.prefersWinner = map[uint64]uint64{}, false
		case !p.addWinner(message) && !p.addForce(message):
			p.find(noEnd, "the refusal names no way on: %.400s", message)
			return false
		}
	}
	p.find(noEnd, "%d attempts do not lead to a repair", mostAttempts)
	return false
}

// notePasted tells the judge what a command that has worked was given.
func (p *person) notePasted(args []string, end screen, statement func() string) {
	p.repairs = append(p.repairs, doneRepair{end: end, readAll: true, statement: statement})
	for _, i := range slices.Clone(p.given) {
		if !slices.Contains(args, p.life.dirs[i]) {
			p.giveUp(i)
		}
	}
	if slices.Contains(args, "--raft-lost") {
		p.moreArgs = []string{"--raft-lost"}
	}
	p.consistent = p.consistent || slices.Contains(args, "--to-ts")
}
