package faults

import (
	"cmp"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The operator of this file is tired, and reads no condition before a command. This person checks
// single nodes and pastes their advice, skips, repeats and reorders printed commands, loses the
// deleted-rows file, and discards the undo files early, but accepts no problem. After some sleep,
// the person does as check says.

const (
	rowLost       findingKind = "a surviving row is lost without an accepted problem"
	unfitStart    findingKind = "a start is advised on unfit stores"
	dutyForgotten findingKind = "discard changes what is left to do"
)

// cutPower gives one outage in three the same fault of the raft logs on each store, instead of its
// own. Each store then looks as if it were the only damaged one.
func (o *outage) cutPower(r *rand.Rand) {
	if !oneIn(r, 3) {
		return
	}
	f := choose(r, slices.DeleteFunc(sortedByName(fileFaults()), func(f fault) bool {
		return !strings.HasPrefix(f.name, "newest-raftlog/") && !strings.HasPrefix(f.name, "sst-")
	}))
	o.blows = nil
	for i := range o.life.dirs {
		o.blows = append(o.blows, blow{number: i + 1, fault: f, stage: file, store: i, copyTo: -1,
			seed: r.Uint64()})
	}
}

// tiredPerson keeps each command that a screen has printed.
type tiredPerson struct {
	*person
	*rand.Rand
	printed [][]string
	// hasRestored is set by the first call of restoreAgain.
	hasRestored bool
	// spoiled are the deleted-rows files that loseRowsFile has struck.
	spoiled []string
}

const tiredSteps = 8

// workTired lets the person work tired, and then rested.
func (p *person) workTired(r *rand.Rand) ending {
	if len(p.given) == 0 {
		return refused
	}
	if p.withTiup {
		p.deploy(stream(p.seed, ofHosts))
		p.network.Refusing = nil
	}
	t := &tiredPerson{person: p, Rand: r}
	steps := []func(){t.mendEachNode, t.mendEachNode, t.repairCluster, t.pasteAny, t.pasteAny,
		t.readStatus, t.discard, t.resume}
	for range tiredSteps {
		if len(p.given) > 0 && len(p.findings) == 0 {
			choose(r, steps)()
		}
	}
	p.tell("the operator has slept")
	started := len(p.findings) == 0 && t.finish()
	p.findings = slices.DeleteFunc(p.findings, func(f finding) bool {
		return p.excuses(tiredOperator, !slices.Contains([]findingKind{rowLost, unfitStart,
			replicasDiffer, dutyForgotten, onlyCopyLost, noEnd, circle}, f.kind))
	})
	switch {
	case !started:
		return refused
	case p.flagged():
		return flagged
	}
	return repaired
}

// stepCommand finds the commands of a screen, also those of its numbered steps.
var stepCommand = regexp.MustCompile(`(?m)^ +(?:\$ )?tikv-repair ((?:[^\n;]|\\\n)*)`)

// remember keeps and returns the commands of a screen that change stores without accepting a
// problem.
func (t *tiredPerson) remember(s screen) (commands [][]string) {
	for _, found := range stepCommand.FindAllStringSubmatch(s.stdout, -1) {
		words := strings.Fields(strings.ReplaceAll(found[1], "\\\n", " "))
		if !slices.Contains([]string{"check", "status", "inspect", "resume", "region", "dump",
			"compare", "history", "diff", "tables", "mvcc", "raft-log"}, words[0]) &&
			!strings.Contains(found[1], "--force") &&
			!slices.ContainsFunc(words, placeholderWord.MatchString) {
			commands = append(commands, words)
		}
	}
	t.printed = append(t.printed, commands...)
	return commands
}

// paste runs a printed command, and answers its question.
func (t *tiredPerson) paste(command []string) {
	before, nameless := clone(t.t, t.mem), t.withoutIdentity()
	s := t.run(append(slices.Clip(command), "--yes")...)
	t.remember(s)
	if s.status != 0 || command[0] != "recover" {
		return
	}
	args := append(slices.Clip(command), "--dry-run", "--json")
	t.repairs = append(t.repairs, doneRepair{end: s,
		statement: func() string { return t.runOn(clone(t.t, before), 0, args).stdout }})
	stillNameless := t.withoutIdentity()
	for _, i := range slices.Clone(t.given) {
		// A store that has got a new id stays, even if the person has named its true id as lost.
		isRenamed := slices.Contains(nameless, i) && !slices.Contains(stillNameless, i)
		isLeftOut := slices.Contains(valuesOf(command, "--without"), nodeOf(i))
		if t.namesAsFailed(command, i) && !isRenamed || isLeftOut {
			t.giveUp(i)
		}
	}
	t.loseRowsFile(s)
	t.restoreAgain(before)
}

// restoreAgain follows the first recover of every other outage. The person puts the snapshot of one
// store back, which is from before that repair. No start may be advised on it, if it is unfit.
func (t *tiredPerson) restoreAgain(snapshot *vfs.MemFS) {
	if t.hasRestored || len(t.given) < 2 || t.seed/2%2 == 0 {
		return
	}
	t.hasRestored = true
	dir := t.life.dirs[t.given[int(t.seed/4)%len(t.given)]]
	t.tell("%s gets its snapshot again", dir)
	must(t.t, t.mem.RemoveAll(dir))
	_, err := vfs.Clone(snapshot, t.mem, dir, dir)
	must(t.t, err)
	t.resume()
}

// mendEachNode checks one node after the other, and pastes one of the commands for each.
func (t *tiredPerson) mendEachNode() {
	for _, i := range slices.Clone(t.given) {
		args := []string{"check", t.life.dirs[i]}
		if t.withTiup {
			args = []string{"check", "--tiup", clusterName, nodeOf(i)}
		}
		if commands := t.remember(t.run(args...)); len(commands) > 0 && !oneIn(t.Rand, 8) {
			// The last one is usually that for a single store.
			t.paste(commands[max(t.IntN(len(commands)), t.IntN(len(commands)))])
		}
	}
}

// repairCluster checks all stores, and pastes one of the commands, or skips them.
func (t *tiredPerson) repairCluster() {
	if commands := t.remember(t.checkAndJudge()); len(commands) > 0 && !oneIn(t.Rand, 4) {
		t.paste(choose(t.Rand, commands))
	}
}

func (t *tiredPerson) pasteAny() {
	if len(t.printed) > 0 {
		t.paste(choose(t.Rand, t.printed))
	}
}

func (t *tiredPerson) readStatus() {
	t.remember(t.run(append([]string{"status"}, t.cluster()...)...))
}

// discard deletes the undo files of all stores, or of one. If check has demanded resume, it must
// still do so.
func (t *tiredPerson) discard() {
	const demand = "do not start TiKV yet"
	stores := t.dirs()
	if t.withTiup {
		stores = t.cluster()
	} else if oneIn(t.Rand, 3) {
		stores = []string{choose(t.Rand, stores)}
	}
	before := t.check()
	if t.run(append([]string{"discard", "--yes"}, stores...)...).status != 0 {
		return
	}
	if after := t.checkAndJudge(); before.says(demand) && !after.says(demand) {
		t.find(dutyForgotten, "check no longer demands resume: %.300s", after.next())
	}
}

// resume types the last command of the runbooks, whatever has happened before. Without tiup, even
// its dry run would wait for PD.
func (t *tiredPerson) resume() {
	if t.withTiup && t.run(append([]string{"resume", "--dry-run"}, t.cluster()...)...).status == 0 {
		t.judgeStart("resume", t.check())
	}
}

// checkAndJudge checks all stores. If that allows their start, they must be fit.
func (t *tiredPerson) checkAndJudge() screen {
	checked := t.check()
	if t.chooseRepair(checked) == nil && t.allowsStart(checked) {
		t.judgeStart("check", checked)
	}
	return checked
}

// finish does as check says, and accepts the problems that refusals name. It returns false if the
// cluster must not start.
func (t *tiredPerson) finish() bool {
	for range 2 * mostRepairs {
		if len(t.given) == 0 {
			return false
		}
		checked := t.checkAndJudge()
		repair, others := t.chooseRepair(checked), t.remember(checked)
		switch {
		case t.excusesMissingID(checked):
			return false
		case repair != nil:
			before := clone(t.t, t.mem)
			if !t.runPasted(repair, checked) {
				return false
			}
			t.judgePastedRepair(checked, t.check())
			if repair[0] == "recover" {
				t.loseRowsFile(t.repairs[len(t.repairs)-1].end)
				t.restoreAgain(before)
			}
		case t.allowsStart(checked):
			return true
		case t.leaveOutOtherCluster(checked):
		case len(others) > 0:
			t.paste(others[0])
		default:
			return t.startCluster(checked)
		}
	}
	t.find(noEnd, "check still allows no start")
	return false
}

// judgeStart starts the stores in the model of TiKV, because a command has advised that. They must
// serve each row that a disk had after the outage. checked names the stores that are missing.
func (t *tiredPerson) judgeStart(adviser string, checked screen) {
	defer func(given []int, failed []uint64) { t.given, t.failed = given, failed }(
		slices.Clone(t.given), slices.Clone(t.failed))
	t.giveUpMissing(checked)
	v := &verdict{person: t.person, at: mvcc.MaxTS}
	for _, s := range v.readStatements() {
		v.at = min(v.at, cmp.Or(s.Plan.ToTS, mvcc.MaxTS))
	}
	w, err := start(fixtures.Disk(t.mem), t.dirs())
	var records map[slot]string
	if err == nil {
		records, err = w.servedIf(v.differing)
	}
	if err != nil {
		t.find(kindOfFailedStart(err, unfitStart), "by %s: %v", adviser, err)
		return
	}
	v.served, v.locks = rowsOf(records), prewritesOf(records)
	for _, row := range keysOf(t.life.history) {
		want, got := t.life.history.at(row, v.at), v.served.at(row, mvcc.MaxTS)
		if t.excuses(rewindUndone, got.commit > v.at) {
			continue
		}
		if !v.isRight(row, want, got) && len(v.holders(row, want)) > 0 &&
			!v.excuses(seemsDeleted, v.mayBeDeleted(row, want, got)) &&
			!v.excusesLoss(row, want, got) {
			t.find(rowLost, "after %s: %s (%X) is %s, and should be %s", adviser, describeRow(row),
				row, got, want)
			return
		}
	}
}
