package faults

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// finding is something that must not happen.
type finding struct {
	kind findingKind
	what string
}

type findingKind string

// The demands of the judge, by what breaks them.
const (
	falseAlarm         findingKind = "false alarm"
	commitGone         findingKind = "a commit is gone without a flag"
	lossNotNamed       findingKind = "a loss is not named"
	needlessLoss       findingKind = "T is early without a lag"
	noOffer            findingKind = "a suspected lag comes without a T"
	falseLoss          findingKind = "a certain loss is none"
	falseClaim         findingKind = "a claim is false"
	notSound           findingKind = "the cluster is not sound"
	newerRow           findingKind = "a row is newer than T"
	replicasDiffer     findingKind = "replicas serve different rows"
	failsLate          findingKind = "the repair fails after it has written"
	releasedUnverified findingKind = "a failed repair is released"
	noEnd              findingKind = "the next commands reach no end"
	circle             findingKind = "check still wants the repair that has ended"
	unannounced        findingKind = "check has not said that its command refuses"
	placeholder        findingKind = "a printed command has a placeholder"
	hostMistaken       findingKind = "a host that answers is taken for lost"
	notUndone          findingKind = "undo leaves a change"
	refusalWrote       findingKind = "a refusal has written"
	flakyReadMatters   findingKind = "a read that fails once changes the plan"
	badStatus          findingKind = "a wrong exit status"
	crash              findingKind = "a panic"
)

// replicaAlarms are the problems that call a replica wrong.
var replicaAlarms = []string{"odd-replica", "no-majority", "rows-deleted"}

// judgeCheck demands that check finds nothing in a cluster without a fault.
func (p *person) judgeCheck() {
	args := append([]string{"check"}, p.dirs()...)
	if p.withPD {
		args = append(args, pdDir)
	}
	s := p.run(args...)
	// If GC looks like a partial transaction, check must ask for the safe point, and must pass with
	// it.
	if safePoint := p.life.safePoint; s.status == 1 && s.says("unknown-safe-point") &&
		p.excuses(recentGC, (&verdict{person: p}).isUnknownGarbage(safePoint-1)) {
		s = p.run(append(args, "--safe-point", safePoint.String())...)
	}
	if s.status != 0 {
		p.find(falseAlarm, "check ends with %d", s.status)
	}
}

// judgeAlarms demands that healthy replicas are not called wrong, and that a cluster without a
// fault needs no flag.
func (p *person) judgeAlarms() {
	if !p.undamaged() {
		return
	}
	looksRecreated := p.excuses(emptiedSplit,
		strings.Contains(p.story.String(), " rows-deleted") && p.hasEmptiedSplit())
	for _, name := range replicaAlarms {
		if strings.Contains(p.story.String(), " "+name) &&
			(name != "rows-deleted" || !looksRecreated) &&
			!p.excuses(refusedGarbage, p.isDueToGC(name)) {
			p.find(falseAlarm, "%s among healthy replicas", name)
		}
	}
	if len(p.landed) > 0 || looksRecreated {
		return
	}
	if p.flagged() {
		p.find(falseAlarm, "a cluster without a fault needs %v", p.planFlags())
	}
	for _, name := range p.forced { // flagged has let these pass
		p.excuses(flagAboutT, p.isAboutT(name))
		p.excuses(refusedGarbage, p.isDueToGC(name))
	}
	if path := p.firstChange(p.struck); path != "" && !p.repair.rewinds() && !p.consistent {
		p.find(falseAlarm, "a cluster without a fault is changed: %s", path)
	}
}

// flagged tells whether the operator had to decide anything but T and the lost stores.
func (p *person) flagged() bool {
	lost := 0
	for i := range p.life.dirs {
		if p.has(i, lostStore) {
			lost++
		}
	}
	return len(p.chosenRegions) > 0 || len(p.moreArgs) > 0 || len(p.failed) > lost ||
		slices.ContainsFunc(p.forced,
			func(name string) bool { return !p.isAboutT(name) && !p.isDueToGC(name) })
}

// firstChange returns a file of the given stores that is not as it was; "" if there is none.
func (p *person) firstChange(before *vfs.MemFS) string {
	for _, dir := range p.dirs() {
		old := fixtures.Tree(p.t, before, dir, "tikv-repair")
		now := fixtures.Tree(p.t, p.mem, dir, "tikv-repair")
		paths := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(now))
		slices.Sort(paths)
		for _, path := range paths {
			if old[path] != now[path] &&
				!p.excuses(noData, strings.HasSuffix(path, "/LOCK") || p.isEmptyDir(path)) {
				return path
			}
		}
	}
	return ""
}

// isEmptyDir tells whether a path is a directory without data, as TiKV would create it, too.
func (p *person) isEmptyDir(path string) bool {
	names, err := p.mem.List(path)
	return err == nil && !slices.ContainsFunc(names, func(n string) bool { return n != "LOCK" })
}

// verdict compares a repaired cluster with the true history.
type verdict struct {
	*person
	at     mvcc.TS // T, or the end of time
	served rows
	locks  map[prewrite]bool
	// These three are read when a row needs them.
	disks      []*disk // of the given stores
	statements []statement
	summary    *lossSummary
}

// statement is the part of a repair's --json that names losses.
type statement struct {
	Plan struct {
		ToTS        mvcc.TS `json:"to_ts"`
		Losses      *plan.Losses
		Problems    []problem.Record
		Counters    restart.Counters
		Consistency struct {
			report.Consistency
			SetBy report.Lag `json:"set_by"` // zero without a lag
		}
	}
	Stores  []struct{ Problems []problem.Record }
	Losses  *plan.Losses
	Summary lossSummary `json:"loss_summary"`
}

// losses returns the loss statement; nil if there is none.
func (s statement) losses() *plan.Losses { return cmp.Or(s.Losses, s.Plan.Losses) }

// judgeResult starts the repaired cluster in the model of TiKV, and looks at each row.
func (p *person) judgeResult() {
	v := &verdict{person: p, at: cmp.Or(p.repair.toTS, mvcc.MaxTS)}
	if p.repair.consistent || p.repair.toTS != p.toTS {
		v.at = cmp.Or(v.readStatements()[0].Plan.ToTS, mvcc.MaxTS)
	}
	if p.pastes && p.consistent { // any of its repairs may have rewound
		for _, s := range v.readStatements() {
			v.at = min(v.at, cmp.Or(s.Plan.ToTS, mvcc.MaxTS))
		}
	}
	v.judgeSummaries()
	v.judgeRowsFiles()
	v.judgeDataLoss()
	v.judgeChoice()
	v.judgeOffers()
	w, err := start(fixtures.Disk(p.mem), p.dirs())
	var records map[slot]string
	if err == nil {
		records, err = w.servedIf(v.differing)
	}
	if err != nil {
		p.find(kindOfFailedStart(err, notSound), "%v", err)
		return
	}
	v.served, v.locks = rowsOf(records), prewritesOf(records)
	v.judgeCertainty()
	v.judgeCounters()
	for _, row := range keysOf(p.life.history, v.served) {
		want, got := p.life.history.at(row, v.at), v.served.at(row, mvcc.MaxTS)
		if !v.isKeptCounter(row, want, got) && !v.isRight(row, want, got) {
			v.judgeRow(row, want, got)
		}
	}
}

// differing returns the places at which readers of two replicas get different results. Each store
// collects garbage by itself, so only reads from the safe point on count.
func (v *verdict) differing(a, b map[slot]string) (out []slot) {
	places := differing(a, b)
	if len(places) == 0 {
		return nil
	}
	ours, theirs := rowsOf(a), rowsOf(b)
	for _, at := range places {
		row := at.key
		if at.cf != scan.CFLock {
			key, _, _ := mvcc.SplitLogKey([]byte(at.key))
			row = string(key)
		}
		differsFrom := func(from mvcc.TS) bool {
			return at.cf == scan.CFLock ||
				slices.ContainsFunc(slices.Concat(ours[row], theirs[row]), func(x version) bool {
					t := max(x.commit, from)
					return !ours.at(row, t).readsAs(theirs.at(row, t))
				})
		}
		// A later GC than the known one can explain a missing record, but not a different one.
		// No reader gets a value without its version, or a rollback, so these count as missing.
		isMissing := a[at] == "" || b[at] == "" ||
			ours.isOrphan(row, at) || theirs.isOrphan(row, at) ||
			isRollback(at, a[at]) && isRollback(at, b[at])
		if differsFrom(v.life.safePoint) && !v.excusesDrop(row) &&
			!v.excuses(unknownGC, isMissing && !differsFrom(v.furthestGC())) {
			out = append(out, at)
		}
	}
	return out
}

// excusesDrop tells whether a row may be wrong or missing because its table was dropped.
func (v *verdict) excusesDrop(row string) bool {
	return v.excuses(droppedTable, v.isUnreachable(row)) ||
		v.excuses(seemsDestroyed, v.looksDestroyed(row))
}

// excusesLoss tells whether the cluster may lack a version although a disk has it.
func (v *verdict) excusesLoss(row string, want, got version) bool {
	return v.excuses(givenUp, v.isGivenUp(row)) ||
		v.excuses(outvoted, v.followsMajority(row, want, got))
}

// isRight tells whether a client gets the true row.
func (v *verdict) isRight(row string, want, got version) bool {
	switch {
	case got.commit > v.at:
		return false
	case got.readsAs(want), v.excusesDrop(row):
		return true
	case got.commit > want.commit: // the repair has committed a lock, as a client would
		return v.excuses(undecidedWrite, v.life.undecided[prewrite{row, got.start}])
	}
	return v.excuses(lockStays, v.locks[prewrite{row, want.start}])
}

// judgeRow judges a row that is not the true one.
func (v *verdict) judgeRow(row string, want, got version) {
	tell := func(kind findingKind, more string) {
		v.find(kind, "%s (%X) is %s, and should be %s%s", describeRow(row), row, got, want, more)
	}
	if got.commit > v.at {
		tell(newerRow, "")
		return
	}
	if v.isUnknowable(row, want, got) {
		return
	}
	held := len(v.holders(row, want)) > 0 &&
		!v.excuses(seemsDeleted, v.mayBeDeleted(row, want, got))
	if held && !v.excusesLoss(row, want, got) {
		tell(commitGone, "")
	}
	fate := v.namedFate(row, want, held)
	switch {
	case fate == plan.FateComplete:
		tell(lossNotNamed, "")
	case v.excuses(givenUp, v.isGivenUp(row)), v.excuses(warnedOfGC, v.warnsOfGC(row, want, held)):
	case v.hasReturned(row, want, got) && !v.excuses(namedReturn, v.namesReturn(row) ||
		slices.ContainsFunc(v.namedRanges(row, want, held), explainsReturn)):
		tell(lossNotNamed, ": a deleted row is back")
	case fate == plan.FatePossible && v.isPartial(row, want) &&
		!v.excuses(namedPartialTxn, v.warnsOfPartialTxn(row)):
		tell(lossNotNamed, ": its transaction is torn")
	default:
		v.excuses(namedLoss, true)
	}
	if fate != plan.FateComplete && !v.warnsOfGC(row, want, held) {
		v.judgeSummarized(row, want, fate)
	}
	if v.allSay("Data loss: none") {
		tell(falseClaim, `: "Data loss: none"`)
	}
	// These two words allow for writes that only lost stores had, if their transactions are
	// entirely gone. "Verified" also allows for tables that showed no recent write, unless the raft
	// logs of a survivor prove a partial transaction.
	wrong := held || got.commit >= want.commit || v.isPartial(row, want)
	if wrong && v.allSay("Transactions: proven consistent") {
		tell(falseClaim, `: "proven consistent"`)
	}
	if wrong && v.allSay("Done and verified") && !v.excuses(idleTable,
		!held && fate == plan.FateIdle && v.life.logsProve != prewrite{row, want.start}) {
		tell(falseClaim, `: "verified"`)
	}
}

// allSay tells whether each repair of the outage has printed a text. A later repair need not repeat
// what an earlier one has lost.
func (v *verdict) allSay(text string) bool {
	return !slices.ContainsFunc(v.repairs, func(r doneRepair) bool { return !r.end.says(text) })
}

// isPartial tells whether the cluster serves another row of the transaction that a row lacks.
func (v *verdict) isPartial(row string, missing version) bool {
	for other, versions := range v.served {
		if other != row && slices.ContainsFunc(versions, func(o version) bool {
			return o.start == missing.start && o.commit == missing.commit
		}) {
			return true
		}
	}
	return false
}

func (v *verdict) readDisks() []*disk {
	if v.disks == nil {
		for _, i := range v.given {
			v.disks = append(v.disks, v.readDisk(i))
		}
	}
	return v.disks
}

// holders returns the given disks that have a version.
func (v *verdict) holders(row string, x version) []*disk {
	return slices.DeleteFunc(slices.Clone(v.readDisks()),
		func(d *disk) bool { return !slices.Contains(d.rows[row], x) })
}

// countVotes counts the given disks on which a repair may find a version.
func (v *verdict) countVotes(row string, x version) (n int) {
	for _, d := range v.readDisks() {
		// A replica that lags gets the commit of its prewritten value from the other logs.
		value, prewritten := d.records[valueSlot(row, x.start)]
		awaitsCommit := prewritten && value == x.value && d.rows.at(row, v.at).commit < x.commit
		// A raft log can give a broken record back, and with it a wrong value.
		if slices.Contains(d.rows[row], x) || slices.Contains(d.salvageable[row], x) ||
			d.rows.at(row, v.at).broken || awaitsCommit {
			n++
		}
	}
	return n
}

// isUnknowable tells whether no program could see that a row is wrong. That needs a fault under a
// good checksum, and disks that look as they would if the served row were right.
func (v *verdict) isUnknowable(row string, want, got version) bool {
	right := v.holders(row, want)
	if !v.falsified[row] {
		return v.excuses(forgottenEntry,
			len(right) == 0 && got.commit < want.commit && v.wasForgotten(row, want))
	}
	switch {
	case len(right) == 0:
		return v.excuses(uncontradicted, !v.isContradicted(row, got))
	case got.commit == want.commit: // a disk has the right record, even if a majority has another
		return false
	}
	return v.excuses(seemsDeleted, v.mayBeDeleted(row, want, got))
}

// isContradicted tells whether a disk contradicts a served row, except against a majority.
func (v *verdict) isContradicted(row string, got version) bool {
	return slices.ContainsFunc(v.readDisks(), func(d *disk) bool {
		own := d.rows.at(row, v.at)
		isOutvoted := own.commit == got.commit && v.countVotes(row, got) > len(v.holders(row, own))
		mayBeDeleted := got.commit == 0 && own.commit <= v.believedSafePoint() && v.isBehind(d, row)
		superseded := slices.ContainsFunc(v.readDisks(), func(o *disk) bool {
			newer := o.rows.at(row, v.at)
			return newer.commit > own.commit && newer.readsAs(got)
		})
		return own.commit >= got.commit && !own.readsAs(got) && !own.broken && !isOutvoted &&
			!mayBeDeleted && !superseded
	})
}

// wasForgotten tells whether a raft log has lost the entry of a version, and shows no sign of a
// loss. The disks then look as if nobody had acknowledged that entry.
func (v *verdict) wasForgotten(row string, x version) bool {
	return slices.ContainsFunc(v.readDisks(), func(d *disk) bool {
		return slices.ContainsFunc(d.forgotten[row],
			func(o version) bool { return o.commit == x.commit })
	})
}

// mayBeDeleted tells whether only replicas that are behind in the log have a row, and GC may have
// taken a later deletion from the others.
func (v *verdict) mayBeDeleted(row string, want, got version) bool {
	upToDate := func(d *disk) bool { return !v.isBehind(d, row) }
	return got.commit == 0 && want.commit <= v.believedSafePoint() &&
		!slices.ContainsFunc(v.holders(row, want), upToDate)
}

// isBehind tells whether another disk has applied more of the log of a row's region.
func (v *verdict) isBehind(d *disk, row string) bool {
	version, index := d.appliedAt(row)
	return slices.ContainsFunc(v.readDisks(), func(o *disk) bool {
		otherVersion, otherIndex := o.appliedAt(row)
		return cmp.Or(cmp.Compare(otherVersion, version), cmp.Compare(otherIndex, index)) > 0
	})
}

func (v *verdict) readStatements() []statement {
	for _, r := range v.repairs[len(v.statements):] {
		var s statement
		if err := json.Unmarshal([]byte(r.statement()), &s); err != nil {
			v.find(badStatus, "the dry run of a repair that works has no result: %v", err)
		}
		v.statements = append(v.statements, s)
	}
	return v.statements
}

// isUnseenImport tells whether an import has written a version, and a fault has deleted its file.
// That was the only sign that the rows came later than their timestamp says.
func (v *verdict) isUnseenImport(x version) bool {
	return x.start == x.commit &&
		slices.ContainsFunc(v.given, func(i int) bool { return v.has(i, "ingest/missing") })
}

// namedFate returns the worst fate that a repair has stated for a version. held: a disk has it.
func (v *verdict) namedFate(row string, missing version, held bool) plan.Fate {
	if v.warnsOfGC(row, missing, held) {
		return plan.FatePossible
	}
	fate := plan.FateComplete
	for _, r := range v.namedRanges(row, missing, held) {
		if r.Fate != plan.FateIdle {
			return r.Fate
		}
		fate = r.Fate
	}
	return fate
}

// warnsOfGC tells whether GC can have taken a version of T, and a repair has warned of that.
// Nothing shows which rows GC has thinned on all stores. So one sentence names them all. An
// operator who accepts an old PD is told the same.
func (v *verdict) warnsOfGC(row string, missing version, held bool) bool {
	warns := func(s statement) bool { return s.Plan.Consistency.Collected }
	return !held && v.at < v.life.safePoint && v.life.isGarbage(row, missing) &&
		(slices.Contains(v.forced, "pd-behind-store") ||
			slices.ContainsFunc(v.readStatements(), warns))
}

// namedRanges returns the ranges of the loss statements that have the key and time of a version.
func (v *verdict) namedRanges(row string, missing version, held bool) (out []*plan.LossRange) {
	for _, s := range v.readStatements() {
		losses := s.losses()
		if losses == nil {
			continue
		}
		r := losses.At([]byte(row))
		if r == nil || r.Fate == plan.FateComplete || r.Until != 0 && missing.commit > r.Until {
			continue
		}
		if missing.commit <= r.Since && r.Since != 0 &&
			(held || !v.excuses(unseenImport, v.isUnseenImport(missing))) {
			continue
		}
		out = append(out, r)
	}
	return out
}
