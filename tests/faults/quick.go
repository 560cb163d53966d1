package faults

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Two operators repair copies of one outage, with and without --quick. The quick repair must end
// with the rows of the full one, or refuse, or leave damage that the commands of status then name.
// In the last case, a full repair must still save each row that it would have saved at first.

// These break the demands of this file.
const (
	quickHidesDamage findingKind = "--quick ends with other rows, and no deferred check says so"
	quickGivesUp     findingKind = "--quick has given up a row that the full repair keeps"
	quickOwesNothing findingKind = "status does not list what --quick has put off"
	quickVerifies    findingKind = "--quick calls unread rows verified"
)

// How an outage of these operators ends.
const (
	sameRows     ending = "with the rows of the full repair"
	readsMore    ending = "with these rows after --quick has met damage"
	quickRefuses ending = "refused with --quick"
	namedLater   ending = "with damage that the deferred check names"
	noFullRepair ending = "refused without --quick, too"
)

var valuesDestroyed = newExcuse("values-destroyed",
	"without the schema, a row that GC has left without its value looks damaged")

var rowsCollected = newExcuse("rows-collected",
	"T is below the safe point, and the full repair, too, finds that GC has taken rows of T")

// twin returns another operator, who has a copy of the cluster as the outage has left it.
func (p *person) twin() *person {
	s := *p.site
	s.mem = clone(p.t, p.struck)
	return newPerson(&s, p.program)
}

// servedRows starts the stores in the model of TiKV. It fails if that meets damage, or if the
// replicas differ.
func (v *verdict) servedRows() (rows, error) {
	w, err := start(fixtures.Disk(v.mem), v.dirs())
	if err != nil {
		return nil, err
	}
	records, err := w.servedIf(v.differing)
	v.locks = prewritesOf(records)
	return rowsOf(records), err
}

// mayLack tells whether a reader gets the same as from a version, although the stores lack it.
func (v *verdict) mayLack(row string, x version) bool {
	return v.excusesDrop(row) || v.excuses(lockStays, v.locks[prewrite{row, x.start}])
}

// isCollectedAt tells whether GC may take the version of a row that a reader at t finds.
func (l *life) isCollectedAt(t mvcc.TS) bool {
	return slices.ContainsFunc(keysOf(l.history), func(row string) bool {
		x := l.history.at(row, t)
		return x.exists() && x.commit < l.history.at(row, l.safePoint).commit
	})
}

// metDamage tells whether a repair had to accept unreadable rows, or has deleted a replica.
func (v *verdict) metDamage() bool {
	return slices.Contains(v.forced, "unreadable-rows") ||
		slices.ContainsFunc(v.repairs, func(r doneRepair) bool {
			return deletesReplica.MatchString(r.statement())
		})
}

// workQuickly plays both operators, and judges the quick one.
func (p *person) workQuickly() ending {
	// Other variants judge the full repair, so its other findings do not count here.
	full := p.twin()
	full.quick, full.cutAt = false, 0
	if len(full.given) == 0 || !full.repairOnce() {
		return noFullRepair
	}
	if full.readsAll() {
		p.judgeTypedRepair(full)
	}
	ofFull := &verdict{person: full, at: cmp.Or(full.toTS, mvcc.MaxTS)}
	want, err := ofFull.servedRows()
	if err != nil {
		return noFullRepair
	}
	p.tell("another operator has a copy of the outage")
	if !p.repairOnce() || !p.quick { // a refusal makes the operator leave the flag out
		return quickRefuses
	}
	v := &verdict{person: p, at: ofFull.at}
	got, err := v.servedRows()
	for _, row := range keysOf(want, got) {
		if a, b := want.at(row, mvcc.MaxTS), got.at(row, mvcc.MaxTS); err == nil &&
			!a.readsAs(b) && !v.mayLack(row, a) {
			err = fmt.Errorf("%s (%X) is %s, and not %s", describeRow(row), row, b, a)
		}
	}
	isNamed := p.runDeferredChecks()
	hasReadAll := strings.Contains(p.story.String(), "reading all files")
	if (isNamed || hasReadAll) && p.undamaged() &&
		!p.excuses(valuesDestroyed, p.life.age.halfDestroyed && p.life.dropped != 0) &&
		!p.excuses(rowsCollected, p.life.isCollectedAt(full.rewoundTo()) && ofFull.metDamage()) {
		p.find(falseAlarm, "without a fault, --quick reads all (%t), or a deferred check fails (%t)",
			hasReadAll, isNamed)
	}
	if err == nil && hasReadAll {
		return readsMore
	}
	if err == nil {
		return sameRows
	}
	if !isNamed {
		p.find(quickHidesDamage, "%v", err)
	}
	v.judgeLaterRepair(want)
	return namedLater
}

var (
	deferredCheck  = regexp.MustCompile(`(?m)^ +\$ tikv-repair ((?:check --checksums|compare) .*)`)
	unreadRows     = regexp.MustCompile(`(?i)old data was not read|to also compare the rows`)
	deletesReplica = regexp.MustCompile(`"kind": ?"tombstone"`)
	plainCheck     = regexp.MustCompile(`tikv-repair (check /.*)`)
)

// runDeferredChecks pastes the commands that read the old rows. It returns true if one finds
// damage. status lists them after a repair. If nothing was repaired, recover has printed one.
func (p *person) runDeferredChecks() (findsDamage bool) {
	if len(p.repairs) == 0 {
		return false
	}
	end := p.repairs[0].end
	list := func() [][]string {
		out := p.run(append([]string{"status"}, p.dirs()...)...).stdout
		return deferredCheck.FindAllStringSubmatch(strings.ReplaceAll(out, "\\\n", " "), -1)
	}
	commands := list()
	switch {
	case !unreadRows.MatchString(end.stdout):
	case end.says("Done and verified"):
		p.find(quickVerifies, "%.300s", end.stdout[strings.Index(end.stdout, "Done and"):])
		fallthrough
	case end.says("Done in"):
		if len(commands) == 0 {
			p.find(quickOwesNothing, "it lists no command")
		}
	default:
		commands = plainCheck.FindAllStringSubmatch(end.stdout, 1)
	}
	for _, c := range commands {
		args := strings.Fields(c[1])
		if args[0] == "compare" && p.knowsSafePoint() && p.life.safePoint != 0 {
			args = append(args, "--safe-point", p.life.safePoint.String()) // a running PD tells it
		}
		s := p.run(args...)
		findsDamage = findsDamage || slices.Contains([]int{1, 2}, s.status)
	}
	if isOpen := len(list()) > 0; end.says("Done in") && isOpen != findsDamage {
		p.find(quickOwesNothing, "a check has found damage: %t; a step is open: %t", findsDamage,
			isOpen)
	}
	return findsDamage
}

// judgeLaterRepair lets the operator repair the damage that --quick has left. Each true row of the
// full repair must then be there, or a later true version of it.
func (v *verdict) judgeLaterRepair(ofFull rows) {
	v.quick, v.toTS, v.consistent, v.winners = false, 0, false, map[uint64]uint64{}
	if !v.repairOnce() {
		v.find(quickGivesUp, "a later recover refuses")
		return
	}
	got, err := v.servedRows()
	if err != nil {
		v.find(kindOfFailedStart(err, notSound), "after a later recover: %v", err)
		return
	}
	for _, row := range keysOf(ofFull) {
		want, have := ofFull.at(row, mvcc.MaxTS), got.at(row, mvcc.MaxTS)
		isTrue := func(x version) bool { return slices.Contains(v.life.history[row], x) }
		isLater := isTrue(have) && have.commit > want.commit
		if isTrue(want) && !have.readsAs(want) && !isLater && !v.mayLack(row, want) {
			v.find(quickGivesUp, "%s (%X) is %s, and not %s", describeRow(row), row, have, want)
		}
	}
}
