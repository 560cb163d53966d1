package faults

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/scan"
)

// The operator of this file knows only the README: type check, paste its last command, and add a
// flag that a refusal names.

// mostRepairs is how many pasted commands may change the stores.
const mostRepairs = 2

// pasting returns the outage with an operator who pastes. PD is lost if that one would not give it.
// Each odd seed has a cluster of tiup.
func (o outage) pasting(pdURL string) *outage {
	o.pastes, o.withTiup, o.pdURL = true, o.seed%2 == 1 || o.variant == badLinks, pdURL
	o.repair = firstRepair{way: byRecover, withPD: o.repair.withPD,
		prefersWinner: o.repair.prefersWinner}
	return &o
}

// paste repairs the cluster as check says. It returns false if check knows no way.
func (p *person) paste() bool {
	if p.withTiup {
		p.deploy(stream(p.seed, ofHosts))
	}
	if len(p.network.Refusing) > 0 {
		p.installKey(p.check())
	}
	if p.variant == badLinks && len(p.given) > 0 {
		r := stream(p.seed, ofLinks)
		p.cutLinksOfCheck(r)
		p.letHostComeBack(r)
	}
	var beforeRepair screen
	for len(p.given) > 0 {
		checked := p.endMoves(p.check())
		p.judgePastedRepair(beforeRepair, checked)
		beforeRepair = screen{}
		if p.excusesMissingID(checked) {
			return false
		}
		command := p.chooseRepair(checked)
		if command == nil && p.leaveOutOtherCluster(checked) {
			continue
		} else if command == nil {
			return p.startCluster(checked)
		}
		if len(p.repairs) == mostRepairs {
			p.find(noEnd, "check wants one more repair after %d", mostRepairs)
			return false
		}
		if !p.runPasted(command, checked) {
			return false
		}
		beforeRepair = checked
		if p.withTiup && len(p.repairs) == 1 {
			p.letLostHostReturn(stream(p.seed, ofReturns), command)
		}
	}
	return false
}

// cluster returns the arguments that name all stores, and PD.
func (p *person) cluster() []string {
	args := p.dirs()
	if p.withTiup {
		args = []string{"--tiup", clusterName}
		for _, node := range p.leftOut {
			args = append(args, "--without", node)
		}
	} else if p.withPD {
		args = append([]string{pdDir}, args...)
	}
	return args
}

func (p *person) check() screen {
	args := p.cluster()
	if p.statesSafePoint {
		args = append(args, "--safe-point", p.life.safePoint.String())
	}
	checked := p.run(append([]string{"check"}, args...)...)
	for _, command := range checked.commands() {
		if slices.ContainsFunc(command, placeholderWord.MatchString) {
			p.find(placeholder, "%s", strings.Join(command, " "))
		}
	}
	return checked
}

var placeholderWord = regexp.MustCompile(`^[A-Z][A-Z-]*$|…`)

// next returns the section "Next" of a screen, and all that follows it.
func (s screen) next() string {
	_, next, _ := strings.Cut(s.stdout, "\nNext\n")
	return next
}

// commands returns the command lines of that section.
func (s screen) commands() (all [][]string) {
	for _, found := range printedCommand.FindAllStringSubmatch(s.next(), -1) {
		all = append(all, strings.Fields(strings.ReplaceAll(found[1], "\\\n", " ")))
	}
	return all
}

// chooseRepair returns the last repair that check has printed; nil if there is none. If check
// gives cases, the person knows that no other store runs, and which store has which id.
func (p *person) chooseRepair(checked screen) (command []string) {
	alone := len(p.given) == 1 && !p.withPD && len(p.life.dirs) > 1
	for _, words := range checked.commands() {
		givesUpOwn := slices.ContainsFunc(p.given, func(i int) bool {
			return checked.says(p.life.dirs[i]+" has lost its id.") && p.namesAsFailed(words, i)
		})
		switch {
		case words[0] == "recover" && (command == nil || !givesUpOwn),
			words[0] == "mend" && (command == nil || !alone):
			command = words
		}
	}
	return command
}

// namesAsFailed tells whether a command has a store in --failed-stores.
func (p *person) namesAsFailed(command []string, store int) bool {
	return slices.ContainsFunc(valuesOf(command, "--failed-stores"), func(name string) bool {
		return name == fmt.Sprint(p.life.ids[store]) || name == hostOf(store) ||
			name == nodeOf(store)
	})
}

// valuesOf returns the lists that follow a flag among some words.
func valuesOf(words []string, flag string) (values []string) {
	for i := 1; i < len(words); i++ {
		if words[i-1] == flag {
			values = append(values, strings.Split(words[i], ",")...)
		}
	}
	return values
}

var unusableDir = regexp.MustCompile(
	`(?m)^  \S*(/store\d) (has no data|cannot be read|belongs to another)`)

// startCluster ends an outage after a check without a repair. It returns false if the stores must
// not start.
func (p *person) startCluster(checked screen) bool {
	if !p.allowsStart(checked) {
		if len(p.repairs) > 0 ||
			!p.excuses(noUsableStore, !slices.ContainsFunc(p.given, p.isReadable)) {
			p.find(noEnd, "check ends with %d, and without a repair: %.300s", checked.status,
				checked.next())
		}
		return false
	}
	p.tryStart(checked)
	p.deployCopy(checked)
	p.giveUpMissing(checked)
	return true
}

// allowsStart tells whether a check of all stores lets the cluster start.
func (p *person) allowsStart(checked screen) bool {
	next := checked.next()
	if strings.Contains(next, "next step of each error") {
		return p.excuses(acceptedErrors, p.hasAcceptedErrors(checked))
	}
	return checked.status == 0 || strings.Contains(next, "nothing to repair") ||
		strings.Contains(next, "the stores need no repair") ||
		strings.Contains(next, "the stores are repaired") ||
		strings.Contains(next, "let resume restore PD's quorum")
}

// giveUpMissing gives up the stores without which check lets the cluster start.
func (p *person) giveUpMissing(checked screen) {
	for _, found := range unusableDir.FindAllStringSubmatch(checked.stdout, -1) {
		p.giveUp(slices.Index(p.life.dirs, found[1]))
	}
	for _, i := range slices.Clone(p.given) {
		if strings.Contains(checked.next(), nodeOf(i)) { // it is named as missing
			p.giveUp(i)
		}
	}
}

// hasAcceptedErrors tells whether check shows only errors that the person has let stay, by --force.
func (p *person) hasAcceptedErrors(checked screen) bool {
	found := errorLine.FindAllStringSubmatch(checked.stdout, -1)
	return len(found) > 0 && !slices.ContainsFunc(found,
		func(name []string) bool { return !slices.Contains(p.forced, name[1]) })
}

// tryStart types the commands that lead to the start of the servers, as far as they need no PD.
// These may end with 1, and steps for the operator: no host has a PD, for example.
func (p *person) tryStart(checked screen) {
	for _, command := range checked.commands() {
		if command[0] == "resume" && p.withTiup {
			if slices.Contains(command, "--pd-url") {
				p.find(noEnd, "resume would not start the servers: %s", command)
				continue
			}
			command = append(command, "--dry-run")
		} else if command[0] != "inspect" {
			continue
		}
		if s := p.run(command...); s.status > 1 {
			p.find(badStatus, "%s ends with %d: %.300s", command[0], s.status, s.lastError())
		} else if s.status == 0 && command[0] == "resume" {
			p.judgeSummaryOfResume(s)
		}
	}
}

// leaveOutOtherCluster does as check says if stores have different cluster ids. The person knows
// the right one. It returns false if that is not what check says.
func (p *person) leaveOutOtherCluster(checked screen) bool {
	i := slices.IndexFunc(p.given, func(i int) bool { return p.has(i, "identity/wrong-cluster") })
	if i < 0 || !checked.says("pass directories of one cluster") {
		return false
	}
	p.leftOut = append(p.leftOut, nodeOf(p.given[i]))
	p.giveUp(p.given[i])
	return true
}

// isReadable tells whether a store still has its database.
func (p *person) isReadable(store int) bool {
	return !slices.ContainsFunc(p.landed, func(b blow) bool {
		return b.store == store && (b.name == emptyVolume || b.name == "volume/db")
	})
}

// excusesMissingID tells whether check asks for the id of the cluster, and has to.
func (p *person) excusesMissingID(checked screen) bool {
	return checked.says("pass --store-id and --cluster-id") &&
		p.excuses(noClusterID, !p.hasClusterID())
}

// hasClusterID tells whether the id of the cluster can still be read from PD or a given store.
// Otherwise no command can be printed: the operator has to find that id in a log.
func (p *person) hasClusterID() bool { return p.withPD || len(p.withoutIdentity()) < len(p.given) }

// withoutIdentity returns the given stores whose record with the ids cannot be read.
func (p *person) withoutIdentity() []int {
	return slices.DeleteFunc(slices.Clone(p.given), func(i int) bool {
		o := scan.Options{NoRaft: true, NoRegions: true}.PastDamage()
		o.Overrides.NoRaft = true
		s, err := scan.Open(p.store(i).fs(), p.life.dirs[i], o)
		if err != nil {
			return false
		}
		defer s.Close()
		return s.Ident.ClusterID != 0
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
	asksSafePoint := false
	for attempt := range mostAttempts {
		args := slices.Concat(pasted, failed)
		for _, region := range slices.Sorted(maps.Keys(p.winners)) {
			args = append(args, "--winner", fmt.Sprintf("%d=%d", region, p.winners[region]))
		}
		for _, name := range p.forced {
			args = append(args, "--force="+name)
		}
		if asksSafePoint {
			args = append(args, "--safe-point", p.life.safePoint.String())
		}
		s := p.run(append(args, "--yes")...)
		if s.status == 0 || s.says("the stores need no repair, but PD does") {
			if printed := checked.commands(); slices.Equal(pasted, printed[len(printed)-1]) {
				p.judgeSummaryOfCheck(checked, s, slices.Equal(args, pasted))
			}
			p.notePasted(args, s, p.repeatAsDryRun(before, args, s))
			return true
		}
		message := s.lastError()
		if s.status != 1 {
			p.find(badStatus, "the command of check ends with %d: %.300s", s.status, message)
			return false
		}
		if p.endMoveOfRefusal(message) {
			before = clone(p.t, p.mem)
			continue
		}
		if attempt == 0 && !checked.says("the command will refuse") &&
			!checked.says("recover asks for") {
			p.find(unannounced, "%.300s", message)
		}
		switch lost := failedFlag.FindStringSubmatch(message); {
		case lost != nil && failed == nil:
			failed = []string{"--failed-stores", lost[1]}
		case strings.Contains(message, "bad-override") && len(p.winners) > 0:
			p.winners, p.prefersWinner = map[uint64]uint64{}, false
		case strings.Contains(message, "unknown-safe-point") && !asksSafePoint:
			asksSafePoint, p.statesSafePoint = true, true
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
		isGivenUp := !slices.Contains(args, p.life.dirs[i])
		if p.withTiup {
			isGivenUp = p.namesAsFailed(args, i)
		}
		// A node with a wrong store id stays in the repair, and resume starts it under that id.
		stays := p.withTiup && p.has(i, "identity/wrong-store") && !end.says(nodeOf(i))
		if isGivenUp && stays {
			p.failed = append(p.failed, p.life.ids[i])
		} else if isGivenUp {
			p.giveUp(i)
		}
	}
	p.saveLater(end)
	if slices.Contains(args, "--raft-lost") {
		p.moreArgs = []string{"--raft-lost"}
	}
	p.consistent = p.consistent || slices.Contains(args, "--to-ts")
}
