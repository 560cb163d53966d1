package faults

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// Program runs one command line of tikv-repair at a time on a file system, which all hosts share.
type Program func(fs fsys.FS, n Network, now time.Time, args []string) (status int, stdout,
	stderr string)

// screen is what one command has printed.
type screen struct {
	status         int
	stdout, stderr string
	killed         bool
}

func (s screen) says(text string) bool {
	return strings.Contains(s.stdout, text) || strings.Contains(s.stderr, text)
}

// lastError returns the error with which a command has ended, with its next step.
func (s screen) lastError() string {
	return s.stderr[max(0, strings.LastIndex(s.stderr, "error: ")):]
}

// person is the operator of an outage. The person types a repair, and then does what the program
// prints. The person knows which stores are lost, and nothing else about the faults.
type person struct {
	*site
	program Program
	network Network
	runs    int // commands so far

	// The arguments of the next repair.
	firstRepair
	given    []int // indexes in origin.dirs
	failed   []uint64
	forced   []string
	winners  map[uint64]uint64
	moreArgs []string // such as --raft-lost

	leftOut []string // nodes of tiup, for --without

	chosenRegions []uint64 // those with a --winner, in any repair

	repairs  []doneRepair
	findings []finding
	excused  []*excuse // each once
	// hasComparedFiles is set by saveLater.
	hasComparedFiles bool
}

// doneRepair is a repair that has ended with the status 0.
type doneRepair struct {
	// end is the screen of its last run. statement returns its --json, which has the plan and the
	// loss statement.
	end       screen
	statement func() string
	readAll   bool
	byFiles   bool
	// laterFile is that of deleted-rows after a repair by files; may be nil.
	laterFile []byte
}

func newPerson(s *site, program Program) *person {
	p := &person{site: s, program: program, firstRepair: s.repair, winners: map[uint64]uint64{}}
	for i, id := range s.life.ids {
		if s.has(i, lostStore) {
			p.failed = append(p.failed, id)
		} else {
			p.given = append(p.given, i)
		}
	}
	return p
}

func (p *person) dirs() (dirs []string) {
	for _, i := range p.given {
		dirs = append(dirs, p.life.dirs[i])
	}
	return dirs
}

func (p *person) find(kind findingKind, format string, args ...any) {
	p.findings = append(p.findings, finding{kind, fmt.Sprintf(format, args...)})
}

// run types a command.
func (p *person) run(args ...string) screen { return p.runOn(p.mem, 0, args) }

// runOn types a command on a file system. The program is killed at its write cutAt; 0: never.
func (p *person) runOn(mem *vfs.MemFS, cutAt int, args []string) (s screen) {
	var writes atomic.Int64
	dead := func() bool { return cutAt > 0 && writes.Load() >= int64(cutAt) }
	fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpLock {
			writes.Add(1)
		}
		if dead() {
			return errorfs.ErrInjected
		}
		return nil
	}))
	p.runs++
	now := p.life.now.Time().Add(time.Hour + time.Duration(p.runs)*time.Minute)
	p.tell("$ tikv-repair %s", strings.Join(args, " "))
	s.status, s.stdout, s.stderr = p.program(memfs.New(fs), p.network, now,
		slices.Concat(args, p.life.limitFlags(cutAt > 0), []string{"--progress=none"}))
	s.killed = dead()
	switch {
	case s.killed:
		p.tell("killed at write %d", cutAt)
	case slices.Contains(args, "--json"):
		p.tell("status %d", s.status)
	default:
		p.tell("%s%sstatus %d", s.stdout, s.stderr, s.status)
	}
	return s
}

// runCut is run, but the first command that writes enough is killed if the outage says so.
func (p *person) runCut(args ...string) screen {
	s := p.runOn(p.mem, p.cutAt, args)
	if s.killed {
		p.cutAt = 0
	}
	return s
}

// planFlags returns the flags that recover, reset and plan share.
func (p *person) planFlags() (flags []string) {
	if p.consistent {
		flags = append(flags, "--to-ts", "consistent")
	} else if p.toTS != 0 {
		flags = append(flags, "--to-ts", p.toTS.String())
	}
	if p.withPD {
		flags = append(flags, "--pd", pdDir)
	}
	if p.statesSafePoint {
		flags = append(flags, "--safe-point", p.life.safePoint.String())
	}
	for _, id := range p.failed {
		flags = append(flags, "--failed-stores", fmt.Sprint(id))
	}
	for _, region := range slices.Sorted(maps.Keys(p.winners)) {
		flags = append(flags, "--winner", fmt.Sprintf("%d=%d", region, p.winners[region]))
	}
	for _, name := range p.forced {
		flags = append(flags, "--force="+name)
	}
	return flags
}

// mostAttempts bounds the repairs that the person types before one works.
const mostAttempts = 12

// work repairs the cluster. It returns false if the program refuses, and names no way on.
func (p *person) work() bool {
	if len(p.given) == 0 || !p.repairOnce() {
		return false
	}
	if p.readsAll() || p.undamaged() {
		return true
	}
	// Such a repair says that it has not looked at everything. The person lets recover do that.
	p.way, p.quick, p.toTS, p.consistent = byRecover, false, 0, false
	p.winners = map[uint64]uint64{} // their regions may be gone
	return p.repairOnce()
}

// repairOnce types the repair, and adds what each refusal names, until the repair works.
func (p *person) repairOnce() bool {
	for range mostAttempts {
		if p.way == byReset && len(p.failed)+len(p.winners)+len(p.moreArgs) > 0 {
			p.way = byRecover // reset lacks these flags
		}
		if p.variant == flaky {
			p.judgeFlakyReads()
		}
		var s screen
		if p.way == byFiles {
			s = p.repairByFiles()
		} else {
			s = p.repairAtOnce()
		}
		switch {
		case s.killed: // and undone
		case s.status == 0, s.says("the stores need no repair, but PD does"): // resume does that
			return true
		case s.status == 3:
			if !p.leaveHalfWay(s) {
				return false
			}
		case !p.follow(s):
			return false
		}
	}
	p.find(noEnd, "%d attempts do not lead to a repair", mostAttempts)
	return false
}

// repairAtOnce types recover or reset.
func (p *person) repairAtOnce() screen {
	args := slices.Concat([]string{string(p.way)}, p.planFlags(), p.moreArgs, p.dirs())
	if p.quick {
		args = append(args, "--quick")
	}
	before := p.struck
	if len(p.repairs) > 0 {
		before = clone(p.t, p.mem)
	}
	s := p.runCut(append(args, "--yes")...)
	if s.killed {
		s = p.goOnAfterKill(before, append(args, "--yes"))
	}
	p.judgeUnsearched(args, s)
	if s.status == 0 && !s.killed {
		p.repairs = append(p.repairs, doneRepair{end: s, readAll: p.readsAll(),
			statement: p.repeatAsDryRun(before, args, s)})
		p.saveLater(s)
	}
	return s
}

var printedCommand = regexp.MustCompile(`(?m)^ +tikv-repair ((?:[^\n;]|\\\n)*)`)

// askStatus returns the first command that status prints under "Next".
func (p *person) askStatus() []string {
	s := p.run(append([]string{"status"}, p.dirs()...)...)
	_, next, _ := strings.Cut("\n"+s.stdout, "\nNext")
	found := printedCommand.FindStringSubmatch(next)
	if found == nil {
		p.find(noEnd, "status prints no command")
		return []string{"check"}
	}
	return strings.Fields(strings.ReplaceAll(found[1], "\\\n", " "))
}

// goOnAfterKill takes a killed repair back, or finishes it as status says. It returns a screen that
// is killed if the person has to begin again.
func (p *person) goOnAfterKill(before *vfs.MemFS, typed []string) screen {
	next := p.askStatus()
	switch next[0] {
	case "resume": // only the last lines are missing
		return p.run(typed...)
	case "check", "discard": // nothing was written
		return screen{killed: true}
	}
	if p.undoes || next[0] == "undo" {
		p.undo(before)
		return screen{killed: true}
	}
	s := p.run(append(next, "--yes")...)
	if s.status != 0 && s.status != 3 { // leaveHalfWay judges 3
		p.find(noEnd, "the command of status ends with %d", s.status)
	}
	if next[0] == "clean" { // the stores were done
		return p.run(typed...)
	}
	return s
}

// undo takes the last repair back. Then the stores must be as they were before it.
func (p *person) undo(before *vfs.MemFS) {
	if s := p.run(append([]string{"undo", "--yes"}, p.dirs()...)...); s.status != 0 {
		p.find(noEnd, "undo ends with %d", s.status)
	}
	if path := p.firstChange(before); path != "" {
		p.find(notUndone, "undo has not restored %s", path)
	}
}

// leaveHalfWay deals with a repair that has written the stores, and has then failed. It returns
// true if the person can begin again.
func (p *person) leaveHalfWay(failed screen) bool {
	// A repair by files cannot know of a wrong row before it writes. One that does not read all
	// files sees a record beyond the bounds of its SST only when it verifies the store.
	unread := !p.readsAll() && slices.ContainsFunc(p.landed, func(b blow) bool {
		return strings.HasSuffix(b.name, "/wrong-seq") || strings.HasSuffix(b.name, "/wrong-order")
	})
	if !p.excuses(unreadDamage, (p.way == byFiles || unread) && !p.undamaged()) {
		p.find(failsLate, "the repair ends with 3: %.300s", failed.lastError())
	}
	if p.way != byFiles {
		if p.tryRelease().status == 0 {
			p.find(releasedUnverified, "release removes the fences after the repair has failed")
			return false
		}
		if next := p.askStatus(); next[0] != "undo" {
			if p.run(append(next, "--yes")...).status != 0 {
				p.find(noEnd, "the command of status fails again")
			}
			return false
		}
	}
	if len(p.findings) > 0 {
		return false
	}
	p.undo(p.struck)
	p.way, p.quick = byRecover, false
	return true
}

// tryRelease types release with the plan in undo files, as someone who is stuck would.
func (p *person) tryRelease() screen {
	undoDirs := p.dirs()[0] + "/tikv-repair"
	ids, _ := p.mem.List(undoDirs)
	slices.Sort(ids)
	for _, id := range slices.Backward(ids) {
		file := undoDirs + "/" + id + "/plan.json"
		if _, err := p.mem.Stat(file); err == nil {
			return p.run(append([]string{"release", "--yes", "--plan", file}, p.dirs()...)...)
		}
	}
	return screen{status: 12}
}

var (
	forceFlag  = regexp.MustCompile(`--force=([a-z-]+)`)
	winnerFlag = regexp.MustCompile(`--winner (\d+)=(\d+|STORE)`)
	storeDir   = regexp.MustCompile(`/store\d`)
	failedFlag = regexp.MustCompile(`--failed-stores ([\d,]+)`)
)

// follow changes the arguments as a refusal says. It returns false if the refusal names nothing
// that the person has not tried.
func (p *person) follow(refusal screen) bool {
	// To reset, a store with a wrong cluster id is a mistake in its command line.
	if !slices.Contains([]int{1, 2, 10}, refusal.status) &&
		!p.excuses(foreignStore, p.way == byReset && refusal.says("the store belongs to cluster")) {
		p.find(badStatus, "status %d: %.300s", refusal.status, refusal.lastError())
		return false
	}
	message := refusal.lastError()
	if strings.Contains(message, "bad-override") && len(p.winners) > 0 {
		p.winners, p.prefersWinner = map[uint64]uint64{}, false // it says to correct the option
		return true
	}
	if refusal.status == 1 && (p.addWinner(message) || p.addForce(message)) ||
		p.addSafePoint(message) || p.addFailed(message) {
		return true
	}
	if p.way != byRecover || p.quick { // recover repairs more than the other ways
		p.way, p.quick = byRecover, false
		return true
	}
	if p.addRaftLost(message) || p.leaveOut(message) {
		return true
	}
	if p.rewinds() && refusal.status == 1 { // this T is not possible
		p.toTS, p.consistent = 0, false
		return true
	}
	if !p.excuses(noUsableStore,
		len(p.given) == 1 && (refusal.status == 1 || strings.Contains(message, p.dirs()[0]))) {
		p.find(noEnd, "the refusal names no way on: %.400s", message)
	}
	return false
}

func (p *person) addForce(message string) (added bool) {
	for _, found := range forceFlag.FindAllStringSubmatch(message, -1) {
		// The person can look the safe point up.
		if !slices.Contains(p.forced, found[1]) && found[1] != "unknown-safe-point" {
			p.forced, added = append(p.forced, found[1]), true
		}
	}
	return added
}

// addWinner takes the replica that a refusal offers. It does so once for each region.
func (p *person) addWinner(message string) bool {
	found := winnerFlag.FindStringSubmatch(message)
	if found == nil || !p.prefersWinner || len(p.winners) >= 3 {
		return false
	}
	region, _ := strconv.ParseUint(found[1], 10, 64)
	store, err := strconv.ParseUint(found[2], 10, 64)
	if _, chosen := p.winners[region]; chosen || err != nil {
		return false
	}
	p.winners[region], p.chosenRegions = store, append(p.chosenRegions, region)
	return true
}

// addSafePoint states the safe point if a rewind needs it.
func (p *person) addSafePoint(message string) bool {
	if p.statesSafePoint || !strings.Contains(message, "unknown-safe-point") &&
		!strings.Contains(message, "--pd PD-DIR") {
		return false
	}
	p.statesSafePoint = true
	return true
}

// addFailed gives up the stores that a refusal misses.
func (p *person) addFailed(message string) (added bool) {
	found := failedFlag.FindStringSubmatch(message)
	if found == nil || strings.Contains(message, "leave out") {
		return false
	}
	for text := range strings.SplitSeq(found[1], ",") {
		id, err := strconv.ParseUint(text, 10, 64)
		if err == nil && !slices.Contains(p.failed, id) {
			p.failed, added = append(p.failed, id), true
		}
	}
	return added
}

func (p *person) addRaftLost(message string) bool {
	if !strings.Contains(message, "--raft-lost") || slices.Contains(p.moreArgs, "--raft-lost") {
		return false
	}
	p.moreArgs = append(p.moreArgs, "--raft-lost")
	return true
}

// leaveOut gives up a store that the program cannot use at all: its volume is empty, or its
// identity is wrong.
func (p *person) leaveOut(message string) bool {
	for _, i := range p.given {
		unusable := p.has(i, emptyVolume) || p.has(i, "volume/db")
		advised := strings.Contains(message, "leave") || unusable
		named := slices.Contains(storeDir.FindAllString(message, -1), p.life.dirs[i]) ||
			p.has(i, "identity/wrong-cluster") || p.has(i, "identity/wrong-store")
		if advised && named && len(p.given) > 1 {
			p.given = slices.DeleteFunc(p.given, func(other int) bool { return other == i })
			if !slices.Contains(p.failed, p.life.ids[i]) {
				p.failed = append(p.failed, p.life.ids[i])
			}
			return true
		}
	}
	return false
}
